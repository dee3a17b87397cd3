//go:build linux && (amd64 || arm64)

package sandbox

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"sync"

	"golang.org/x/sys/unix"
)

// CanMount reports whether Process.Mount is supported. If not, paths must be given at
// start, in Spec.ReadPaths.
func (s *Sandbox) CanMount() bool { return s.mode.template }

// MountOutput mounts a new file system in memory at target, in which the instance may use that many
// bytes and inodes. The files count towards its memory. They outlive it until the caller closes the
// result, and are untrusted. Its errors are those of Mount.
func (p *Process) MountOutput(target string, bytes, inodes int64) (*os.Root, error) {
	if !p.sandbox.mode.template {
		return nil, fmt.Errorf("mount %s: %w", target, errors.ErrUnsupported)
	}
	uid := p.sandbox.slots.uid(p.jail.slot)
	options := fmt.Sprintf("mode=755,uid=%d,gid=%[1]d,size=%d,nr_inodes=%d", uid, bytes, inodes)
	var root *os.Root
	err := p.sandbox.nsThread.run(p, func() (err error) {
		if err := unix.Mount("tmpfs", target, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, options); err != nil {
			return &os.PathError{Op: "mount", Path: target, Err: err}
		}
		root, err = os.OpenRoot(target)
		return err
	})
	return root, err
}

// chownAll recursively changes the owner of dir to the jail's user.
func (s *Sandbox) chownAll(dir string, b *jail) error {
	if !s.mode.uids {
		return nil
	}
	uid := int(s.slots.uid(b.slot))
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return os.Lchown(path, uid, uid)
	})
}

// Mount mounts host directories read-only in a running instance, in one batch because switching
// namespaces is most of the cost. It returns os.ErrProcessDone if the instance has exited, and
// errors.ErrUnsupported if CanMount is false.
func (p *Process) Mount(mounts ...Mount) error {
	s := p.sandbox
	if !s.mode.template {
		return fmt.Errorf("mount directories: %w", errors.ErrUnsupported)
	}
	if err := p.ownSecrets(mounts); err != nil {
		return err
	}
	trees := make([]*os.File, 0, len(mounts))
	defer func() {
		for _, tree := range trees {
			_ = tree.Close() // attached mounts are unaffected
		}
	}()
	for _, mount := range mounts {
		if !filepath.IsAbs(mount.Source) {
			return fmt.Errorf("mount %s: not an absolute path", mount.Source)
		}
		tree, err := s.openMount(p.jail, mount)
		if err != nil {
			return fmt.Errorf("mount %s: %w", mount.Source, err)
		}
		trees = append(trees, tree)
	}
	finish := func() error { return nil }
	if spec := (&Spec{Mounts: mounts}); spec.layered() != "" {
		pl := p.latePlan(spec)
		pl.addLayer()
		finish = pl.script.run
	}
	return s.nsThread.run(p, func() error {
		for i, mount := range mounts {
			err := unix.MoveMount(int(trees[i].Fd()), "", unix.AT_FDCWD, mount.Target, unix.MOVE_MOUNT_F_EMPTY_PATH)
			if err != nil {
				return fmt.Errorf("mount %s at %s: %w", mount.Source, mount.Target, os.NewSyscallError("move_mount", err))
			}
		}
		return finish()
	})
}

// latePlan returns a plan for adding spec's overlay to the running instance.
func (p *Process) latePlan(spec *Spec) *plan {
	p.mu.Lock()
	p.layer = spec.layered()
	spec.TmpSize = p.tmpSize
	p.mu.Unlock()
	pl := p.sandbox.planFor(p.jail, spec)
	pl.script = newLocalScript()
	return pl
}

// Limit sets a running instance's memory limit in bytes; 0 leaves it unchanged. If the
// instance already uses more, Limit fails or the instance is killed.
func (p *Process) Limit(memory int64) error {
	if memory > 0 {
		p.limit.Store(memory)
	}
	if err := p.jail.cgroup.limitMemory(memory); err != nil {
		return fmt.Errorf("limit memory to %d bytes: %w", memory, err)
	}
	return p.growTmp(memory)
}

// growTmp lets a /tmp of the default size hold as much as the instance's memory.
func (p *Process) growTmp(memory int64) error {
	p.mu.Lock()
	grow := p.tmpSize == defaultTmp && memory > defaultTmp && p.sandbox.mode.template
	if grow {
		p.tmpSize = memory
	}
	p.mu.Unlock()
	if !grow {
		return nil
	}
	return p.sandbox.nsThread.run(p, func() error {
		return os.NewSyscallError("resize /tmp", unix.Mount("", sharedMemory, "", unix.MS_REMOUNT|unix.MS_NOSUID|unix.MS_NODEV, fmt.Sprint("size=", memory)))
	})
}

// nsThread is a thread that enters instances' mount namespaces. If an instance exits
// meanwhile, its namespace survives until the thread leaves.
type nsThread struct {
	requests chan func()
	home     *os.File      // the daemon's own mount namespace
	ended    chan struct{} // closed when the thread exits
	done     sync.WaitGroup
}

// startNSThread starts the thread and waits until it is ready.
func startNSThread() (*nsThread, error) {
	v := &nsThread{requests: make(chan func()), ended: make(chan struct{})}
	ready := make(chan error, 1)
	ownThread(&v.done, func() {
		defer close(v.ended)
		err := unix.Unshare(unix.CLONE_FS) // setns fails if the root and cwd are shared with other threads
		if err == nil {
			v.home, err = os.Open("/proc/thread-self/ns/mnt")
		}
		ready <- err
		if err != nil {
			return
		}
		defer v.home.Close()
		for request := range v.requests {
			request()
		}
	})
	if err := <-ready; err != nil {
		v.done.Wait()
		return nil, fmt.Errorf("start namespace thread: %w", err)
	}
	return v, nil
}

// run calls f in the instance's mount namespace. f must only make system calls.
func (t *nsThread) run(p *Process, f func() error) error {
	done := make(chan error, 1)
	request := func() {
		err := t.enter(p)
		if err == nil {
			err = f()
		}
		done <- err // the caller need not wait for the switch back
		if err := unix.Setns(int(t.home.Fd()), unix.CLONE_NEWNS); err != nil {
			// A thread stuck in an instance's namespace must not be reused. Exit it;
			// later requests get ErrClosed.
			runtime.Goexit()
		}
	}
	select {
	case t.requests <- request:
		return <-done
	case <-t.ended:
		return ErrClosed
	}
}

// enter moves the calling thread into the instance's mount namespace.
func (t *nsThread) enter(p *Process) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reaped {
		return os.ErrProcessDone
	}
	err := unix.Setns(p.shimFD, unix.CLONE_NEWNS)
	if errors.Is(err, unix.ESRCH) {
		return os.ErrProcessDone
	}
	return os.NewSyscallError("setns", err)
}

// close stops the thread.
func (t *nsThread) close() {
	close(t.requests)
	t.done.Wait()
}
