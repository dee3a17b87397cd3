package cli

import (
	"encoding/json"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/clouds"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/project/builder"
	"github.com/covey-dev/covey/project/manifest"
)

// functionFlags override a function's covey.yaml, in `covey deploy` and `covey run`.
type functionFlags struct {
	settings settingFlags
	envFiles []string
	// given and overrides are [release.Config.Flags] and [release.Config.Overrides], once load has applied the flags.
	given     []string
	overrides bool
}

func (f *functionFlags) register(cmd *cobra.Command, settings setting.List) {
	f.settings = addSettings(cmd, settings, "runtime", "handler", "command", "image", "env", "domains",
		"memory", "timeout", "concurrency", "minInstances", "maxInstances", "secrets", "network", "health", "job")
	cmd.Flags().StringArrayVar(&f.envFiles, "env-file", nil, "dotenv file of environment variables; nothing in it is expanded (repeatable)")
}

// load reads the app or the function at path, and applies the flags to a function's manifest.
func (f *functionFlags) load(sess *session, path, profile string) (*manifest.App, []*builder.Source, error) {
	file, sources, err := builder.Load(path, profile)
	if err == nil && len(file.Stacks) > 0 {
		file, sources, err = loadStacks(sess, path, profile)
	}
	if err != nil {
		return nil, nil, err
	}
	if !file.Whole {
		if err := f.apply(sources[0]); err != nil {
			return nil, nil, err
		}
		if m := sources[0].Manifest; m.Name == "" { // a flag may have selected the environment
			m.Name = clouds.FunctionName(sources[0])
		}
		if err := clouds.CheckFunctionName(sources[0]); err != nil {
			return nil, nil, err
		}
		return file, sources, nil
	}
	for _, s := range new(manifest.Manifest).Settings() {
		fromEnvFile := s.Name == "env" && len(f.envFiles) > 0
		if f.settings.Has(s) || fromEnvFile {
			return nil, nil, usagef("%s applies to one function, but %s describes an app; set it under defaults, or in a profile", f.settings.Spell(s), manifest.FileName)
		}
	}
	for _, source := range sources {
		if err := clouds.CheckFunctionName(source); err != nil {
			return nil, nil, err
		}
	}
	return file, sources, nil
}

func (f *functionFlags) apply(src *builder.Source) error {
	inFile := statedValues(src.Manifest)
	flags, err := f.override(src.Manifest)
	if err != nil {
		return err
	}
	f.given = flags.names()
	applied := statedValues(src.Manifest)
	f.overrides = slices.ContainsFunc(f.given, func(name string) bool {
		value, stated := inFile[name]
		return stated && value != applied[name]
	})
	src.Selection.EnvFiles = f.envFiles
	// Paths in flags are relative to the working directory, not to covey.yaml.
	if flags.Has(setting.Setting{Name: "image"}) {
		src.ImageDir = "."
	}
	if flags.Has(setting.Setting{Name: "layers"}) {
		for i, layer := range src.Manifest.Layers {
			src.Manifest.Layers[i], _ = filepath.Abs(layer)
		}
	}
	return nil
}

// statedValues returns the settings that m has, under the names that [settingFlags.names] uses.
func statedValues(m *manifest.Manifest) map[string]string {
	values := map[string]string{}
	for _, s := range m.Settings() {
		if entries, ok := s.Get().(map[string]string); ok {
			for key, value := range entries {
				values[s.Flag()+"."+key] = value
			}
		} else if s.IsSet() {
			text, _ := json.Marshal(s.Get()) // a setting holds only texts and numbers, or pointers to them
			values[s.Flag()] = string(text)
		}
	}
	return values
}

// override applies the flags to m and returns them.
func (f *functionFlags) override(m *manifest.Manifest) (settingFlags, error) {
	flags := maps.Clone(f.settings)
	if len(f.envFiles) > 0 {
		defined := map[string]bool{}
		for _, text := range slices.Concat(flags["env"].texts, slices.Collect(maps.Keys(m.Env))) {
			name, _, _ := strings.Cut(text, "=")
			defined[name] = true
		}
		lines, err := readEnvFiles(f.envFiles, defined)
		if err != nil {
			return nil, err
		}
		flags["env"] = &settingFlag{texts: append(lines, flags["env"].texts...)} // later files and --env override earlier ones
	}
	if err := m.Override(flags); err != nil {
		return nil, &usageError{err}
	}
	return flags, nil
}

// names returns the settings that have flags, as a [wire.Change] names them.
func (f settingFlags) names() (all []string) {
	for _, s := range new(manifest.Manifest).Settings() {
		switch {
		case !f.Has(s):
		case s.Type() == "map":
			for _, text := range f[s.Name].texts {
				key, _, _ := strings.Cut(text, "=")
				all = append(all, s.Flag()+"."+key)
			}
		case strings.HasPrefix(s.Name, "durable"):
			all = append(all, s.Flag(), "durable")
		default:
			all = append(all, s.Flag())
		}
	}
	return all
}
