//go:build linux && (amd64 || arm64)

package sandbox

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// failureSize is the size of the shim's failure report. Its other messages are shorter.
const failureSize = 16

// run writes the script, forks the shim, and waits for the code to be executed.
func (s *Sandbox) run(p *Process, pl *plan) error {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return os.NewSyscallError("socketpair", err)
	}
	p.report = pair[0]
	if !pl.park {
		defer func() { _ = unix.Close(p.takeReport()) }()
	}
	theirs := os.NewFile(uintptr(pair[1]), "report")
	pl.owned = append(pl.owned, theirs)
	// SO_PASSCRED gives the daemon the sender's pid, translated out of the instance's
	// pid namespace.
	if err := unix.SetsockoptInt(pair[0], unix.SOL_SOCKET, unix.SO_PASSCRED, 1); err != nil {
		return os.NewSyscallError("setsockopt", err)
	}
	var exit *os.File
	if s.mode.namespaces {
		var ends [2]int
		if err := unix.Pipe2(ends[:], unix.O_CLOEXEC|unix.O_NONBLOCK); err != nil {
			return os.NewSyscallError("pipe2", err)
		}
		p.exit = ends[0]
		exit = os.NewFile(uintptr(ends[1]), "exit")
		pl.owned = append(pl.owned, exit)
	}
	pl.environment(s.mark(p))
	if err := pl.descriptors(s.null, theirs, exit); err != nil {
		return err
	}
	if err := pl.write(); err != nil {
		return err
	}
	pl.seal()
	if err := s.fork(p, pl); err != nil {
		return err
	}
	// Close our copies, so that the wait below returns if the shim dies.
	pl.close()
	p.jail.cgroup.closeJoin()
	if pl.sockets != nil {
		err = s.connect(p, pair[0], pl)
	}
	switch {
	case err != nil:
	case pl.park:
		p.received = len(pl.files)
		err = p.awaitGreeting(pair[0], pl.script)
	default:
		err = p.await(pair[0], pl.script)
	}
	s.mu.Lock()
	s.processes[p] = struct{}{}
	if s.closed {
		p.kill()
	}
	s.mu.Unlock()
	if err != nil {
		p.kill()
		p.reap()
		return err
	}
	s.watch(p)
	return nil
}

// setupTimeout bounds the time from fork to exec. Only a thrashing machine exceeds it.
const setupTimeout = 20 * time.Second

// watch starts a goroutine that reaps the process and releases its resources.
func (s *Sandbox) watch(p *Process) {
	if s.lowersSessions {
		s.running.Go(p.lowerSessionPriority)
	}
	s.running.Go(func() {
		p.waitExit()
		p.reap()
		close(p.done)
		p.release()
		close(p.gone)
	})
}

// await waits until the shim execs or fails. Both close its end of the socket, so await
// wakes only once, on hangup, and then reads the queued messages.
func (p *Process) await(fd int, script *script) error {
	closed := []unix.PollFd{{Fd: int32(fd)}} // POLLHUP is always reported
	deadline := time.Now().Add(setupTimeout)
	for {
		n, err := unix.Poll(closed, int(time.Until(deadline).Milliseconds())+1)
		if n > 0 {
			break
		}
		if err != nil && !errors.Is(err, unix.EINTR) {
			return os.NewSyscallError("poll", err)
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("the shim did not finish within %v: %w", setupTimeout, os.ErrDeadlineExceeded)
		}
	}
	for {
		if more, _, err := p.readMessage(fd, script, unix.MSG_DONTWAIT); err != nil || !more {
			return err
		}
	}
}

// errShimDied means that the shim exited without sending a message.
var errShimDied = errors.New("the shim died before the code was executed")

// readMessage reads the shim's sockets, greeting or failure report. It returns false at EOF.
func (p *Process) readMessage(fd int, script *script, flags int) (more bool, fds []int, err error) {
	var message [failureSize]byte
	var oob [128]byte // credentials and a few descriptors
	for {
		n, oobn, _, _, err := unix.Recvmsg(fd, message[:], oob[:], unix.MSG_CMSG_CLOEXEC|flags)
		switch {
		case errors.Is(err, unix.EINTR):
			continue
		case errors.Is(err, unix.ECONNRESET) && p.pid == 0:
			continue // it failed before it waited for the network, and its report follows
		case err != nil:
			return false, nil, fmt.Errorf("read from the shim: %w", err)
		case n == failureSize:
			return false, nil, script.failure(message[:])
		case n == 0 && p.pid == 0:
			return false, nil, errShimDied
		}
		pid, fds := parseControl(oob[:oobn])
		if n > 0 && fds == nil {
			p.pid = pid
		}
		return n > 0, fds, nil
	}
}

// fork starts the shim from the launcher thread and stores its pid and pidfd in p.
func (s *Sandbox) fork(p *Process, pl *plan) error {
	text, err := pl.script.encode(pl.report)
	if err != nil {
		return err
	}
	script, err := scriptFile(text)
	if err != nil {
		return err
	}
	defer script.Close()
	pl.files[0] = script
	attr := &syscall.ProcAttr{Sys: s.forkAttr(pl, &p.shimFD), Files: make([]uintptr, len(pl.files))}
	for i, f := range pl.files {
		attr.Files[i] = f.Fd()
	}
	s.launch.do(func() {
		if err = s.makeTargets(pl); err == nil {
			p.shim, err = syscall.ForkExec(s.shimPath(), []string{shimFile}, attr)
		}
	})
	if s.mode.userns && errors.Is(err, unix.ENOSPC) {
		return fmt.Errorf("a sysctl such as user.max_user_namespaces allows no more namespaces (%w)", err)
	}
	if errors.Is(err, unix.EBADF) { // ForkExec first moves the files above the highest one, and dup3 reports the limit that way
		err = unix.EMFILE
	}
	if err != nil {
		return os.NewSyscallError("fork", err)
	}
	if s.mode.landlock {
		// The rule for /proc/self is bound to an inode, and procfs creates a new one
		// if the directory drops out of the kernel's cache.
		if p.procDir, err = os.OpenFile(fmt.Sprintf("/proc/%d", p.shim), unix.O_PATH, 0); err != nil {
			s.log.Warn().Err(err).Msg("instance may lose access to /proc/self")
		}
	}
	// Use the runtime's poller, so that waiting does not take a thread per instance.
	if err := unix.SetNonblock(p.shimFD, true); err != nil {
		p.kill()
		p.reap()
		return os.NewSyscallError("set pidfd non-blocking", err)
	}
	p.shimPoll = os.NewFile(uintptr(p.shimFD), "pidfd")
	return nil
}

// shimPath returns the shim's path for the launcher thread.
func (s *Sandbox) shimPath() string {
	if s.mode.template {
		return templateShim
	}
	return filepath.Join(s.runDir, shimFile)
}

// scriptFile returns a memfd containing text, at offset 0.
func scriptFile(text []byte) (*os.File, error) {
	fd, err := unix.MemfdCreate("script", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("memfd_create", err)
	}
	f := os.NewFile(uintptr(fd), "script")
	if _, err := f.WriteAt(text, 0); err != nil {
		_ = f.Close()
		return nil, err
	}
	return f, nil
}

// forkAttr returns the attributes for the clone call.
func (s *Sandbox) forkAttr(pl *plan, pidFD *int) *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{PidFD: pidFD}
	if s.mode.namespaces {
		attr.Cloneflags = unix.CLONE_NEWPID | unix.CLONE_NEWNS | unix.CLONE_NEWIPC | unix.CLONE_NEWUTS
	}
	if s.mode.userns {
		attr.Cloneflags |= unix.CLONE_NEWUSER
		if s.mode.ownNetwork() {
			attr.Cloneflags |= unix.CLONE_NEWNET
		}
		// The shim would otherwise lose its capabilities in the exec. See mapSelf for its ids.
		attr.AmbientCaps = []uintptr{unix.CAP_SYS_ADMIN, unix.CAP_NET_ADMIN, unix.CAP_NET_RAW, unix.CAP_SETPCAP}
		for c := uintptr(0); c <= unix.CAP_CHECKPOINT_RESTORE && (pl.spec.container() || pl.spec.layered() != ""); c++ {
			attr.AmbientCaps = append(attr.AmbientCaps, c) // an overlay acts with those of its creator
		}
	}
	if pl.cgroup != nil && pl.cgroup.version == 2 {
		attr.UseCgroupFD = true
		attr.CgroupFD = int(pl.cgroup.join[0].Fd())
	}
	return attr
}

// makeTargets creates the instance's mount points in the template. It runs on the
// launcher thread, whose root is the template. They are never removed; their names are
// only slot numbers and paths that functions read.
func (s *Sandbox) makeTargets(pl *plan) error {
	if !s.mode.template {
		return nil
	}
	if !inTmp(pl.dir) {
		if err := makeTarget("/", pl.dir, true); err != nil {
			return err
		}
	}
	for path, isDir := range pl.mountPoints {
		if inTmp(path) {
			continue // mountTmp creates it
		}
		if err := makeTarget("/", path, isDir); err != nil {
			return err
		}
	}
	return nil
}
