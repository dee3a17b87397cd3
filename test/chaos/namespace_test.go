package chaos

import (
	"errors"
	"os"
	"os/exec"
	"runtime"

	"golang.org/x/sys/unix"
)

// spawned is what spawn has to do.
var spawned = make(chan func())

// spawn starts processes from one thread that lives as long as the test binary: the kernel
// ends a child with the thread that started it. It is the only thread that ever leaves the
// network namespace of the test.
func spawn() {
	runtime.LockOSThread()
	for do := range spawned {
		do()
	}
}

// away calls do on the thread of spawn and brings that back into the test's namespace.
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

// newNamespace makes a network namespace, which is there as long as the file is open.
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

// namespace is the one of the calling thread.
func namespace() (*os.File, error) { return os.Open("/proc/thread-self/ns/net") }

func enterNamespace(ns *os.File) error {
	return os.NewSyscallError("setns", unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET))
}
