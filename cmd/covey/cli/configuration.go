package cli

import (
	"bufio"
	"errors"
	"fmt"
	"maps"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/cmd/covey/cli/build"
	"github.com/covey-dev/covey/cmd/covey/cli/manifest"
)

// functionFlags override a function's covey.yaml, in `covey deploy` and `covey run`.
type functionFlags struct {
	settings settingFlags
	envFile  string
}

func (f *functionFlags) register(cmd *cobra.Command) {
	f.settings = addSettings(cmd, new(manifest.Manifest).Settings())
	cmd.Flags().StringVar(&f.envFile, "env-file", "", "file of environment variables, one NAME=VALUE per line")
}

// load reads the function at path and applies the flags to its manifest.
func (f *functionFlags) load(path string) (*build.Source, error) {
	src, err := build.Load(path)
	if err != nil {
		return nil, inputError(err)
	}
	flags := maps.Clone(f.settings)
	if f.envFile != "" {
		lines, err := readLines(f.envFile)
		if err != nil {
			return nil, err
		}
		flags["env"] = &settingFlag{texts: append(lines, flags["env"].texts...)} // --env overrides the file.
	}
	if err := src.Manifest.Override(flags); err != nil {
		return nil, &usageError{err}
	}
	return src, nil
}

// inputError makes a mistake in what was given one of the command line, which
// ends the program with ExitUsage.
func inputError(err error) error {
	if _, ok := errors.AsType[*build.InputError](err); ok {
		return &usageError{err}
	}
	return err
}

// readLines returns the lines of an env file but empty ones and comments.
func readLines(path string) ([]string, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read env file: %w", err)
	}
	defer f.Close()
	var lines []string
	s := bufio.NewScanner(f)
	for s.Scan() {
		if line := strings.TrimSpace(s.Text()); line != "" && !strings.HasPrefix(line, "#") {
			lines = append(lines, line)
		}
	}
	if err := s.Err(); err != nil {
		return nil, fmt.Errorf("read env file %s: %w", path, err)
	}
	return lines, nil
}
