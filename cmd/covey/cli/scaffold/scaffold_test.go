package scaffold

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/covey-dev/covey/cmd/covey/cli/build"
	"github.com/covey-dev/covey/cmd/covey/cli/manifest"
	"github.com/covey-dev/covey/internal/testenv"
)

func TestThereIsATemplateForEachRuntime(t *testing.T) {
	t.Parallel()
	var names []string
	for _, tmpl := range Templates() {
		names = append(names, tmpl.Runtime)
	}
	if !slices.Equal(names, manifest.Runtimes()) {
		t.Errorf("templates for %v", names)
	}
}

// workspace makes a new module use this repository's SDK instead of downloading it.
func workspace(t *testing.T, dir string) string {
	t.Helper()
	root, err := filepath.Abs("../../../..")
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "go.work")
	content := "go 1.26.0\n\nuse (\n\t" + dir + "\n\t" + root + "\n)\n"
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestIntegrationEachTemplatePassesItsOwnTestAndCanBeDeployed(t *testing.T) {
	t.Parallel()
	for _, tmpl := range Templates() {
		t.Run(tmpl.Runtime, func(t *testing.T) {
			t.Parallel()
			testenv.Program(t, tmpl.Test[0])
			dir := filepath.Join(t.TempDir(), "made")
			if err := tmpl.Make(dir, Function{Name: "Try-it", App: "birds"}); err != nil {
				t.Fatal(err)
			}
			environment := append(os.Environ(), "GOWORK=off", "PYTHONDONTWRITEBYTECODE=1")
			if tmpl.Fetch != nil {
				environment = append(environment, "GOWORK="+workspace(t, dir))
			}
			cmd := exec.CommandContext(t.Context(), tmpl.Test[0], tmpl.Test[1:]...)
			cmd.Dir, cmd.Env = dir, environment
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("%v: %v\n%s", tmpl.Test, err, out)
			}
			checkDeployable(t, tmpl, dir, environment)
		})
	}
}

// checkDeployable builds a new function as a deploy would.
func checkDeployable(t *testing.T, tmpl Template, dir string, environment []string) {
	t.Helper()
	src, err := build.Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	if m := src.Manifest; m.Name != "Try-it" || m.App != "birds" || m.Runtime != tmpl.Runtime {
		t.Errorf("covey.yaml says %+v", m)
	}
	if tmpl.Fetch != nil {
		// Make inherits this process's environment, which other tests share, so it
		// cannot use the workspace.
		cmd := exec.CommandContext(t.Context(), "go", "vet", ".")
		cmd.Dir, cmd.Env = dir, environment
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("vet: %v\n%s", err, out)
		}
		return
	}
	code, err := src.Make(t.Context(), build.Options{Dir: t.TempDir(), Output: io.Discard})
	if err != nil {
		t.Fatal(err)
	}
	if code.Runtime != tmpl.Runtime || len(code.Artifacts) != 1 || code.Artifacts[0].OS != "" {
		t.Errorf("code %+v", code)
	}
}

func TestMakeOverwritesNothing(t *testing.T) {
	t.Parallel()
	tmpl, err := Find(manifest.Exec)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir() // exists but is empty
	if err := tmpl.Make(dir, Function{Name: "a"}); err != nil {
		t.Fatal(err)
	}
	if err := tmpl.Make(dir, Function{Name: "a"}); !errors.Is(err, ErrExists) {
		t.Errorf("again: %v", err)
	}
	other := filepath.Join(t.TempDir(), "x")
	if err := tmpl.Make(other, Function{Name: "no good name"}); err == nil {
		t.Error("an invalid name was accepted")
	}
	if _, err := os.Stat(other); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("left behind: %v", err)
	}
	if _, err := Find("pyton"); err == nil {
		t.Error("found an unknown runtime")
	}
}
