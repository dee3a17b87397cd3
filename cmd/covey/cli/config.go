package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/covey-dev/covey/internal/textfile"
)

// settingMark annotates flags that can also be set in the environment or config file.
// Other flags apply to a single command and would be surprising there.
const settingMark = "covey_setting"

// configurable lets a flag be set in the environment or config file.
func configurable(flags *pflag.FlagSet, name string) {
	// This fails only for an unknown flag, which tests would catch.
	_ = flags.SetAnnotation(name, settingMark, []string{"true"})
}

// variable returns a setting's environment variable, such as COVEY_DATA_DIR for
// data-dir.
func variable(name string) string {
	return "COVEY_" + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
}

// loadConfig fills unset flags from the environment and config file, and validates the
// global settings.
func (s *session) loadConfig(cmd *cobra.Command) error {
	settings := map[string]*pflag.Flag{}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if _, ok := f.Annotations[settingMark]; ok {
			settings[f.Name] = f
		}
	})
	environment := map[string]any{}
	for name := range settings {
		if value, ok := s.env.LookupEnv(variable(name)); ok && value != "" {
			environment[name] = value
		}
	}
	// Resolve the config file's path first.
	if f := settings["config"]; f != nil && !f.Changed && environment["config"] != nil {
		s.config = fmt.Sprint(environment["config"])
	}
	values, err := s.readConfig(cmd)
	if err != nil {
		return err
	}
	maps.Copy(values, environment)
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(values)) {
		f := settings[name]
		if f == nil || f.Changed {
			continue // belongs to another command, or overridden by a flag
		}
		if err := f.Value.Set(text(values[name])); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", name, err))
		}
	}
	if value, ok := s.env.LookupEnv("COVEY_TOKEN"); ok {
		s.token = strings.TrimSpace(value)
	}
	if s.output != "table" && s.output != "json" {
		errs = append(errs, fmt.Errorf("output: %q must be table or json", s.output))
	}
	return errors.Join(errs...)
}

// readConfig returns the values of the config file, if there is one. The map is never nil.
func (s *session) readConfig(cmd *cobra.Command) (map[string]any, error) {
	values := map[string]any{}
	if s.config == "" {
		return values, nil
	}
	content, err := textfile.ReadFile(s.config)
	if err == nil {
		err = decodeConfig(content, values)
	}
	if err != nil {
		err = fmt.Errorf("read settings %s: %w", s.config, err)
	} else {
		err = s.checkKeys(cmd, values)
	}
	if space := textfile.FalseSpace(content); err != nil && space != "" {
		err = fmt.Errorf("%w; %s", err, space)
	}
	return values, err
}

// decodeConfig fills values from the only YAML document. yaml.Unmarshal would ignore all that follows a line of ---.
func decodeConfig(content []byte, values map[string]any) error {
	documents := yaml.NewDecoder(bytes.NewReader(content))
	for {
		var document map[string]yaml.Node
		err := documents.Decode(&document)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if len(values) > 0 && len(document) > 0 {
			return errors.New("it has several YAML documents; remove the --- between them")
		}
		for key, node := range document {
			if values[key], err = asWritten(&node); err != nil {
				return fmt.Errorf("%s: %w", key, err)
			}
		}
	}
}

// asWritten decodes a value to a string, and a list to strings. With YAML's types, 010 would become 8.
func asWritten(node *yaml.Node) (any, error) {
	var value any
	if err := node.Decode(&value); err != nil {
		return nil, err
	}
	switch value := value.(type) {
	case nil, map[string]any:
		return value, nil // checkKeys refuses these
	case []any:
		if slices.Contains(value, nil) {
			return nil, errors.New("an item has no value; give it one, or remove it")
		}
		var list []string
		err := node.Decode(&list)
		return list, err
	}
	var scalar string
	err := node.Decode(&scalar)
	return scalar, err
}

// checkKeys rejects config keys that no command accepts, so that typos are noticed.
func (s *session) checkKeys(cmd *cobra.Command, values map[string]any) error {
	var known []string
	note := func(f *pflag.Flag) {
		if _, ok := f.Annotations[settingMark]; ok {
			known = append(known, f.Name)
		}
	}
	cmd.Root().PersistentFlags().VisitAll(note)
	for _, c := range cmd.Root().Commands() {
		c.Flags().VisitAll(note)
	}
	var errs []error
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if !slices.Contains(known, key) {
			errs = append(errs, fmt.Errorf("read settings %s: %q is not a setting", s.config, key))
		} else if values[key] == nil {
			errs = append(errs, fmt.Errorf("read settings %s: %q has no value; give it one, or remove it", s.config, key))
		} else if _, nested := values[key].(map[string]any); nested {
			errs = append(errs, fmt.Errorf("read settings %s: %q takes a value or a list, and no mapping", s.config, key))
		}
	}
	return errors.Join(errs...)
}

// text formats a config value as a flag argument.
func text(value any) string {
	if list, ok := value.([]string); ok {
		return strings.Join(list, ",")
	}
	return fmt.Sprint(value)
}
