package chaos

import (
	"errors"
	"flag"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

// insideVariable tells the test binary that it is in namespaces of its own.
const insideVariable = "CHAOS_INSIDE"

// errOutside records why the namespaces could not be created.
var errOutside error

func TestMain(m *testing.M) {
	flag.Parse()
	if os.Getenv(insideVariable) == "" {
		var code int
		if code, errOutside = enter(); errOutside == nil {
			os.Exit(code)
		}
	}
	os.Exit(m.Run())
}

// enter re-executes the test binary in new namespaces.
func enter() (code int, err error) {
	runtime.LockOSThread() // the child dies with the thread that started it
	defer runtime.UnlockOSThread()
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Env = append(os.Environ(), insideVariable+"=1")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	err = cmd.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return max(exit.ExitCode(), 1), nil
	}
	return 0, err
}

// needTools declares the need for network namespaces and the programs that connect them.
func needTools(t *testing.T) {
	t.Helper()
	testenv.Root(t)
	testenv.Program(t, "ip")
	testenv.Program(t, "nft")
	if errOutside != nil {
		testenv.Missing(t, "network namespaces ("+errOutside.Error()+")")
	}
}
