package testenv

import (
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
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
