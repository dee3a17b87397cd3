package cli

import (
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/internal/setting"
)

// settingFlags is a setting.Input backed by flags. It records the text of each flag, so
// that the values can be applied later, on top of those from covey.yaml.
type settingFlags map[string]*settingFlag

// addSettings registers a flag for each setting.
func addSettings(cmd *cobra.Command, settings setting.List) settingFlags {
	flags := settingFlags{}
	for _, s := range settings {
		if s.NoFlag {
			continue
		}
		flags[s.Name] = &settingFlag{typ: s.Type()}
		f := cmd.Flags().VarPF(flags[s.Name], s.Flag(), map[string]string{"env": "e", "labels": "l"}[s.Name], s.Usage())
		switch s.Type() {
		case "bool":
			f.NoOptDefVal, f.DefValue = "true", "false"
		case "map":
			f.Usage += " (`NAME=VALUE`, repeatable)"
		case "json":
			f.Usage += " (or @FILE)"
		}
		if s.Choices != nil {
			completeFlag(cmd, f.Name, s.Choices...)
		}
	}
	return flags
}

func (f settingFlags) Has(s setting.Setting) bool {
	return f[s.Name] != nil && len(f[s.Name].texts) > 0
}

func (f settingFlags) Spell(s setting.Setting) string {
	if flag := f[s.Name]; flag != nil && flag.typ == "" {
		return s.Name
	}
	return "--" + s.Flag()
}

func (f settingFlags) Read(s setting.Setting) error {
	for _, text := range f[s.Name].texts {
		if path, ok := strings.CutPrefix(text, "@"); ok && s.Type() == "json" {
			raw, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			text = string(raw)
		}
		if err := s.Set(text); err != nil {
			return err
		}
	}
	return nil
}

// settingFlag is a pflag.Value.
type settingFlag struct {
	typ   string // empty if the value came from a positional argument
	texts []string
}

func (f *settingFlag) String() string { return strings.Join(f.texts, ",") }
func (f *settingFlag) Type() string   { return f.typ }

func (f *settingFlag) Set(text string) error {
	f.texts = append(f.texts, text)
	return nil
}

// completeFlag offers fixed values to the shell.
func completeFlag(cmd *cobra.Command, name string, values ...string) {
	_ = cmd.RegisterFlagCompletionFunc(name, cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp))
}
