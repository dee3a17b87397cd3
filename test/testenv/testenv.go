// Package testenv lets a test declare what it needs from the machine, and wait for a
// condition without sleeping. Only tests and test support import it.
//
// A plain `go test` runs only the quick tests. Each slower tier has a variable, which also asks for the tiers before it:
//
//   - COVEY_E2E=1 for package test/e2e, which starts the built binary.
//   - COVEY_INTEGRATION=1 for tests that need root, a third-party program or a real server.
//     Their names start with "TestIntegration".
//   - COVEY_SOAK=1 for tests named "TestSoak…". It also gives the others their full size.
package testenv

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// Root declares that the test needs root. See [Missing] for what happens without it.
func Root(t testing.TB) {
	t.Helper()
	Integration(t)
	if os.Geteuid() != 0 {
		Missing(t, "root")
	}
}

// Program declares that the test needs a program, and returns its path. If probe is
// given, the program must also succeed with those arguments:
//
//	python := testenv.Program(t, "/usr/bin/python3", "-c", "import boto3")
//
// See [Missing] for what happens without the program.
func Program(t testing.TB, name string, probe ...string) string {
	t.Helper()
	Integration(t)
	path, err := exec.LookPath(name)
	if err == nil && len(probe) > 0 {
		err = exec.CommandContext(t.Context(), path, probe...).Run()
	}
	if err != nil {
		Missing(t, fmt.Sprintf("%s %s (%v)", name, strings.Join(probe, " "), err))
	}
	return path
}

// Dependency declares that the test needs a third-party package that
// scripts/install-test-deps downloads, and returns its directory. See [Missing] for
// what happens without it.
func Dependency(t testing.TB, name string) string {
	t.Helper()
	Integration(t)
	dir := filepath.Join("/usr/local/share/covey-test", name)
	if _, err := os.Stat(dir); err != nil {
		Missing(t, dir)
	}
	return dir
}

// Postgres declares that the test needs PostgreSQL, and returns the directories of the programs of
// Debian's version and of version 18, by name. COVEY_POSTGRES adds another directory.
func Postgres(t testing.TB) map[string]string {
	t.Helper()
	all := map[string]string{"18": Dependency(t, "postgres18") + "/bin"}
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if len(found) == 0 {
		Missing(t, "PostgreSQL")
	}
	all["debian"] = filepath.Dir(found[len(found)-1])
	if other := os.Getenv("COVEY_POSTGRES"); other != "" {
		all["other"] = other
	}
	return all
}

// Slow skips an integration or a soak test unless its tier is asked for. It must be that test's first statement.
func Slow(t testing.TB) {
	t.Helper()
	if strings.HasPrefix(t.Name(), "TestSoak") && !Soak() {
		t.Skip("set COVEY_SOAK=1, or run make soak")
	}
	if !integration() {
		t.Skip("set COVEY_INTEGRATION=1, or run make test-integration")
	}
}

// EndToEnd reports whether the end-to-end tests are asked for.
func EndToEnd() bool { return os.Getenv("COVEY_E2E") != "" || integration() }

func integration() bool { return os.Getenv("COVEY_INTEGRATION") != "" || Soak() }

// Integration fails a test that `make test` would run. Call it before looking for a
// requirement, so that a misnamed test also fails on machines that meet it.
func Integration(t testing.TB) {
	t.Helper()
	for _, prefix := range []string{"TestIntegration", "TestSoak", "Benchmark"} {
		if strings.HasPrefix(t.Name(), prefix) {
			return
		}
	}
	t.Fatalf("%s needs more than Go, make and git: start its name with TestIntegration", t.Name())
}

// Missing ends a test whose requirement the machine does not meet. The test fails if
// the variable CI is set, and is skipped otherwise.
func Missing(t testing.TB, requirement string) {
	t.Helper()
	const format = "needs %s; scripts/install-test-deps installs the programs that tests use"
	if os.Getenv("CI") != "" {
		t.Fatalf(format, requirement)
	}
	// Without -v, go test prints nothing about a skipped test, so scripts/test collects the reasons.
	if list, err := os.OpenFile(os.Getenv("COVEY_TEST_SKIPPED"), os.O_WRONLY|os.O_APPEND, 0); err == nil {
		fmt.Fprintln(list, requirement)
		_ = list.Close()
	}
	t.Skipf(format, requirement)
}

// Size returns full in `make soak` and short otherwise.
func Size[T any](short, full T) T {
	if Soak() {
		return full
	}
	return short
}

// Seed returns the seed for a randomized test, and logs it. It is random unless COVEY_SEED is set.
func Seed(t testing.TB) uint64 {
	t.Helper()
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("COVEY_SEED"), fmt.Sprint(rand.Uint64())), 10, 64)
	if err != nil {
		t.Fatalf("COVEY_SEED: %v", err)
	}
	t.Logf("COVEY_SEED=%d", seed)
	return seed
}

// Soak reports whether tests should run at full size, as they do in `make soak`.
func Soak() bool { return os.Getenv("COVEY_SOAK") != "" }
