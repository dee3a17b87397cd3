package e2e

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/covey-dev/covey/test/testenv"
)

// The programs under test, built once before the first test.
var coveyBin, functionBin string

// builtVariable passes their directory to a test that runs again in a namespace.
const builtVariable = "E2E_PROGRAMS"

func TestMain(m *testing.M) {
	if !testenv.EndToEnd() {
		fmt.Println("set COVEY_E2E=1, or run make test-e2e")
		flag.Parse()
		_ = flag.Set("test.skip", ".") // go test then reports that it ran no tests
		os.Exit(m.Run())
	}
	dir, err := os.Getenv(builtVariable), error(nil)
	inherited := dir != ""
	if !inherited {
		dir, err = build()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "e2e:", err)
		os.Exit(1)
	}
	coveyBin, functionBin = filepath.Join(dir, "covey"), filepath.Join(dir, "function")
	go spawn()
	code := m.Run()
	if inherited {
		os.Exit(code)
	}
	if err := os.RemoveAll(dir); err != nil {
		fmt.Fprintln(os.Stderr, "e2e:", err)
	}
	os.Exit(code)
}

// build compiles the programs as they are shipped.
func build() (dir string, err error) {
	if dir, err = os.MkdirTemp("", "covey-e2e-"); err != nil {
		return "", err
	}
	if err := testenv.Build(dir, "cmd/covey", "test/e2e/ledger/function", "test/e2e/ledger/taskworker", "test/e2e/testdata/greedy", "test/e2e/testdata/webapp", "test/e2e/testdata/siblings", "plugins/examples/echo", "plugins/examples/hello", "test/fixtures/conformance", "test/fixtures/durable", "plugins/examples/grpc-plugin"); err != nil {
		return "", errors.Join(err, os.RemoveAll(dir))
	}
	return dir, nil
}

// starts are the processes to be started by spawn.
var starts = make(chan func())

// spawn starts processes from a thread that lives as long as the test binary. The
// kernel kills them when that thread exits, so a crashed test leaks no daemons.
func spawn() {
	runtime.LockOSThread()
	for start := range starts {
		start()
	}
}

// startProcess starts cmd through spawn.
func startProcess(cmd *exec.Cmd) error {
	done := make(chan error, 1)
	starts <- func() { done <- cmd.Start() }
	return <-done
}

// await polls like [testenv.Eventually]. A soak run has the machine to itself, so there
// the cluster must also meet a promised time below [testenv.Timeout].
func await(t testing.TB, promised time.Duration, what string, check func() error) {
	t.Helper()
	testenv.Within(t, testenv.Size(max(promised, testenv.Timeout), promised), what, check)
}
