package cloudformation

import (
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

// fromFlag is the origin of a parameter on the command line.
const fromFlag = "--parameter"

// samConfig is the file from which `sam deploy` takes a stack's parameters.
type samConfig struct {
	file string
	// environments holds the parameters of each environment, such as default.
	environments map[string]map[string]string
}

// chooseDefaults decides what each parameter is without --parameter. The template's default never
// replaces what the owner has chosen, because a condition on it may remove a guard.
func (tmpl *template) chooseDefaults() {
	t := tmpl.t
	tmpl.defaults = map[string]string{}
	tmpl.doubts = map[string]string{}
	config, err := readSAMConfig(t.Project, tmpl.file)
	for _, declared := range tmpl.top.child("Parameters").entries() {
		name := declared.key
		_, given := t.Parameters[name]
		value, configured := config.environments["default"][name]
		earlier := ""
		if t.Previous != nil {
			earlier = t.Previous.Origins[name]
		}
		if earlier != "" {
			t.origins[name] = earlier
		}
		switch other := config.otherEnvironment(name); {
		case given:
			t.origins[name] = fromFlag
		case err != nil:
			tmpl.doubts[name] = fmt.Sprintf("%s may set it (%v)", config.file, err)
		case configured && earlier != fromFlag:
			t.origins[name] = config.file
			tmpl.defaults[name] = value
			if other != "" {
				t.note(Differs, declared, "has its value from the default environment of %s; for that of %s, pass --parameter %s=VALUE", config.file, other, name)
			}
		case earlier != "":
			tmpl.doubts[name] = "an earlier import had it from " + earlier
		case other != "":
			tmpl.doubts[name] = fmt.Sprintf("the environment %s of %s sets it", other, config.file)
		case declared.child("Default").isScalar():
			tmpl.defaults[name] = declared.child("Default").value
		}
	}
}

// otherEnvironment returns an environment that sets a parameter differently than the default one, or "".
func (c samConfig) otherEnvironment(parameter string) string {
	usual, hasUsual := c.environments["default"][parameter]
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
			config := samConfig{file: path.Join(dir, name), environments: map[string]map[string]string{}}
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
		for _, command := range []string{"global", "deploy"} { // the later one replaces the earlier
			overrides := environment
			for _, key := range []string{command, "parameters", "parameter_overrides"} {
				table, _ := overrides.(map[string]any) // anything else has no keys
				overrides = table[key]
			}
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
