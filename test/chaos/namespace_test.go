package chaos

import (
	"errors"
	"os"
	"os/exec"
	"runtime"

	"golang.org/x/sys/unix"
)

// spawned carries work to the spawn thread.
var spawned = make(chan func())

// spawn starts processes from a thread that lives as long as the test binary, because
// the kernel kills a child when its parent thread exits. No other thread leaves the
// test's network namespace.
func spawn() {
	runtime.LockOSThread()
	for do := range spawned {
		do()
	}
}

// away runs do on the spawn thread and then restores the thread's namespace.
func away(do func() error) error {
	done := make(chan error, 1)
	spawned <- func() {
		home, err := namespace()
		if err != nil {
			done <- err
			return
		}
		defer home.Close()
		done <- errors.Join(do(), enterNamespace(home))
	}
	return <-done
}

// newNamespace creates a network namespace that exists until the file is closed.
func newNamespace() (ns *os.File, err error) {
	err = away(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return os.NewSyscallError("unshare", err)
		}
		ns, err = namespace()
		return err
	})
	return ns, err
}

// startIn starts cmd in a network namespace.
func startIn(ns *os.File, cmd *exec.Cmd) error {
	return away(func() error {
		if err := enterNamespace(ns); err != nil {
			return err
		}
		return cmd.Start()
	})
}

// namespace opens the calling thread's network namespace.
func namespace() (*os.File, error) { return os.Open("/proc/thread-self/ns/net") }

func enterNamespace(ns *os.File) error {
	return os.NewSyscallError("setns", unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET))
}
