package builder

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/project"
)

// shellLine packages a function that is only a command. Its package is empty, and the runtime exec then
// gives the command to a shell.
func (s *Source) shellLine(opts Options) (*Code, error) {
	m := s.Manifest
	traits := runtimeinfo.Of(cmp.Or(m.Runtime, runtimeinfo.Exec))
	runsShell := traits.Stdio && traits.Native
	needsFiles := m.Code != "" || m.Handler != "" || m.Build != "" || len(m.Layers) > 0
	if !runsShell || needsFiles {
		return nil, project.Inputf("a function without files is only a line of shell for the runtime exec; name a PATH after the NAME")
	}
	if strings.TrimSpace(m.Command) == "" {
		return nil, project.Inputf("--command is empty; give a line of shell, as in --command 'wc -l'")
	}
	project.Sayf(opts.Output, "runtime exec: a line of shell, without files")
	if slices.Contains(strings.Fields(m.Command), "{}") {
		project.Sayf(opts.Output, `note: Covey does not replace {}; the input is "$1"`)
	}
	var empty bytes.Buffer
	path := filepath.Join(opts.Dir, "empty.zip")
	if err := archive.NewWriter(&empty).Close(); err != nil {
		return nil, fmt.Errorf("pack code: %w", err)
	}
	if err := os.WriteFile(path, empty.Bytes(), 0o600); err != nil {
		return nil, fmt.Errorf("pack code: %w", err)
	}
	return &Code{Runtime: runtimeinfo.Exec, Command: m.Command, Artifacts: []Artifact{{Path: path}}}, nil
}
