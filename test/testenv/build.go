package testenv

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"testing"
)

// Build compiles main packages of this module into a directory as they are shipped: static and
// without the race detector. A program that scripts/test has built already is only copied, so that
// the compiler does not compete with running tests.
func Build(dir string, packages ...string) error {
	args := []string{"build", "-trimpath", "-ldflags=-s -w", "-o", dir + string(filepath.Separator)}
	flags := len(args)
	for _, p := range packages {
		// If this process wrote the copy, a concurrent fork could make it fail with ETXTBSY.
		built := os.Getenv("COVEY_TEST_PROGRAMS")
		if built == "" || exec.Command("cp", filepath.Join(built, p, path.Base(p)), dir).Run() != nil {
			args = append(args, "github.com/covey-dev/covey/"+p)
		}
	}
	if len(args) == flags {
		return nil
	}
	cmd := exec.Command("go", args...)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build %v: %w\n%s", packages, err, out)
	}
	return nil
}

// OtherBuild runs a script that builds another version of Covey, and returns its path. The test's
// package must be directly under test. Call it before t.Parallel, so that
// the compiler does not starve other tests' clusters.
func OtherBuild(t *testing.T, script string, variables ...string) string {
	t.Helper()
	Integration(t)
	var progress bytes.Buffer
	cmd := exec.CommandContext(t.Context(), "../../scripts/"+script)
	cmd.Env = append(os.Environ(), variables...)
	cmd.Stderr = &progress
	path, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, &progress)
	}
	return strings.TrimSpace(string(path))
}
