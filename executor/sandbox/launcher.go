//go:build linux && (amd64 || arm64)

package sandbox

import (
	"os"
	"path/filepath"
	"runtime"
	"sync"

	"golang.org/x/sys/unix"
)

// launcher starts shims from one OS thread that lives as long as the daemon, for three
// reasons:
//
//   - The kernel sends the death signal when the parent thread exits, and Go may
//     terminate other threads.
//   - A mount namespace belongs to a thread. In template mode, this thread's root is
//     the prepared instance root, and a child gets a copy with a single clone flag.
//   - The syscall package serializes forks, so more threads would not help.
type launcher struct {
	requests chan func()
	done     sync.WaitGroup
}

// startLauncher starts the thread and runs prepare on it, returning any error.
func startLauncher(prepare func() error) (*launcher, error) {
	l := &launcher{requests: make(chan func())}
	ready := make(chan error, 1)
	ownThread(&l.done, func() {
		err := prepare()
		ready <- err
		if err != nil {
			return
		}
		for request := range l.requests {
			request()
		}
	})
	if err := <-ready; err != nil {
		l.done.Wait()
		return nil, err
	}
	return l, nil
}

// ownThread runs f, tracked by wg, on a dedicated thread that exits when f returns. It
// avoids the main thread, which cannot exit and whose namespaces appear in /proc/self.
func ownThread(wg *sync.WaitGroup, f func()) {
	wg.Go(func() {
		runtime.LockOSThread()
		if unix.Gettid() != unix.Getpid() {
			f()
			return
		}
		// Occupy the main thread until the next goroutine has locked a different one.
		elsewhere := make(chan struct{})
		wg.Go(func() {
			runtime.LockOSThread()
			close(elsewhere)
			f()
		})
		<-elsewhere
		runtime.UnlockOSThread()
	})
}

// do runs f on the launcher's thread. It must not be called after close.
func (l *launcher) do(f func()) {
	done := make(chan struct{})
	l.requests <- func() { defer close(done); f() }
	<-done
}

// close stops the thread, which kills any remaining children.
func (l *launcher) close() {
	close(l.requests)
	l.done.Wait()
}

// templateShim is the shim's path in the template. Only root can read it.
const templateShim = "/.shim"

// enterTemplate moves the calling thread into a new mount namespace, builds layout on
// the empty directory scratch and makes that the root.
func enterTemplate(layout *rootLayout, scratch string, shim []byte) error {
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return os.NewSyscallError("unshare", err)
	}
	s := newLocalScript()
	layout.build(s, scratch)
	if err := s.run(); err != nil {
		return err
	}
	if err := layout.copyFiles(scratch); err != nil {
		return err
	}
	if err := writeProgram(filepath.Join(scratch, templateShim), shim, 0o500); err != nil {
		return err
	}
	s = newLocalScript()
	s.pivot(scratch)
	return s.run()
}
