package cloudformation

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"
	"go.yaml.in/yaml/v3"
)

// samConfig is the file from which `sam deploy` takes a stack's parameters.
type samConfig struct {
	file string
	// environments holds the parameters of each environment, such as default.
	environments map[string]map[string]string
	// stacks holds the stack's name in each environment that has one.
	stacks map[string]string
}

// defaultEnvironment is the one that `sam deploy` uses without --config-env.
const defaultEnvironment = "default"

// chooseDefaults decides what each parameter is unless it is given. The template's default never
// replaces what the owner has chosen, because a condition on it may remove a guard.
func (tmpl *template) chooseDefaults() {
	t := tmpl.t
	tmpl.defaults = map[string]string{}
	tmpl.doubts = map[string]string{}
	var config samConfig
	var err error
	chosen := cmp.Or(tmpl.entry.ConfigEnv, defaultEnvironment)
	if tmpl.parent == nil {
		config, err = readSAMConfig(t.Project, tmpl.file)
		if err == nil && tmpl.entry.ConfigEnv != "" && config.environments[chosen] == nil {
			t.note(Refused, nil, "the stack %s has configEnv: %s, but no samconfig.toml has that environment; restore it, or move its values to the stack's parameters", tmpl.stack, chosen)
		}
	}
	for _, declared := range tmpl.top.child("Parameters").entries() {
		name := declared.key
		value, configured := config.environments[chosen][name]
		other := ""
		if _, given := tmpl.entry.Parameters[name]; !given && chosen == defaultEnvironment {
			other = config.otherEnvironment(name)
		}
		switch {
		case err != nil:
			tmpl.doubts[name] = fmt.Sprintf("%s may set it (%v)", config.file, err)
		case configured:
			tmpl.defaults[name] = value
			if other != "" {
				t.note(Differs, declared, "has its value from the default environment of %s; for another, pass --config-env %s", config.file, other)
			}
		case other != "":
			tmpl.doubts[name] = fmt.Sprintf("the environment %s of %s sets it (choose that with --config-env)", other, config.file)
		case declared.child("Default").isScalar():
			tmpl.defaults[name] = declared.child("Default").value
		}
	}
}

// otherEnvironment returns an environment that sets a parameter differently than the default one, or "".
func (c samConfig) otherEnvironment(parameter string) string {
	usual, hasUsual := c.environments[defaultEnvironment][parameter]
	for _, name := range slices.Sorted(maps.Keys(c.environments)) {
		if value, ok := c.environments[name][parameter]; ok && (!hasUsual || value != usual) {
			return name
		}
	}
	return ""
}

// readSAMConfig reads the nearest file in or above a template's folder. Its errors quote none of the values.
func readSAMConfig(project fs.FS, template string) (samConfig, error) {
	for dir := path.Dir(template); ; dir = path.Dir(dir) {
		for _, name := range []string{"samconfig.toml", "samconfig.yaml", "samconfig.yml"} {
			config := samConfig{file: path.Join(dir, name), environments: map[string]map[string]string{}, stacks: map[string]string{}}
			text, err := readLimited(project, config.file)
			if errors.Is(err, fs.ErrNotExist) {
				continue
			} else if err != nil {
				return config, err
			}
			return config, config.parse(text)
		}
		if dir == path.Dir(dir) {
			return samConfig{}, nil
		}
	}
}

func (c samConfig) parse(text []byte) error {
	unmarshal := yaml.Unmarshal
	if path.Ext(c.file) == ".toml" {
		unmarshal = toml.Unmarshal
	}
	var top map[string]any
	if unmarshal(text, &top) != nil {
		return errors.New("its syntax is invalid")
	}
	for name, environment := range top {
		if _, isTable := environment.(map[string]any); isTable {
			c.environments[name] = map[string]string{}
		}
		for _, command := range []string{"global", "deploy"} { // the later one replaces the earlier
			if stack, ok := valueAt(environment, command, "parameters", "stack_name").(string); ok {
				c.stacks[name] = stack
			}
			overrides := valueAt(environment, command, "parameters", "parameter_overrides")
			if overrides == nil {
				continue
			}
			c.environments[name] = map[string]string{}
			if !readOverrides(c.environments[name], overrides) {
				return errors.New("its parameter_overrides are not all NAME=VALUE")
			}
		}
	}
	return nil
}

// valueAt returns the value at a path of keys, or nil.
func valueAt(value any, keys ...string) any {
	for _, key := range keys {
		table, _ := value.(map[string]any) // anything else has no keys
		value = table[key]
	}
	return value
}

var (
	// overrideSyntax matches NAME=VALUE and ParameterKey=NAME,ParameterValue=VALUE.
	overrideSyntax  = regexp.MustCompile(`(?:ParameterKey=["']?(\w+)["']?,ParameterValue|["']?(\w+)["']?)=(?:"((?:\\.|[^"\\])*)"|'((?:\\.|[^'\\])*)'|((?:\\.|[^\s"\\])*))`)
	overrideEscapes = regexp.MustCompile(`\\([ "'])`)
)

// readOverrides adds the parameters of a text, a list or a mapping. It reports whether it has understood all.
func readOverrides(into map[string]string, overrides any) bool {
	switch overrides := overrides.(type) {
	case string:
		for _, m := range overrideSyntax.FindAllStringSubmatch(overrides, -1) {
			into[m[1]+m[2]] = overrideEscapes.ReplaceAllString(m[3]+m[4]+m[5], "$1")
		}
		return strings.TrimSpace(overrideSyntax.ReplaceAllString(overrides, "")) == ""
	case []any:
		for _, item := range overrides {
			if !readOverrides(into, item) {
				return false
			}
		}
		return true
	case map[string]any:
		for name, value := range overrides {
			switch value.(type) {
			case string, bool, int, int64:
				into[name] = fmt.Sprint(value)
			default:
				return false
			}
		}
		return true
	}
	return false
}
