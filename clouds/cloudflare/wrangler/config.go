// Package wrangler translates a Wrangler project into a function of the runtime workerd: its package, and the
// settings, triggers and sources that its files imply. It runs no tool; package builder has Wrangler bundle the code.
package wrangler

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/pelletier/go-toml/v2"
	"github.com/tailscale/hujson"
	"github.com/tidwall/gjson"

	"github.com/covey-dev/covey/internal/archive"
)

const (
	// Files lists the names of Wrangler's file, in the order in which Wrangler looks for them.
	Files = "wrangler.json wrangler.jsonc wrangler.toml"
	// EnvVariable selects one of the file's environments, as it does for Wrangler.
	EnvVariable = "CLOUDFLARE_ENV"
	// redirectFile names the files that a framework's build has made.
	redirectFile = ".wrangler/deploy/config.json"
)

// Config is one environment of Wrangler's file.
type Config struct {
	// File is its path, and Env the environment or "".
	File, Env string
	// Envs lists all environments of the file.
	Envs []string
	// Source is the project's own file if a build has made this one of it, and otherwise nil.
	Source *Config
	gjson.Result
}

// Path returns a path that the file gives.
func (c *Config) Path(name string) string {
	if filepath.IsAbs(name) {
		return filepath.Clean(name)
	}
	return filepath.Join(filepath.Dir(c.File), name)
}

// Read reads a file of TOML or JSON with comments. env may be empty.
func Read(file, env string) (*Config, error) {
	values, err := decode(file)
	if err != nil {
		return nil, err
	}
	envs, _ := values["env"].(map[string]any) // Wrangler reports another type
	c := &Config{File: file, Envs: slices.Sorted(maps.Keys(envs))}
	if own, found := envs[env].(map[string]any); found {
		c.Env = env
		for _, key := range []string{"kv_namespaces", "r2_buckets", "d1_databases", "queues", "tail_consumers", "streaming_tail_consumers", "containers"} {
			delete(values, key) // an environment does not inherit bindings
		}
		values["name"] = fmt.Sprint(values["name"], "-", env)
		maps.Copy(values, own)
	} else if env != "" && len(envs) > 0 {
		return nil, fmt.Errorf("%s has no environment %s, but has %q; correct %s", file, env, c.Envs, EnvVariable)
	}
	text, err := json.Marshal(values)
	c.Result = gjson.ParseBytes(text)
	return c, err
}

// ReadBuilt returns the Workers that a build has made of a file. Without such a build, that is the file itself.
func ReadBuilt(file, env string) ([]*Config, error) {
	redirect := filepath.Join(filepath.Dir(file), redirectFile)
	values, err := decode(redirect)
	if errors.Is(err, os.ErrNotExist) {
		c, err := Read(file, env)
		return []*Config{c}, err
	} else if err != nil {
		return nil, err
	}
	text, _ := json.Marshal(values) // it came from JSON
	var all []*Config
	for i, name := range append([]gjson.Result{gjson.GetBytes(text, "configPath")}, gjson.GetBytes(text, "auxiliaryWorkers.#.configPath").Array()...) {
		c, err := Read((&Config{File: redirect}).Path(name.Str), "") // the build has chosen the environment
		if err != nil {
			return nil, fmt.Errorf("%w; build the project, or delete %s", err, redirect)
		}
		// Some builds do not say what they have read. Nothing else leads to the file of an auxiliary Worker.
		source := c.Path(c.Get("userConfigPath").Str)
		if info, err := os.Stat(source); err != nil || info.IsDir() {
			source = c.File
			if i == 0 {
				source = file
			}
		}
		if c.Source, err = Read(source, cmp.Or(c.Get("targetEnvironment").Str, env)); err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	return all, nil
}

func decode(file string) (values map[string]any, _ error) {
	if _, err := os.Stat(file); err != nil {
		return nil, err
	}
	text, err := archive.ReadText(os.DirFS(filepath.Dir(file)), filepath.Base(file))
	if err == nil && filepath.Ext(file) == ".toml" {
		err = toml.Unmarshal([]byte(text), &values)
	} else if err == nil {
		var plain []byte
		if plain, err = hujson.Standardize([]byte(text + "\n")); err == nil { // a comment needs the end of its line
			err = json.Unmarshal(plain, &values)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", file, err)
	}
	return values, nil
}
