package npm

import (
	"cmp"
	"encoding/json"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/covey-dev/covey/project"
)

// Package is the part of package.json that affects a build.
type Package struct {
	Name, Version, Type, PackageManager string
	Dependencies, Scripts               map[string]string
	Optional                            map[string]string `json:"optionalDependencies"`
	Dev                                 map[string]string `json:"devDependencies"`
	Peer                                map[string]string `json:"peerDependencies"`
	text                                string
}

// ReadPackage returns the zero value if dir has no package.json.
func ReadPackage(dir string) (file Package, err error) {
	file.text, err = project.ReadText(dir, "package.json")
	if err == nil {
		err = json.Unmarshal([]byte(cmp.Or(file.text, "{}")), &file)
	}
	if err != nil {
		return file, project.Inputf("read %s: %w", filepath.Join(dir, "package.json"), err)
	}
	return file, nil
}

// Exists reports whether the folder has a package.json that is not empty.
func (f Package) Exists() bool { return f.text != "" }

// Get returns any other value of the file, by a path such as engines.node.
func (f Package) Get(path string) gjson.Result { return gjson.Get(f.text, path) }

// Uses reports whether the package lists a dependency of any kind.
func (f Package) Uses(name string) bool { return slices.Contains(f.names(true), name) }

// WithScripts appends the scripts that a command has a package manager run, directly or not.
func (f Package) WithScripts(command string) string {
	for _, m := range regexp.MustCompile(`\b(?:npm|pnpm|yarn)(?: run| run-script)? ([\w:-]+)`).FindAllStringSubmatch(command, -1) {
		scripts := f.Scripts["pre"+m[1]] + " " + f.Scripts[m[1]]
		f.Scripts = maps.Clone(f.Scripts)
		maps.DeleteFunc(f.Scripts, func(name, _ string) bool { return name == m[1] || name == "pre"+m[1] }) // they may run each other
		command += " " + f.WithScripts(scripts)
	}
	return command
}

// StartScript returns the name of the script that starts a server for production, or "".
func (f Package) StartScript() string {
	// These serve a developer, or put the server in the background.
	const tools = "astro docusaurus eleventy @11ty/eleventy forever gatsby ng parcel pm2 react-scripts vercel vite vue-cli-service webpack-dev-server"
	isTool := func(word string) bool { return slices.Contains(strings.Fields(tools), word) }
	for _, name := range []string{"start:prod", "start"} {
		if words := strings.Fields(f.Scripts[name]); len(words) > 0 && !slices.ContainsFunc(words, isTool) {
			return name
		}
	}
	return ""
}

// names returns the packages that a package may load.
func (f Package) names(dev bool) []string {
	all := map[string]string{}
	maps.Copy(all, f.Dependencies)
	maps.Copy(all, f.Optional)
	maps.Copy(all, f.Peer)
	if dev {
		maps.Copy(all, f.Dev)
	}
	return slices.Sorted(maps.Keys(all))
}

// installScripts returns the scripts that an installation runs, in order. Only a project's own prepare runs.
func (f Package) installScripts(own bool) []string {
	return slices.DeleteFunc([]string{"preinstall", "install", "postinstall", "prepare"}, func(name string) bool {
		return f.Scripts[name] == "" || name == "prepare" && !own
	})
}
