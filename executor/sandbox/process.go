//go:build linux && (amd64 || arm64)

package sandbox

import (
	"encoding/binary"
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/executor/network"
)

// Process is a running instance, including all its descendants. Its methods are safe
// for concurrent use and may be called after it exits.
type Process struct {
	sandbox *Sandbox
	jail    *jail
	link    *network.Link // may be nil

	shim     int // the daemon's child: the instance's pid 1, or the code itself
	shimFD   int // pidfd of shim
	shimPoll *os.File
	procDir  *os.File // keeps /proc/PID cached for landlock, or nil
	exit     int      // pipe on which pid 1 reports the exit status, or -1
	pid      int      // the main process
	received int      // number of the first descriptor that a parked shim will receive

	scratch int64    // bytes of its disk
	disk    *os.File // the file that holds it, or nil

	limit  atomic.Int64 // bytes of memory, or 0
	poll   memoryPoll
	polled atomic.Int64 // the bytes that it found

	done chan struct{} // closed when no process is left and state is set
	gone chan struct{} // closed when the jail has been released

	mu     sync.Mutex
	state  State
	reaped bool // the pids may have been reused
	report int  // the daemon's end of the socket to a parked shim, or -1

	killsFile *os.File // see Kills; nil before its first call, and once the process is reaped
	kills     int

	tmpSize int64  // see Spec.TmpSize
	layer   string // where it has an overlay whose changes are in memory, or ""

	files    int64     // latest result of fileBytes
	filesDue time.Time // when to measure again

	peakCharged, peakUsed int64 // the latest peak with and without the file cache; see Usage
}

// Pid returns the pid of the instance's main process, in the daemon's namespace.
func (p *Process) Pid() int { return p.pid }

// Dir returns the instance's writable private directory, which is removed after it
// exits. The path is the same inside and outside, so it suits sockets that the daemon
// connects to.
func (p *Process) Dir() string { return p.jail.dir }

// Done is closed when all of the instance's processes have exited and State is final.
// The private directory may exist a little longer.
func (p *Process) Done() <-chan struct{} { return p.done }

// State returns the exit state of the main process. Until it exits, only OOM, Pressure and
// Thrashed are current.
func (p *Process) State() State {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.reaped && p.jail.cgroup != nil {
		oom, pressure := p.jail.cgroup.oom()
		p.state.OOM = p.state.OOM || oom
		p.state.Pressure = pressure
		p.state.Thrashed = p.jail.cgroup.thrashed()
	}
	return p.state
}

// Kills returns how many of the instance's processes the kernel has killed for lack of memory. It takes one system call.
// Without a cgroup it returns 0, because the whole instance is killed then.
func (p *Process) Kills() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reaped || p.jail.cgroup == nil {
		return p.kills
	}
	if p.killsFile == nil {
		p.killsFile, _ = p.jail.cgroup.openKills() // the next call tries again
	}
	if p.killsFile != nil {
		p.kills = max(p.kills, readKills(p.killsFile))
	}
	return p.kills
}

// Kill kills the instance and waits until its processes, cgroup and private directory
// are gone. It is idempotent.
func (p *Process) Kill() {
	p.kill()
	<-p.gone
}

// kill sends SIGKILL without waiting. It reads the usage first, because processes that
// die with pid 1 are not included in its rusage.
func (p *Process) kill() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reaped || p.shim == 0 {
		return
	}
	p.state.CPUTime, _ = p.cpuTime()
	p.state.Peak = p.peakLocked()
	_ = unix.Kill(p.shim, unix.SIGKILL)
}

// waitExit waits for the shim to exit without reaping it.
func (p *Process) waitExit() {
	conn, err := p.shimPoll.SyscallConn()
	if err == nil {
		// A pidfd becomes readable when its process is dead.
		err = conn.Read(func(fd uintptr) bool {
			poll := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
			n, err := unix.Poll(poll, 0)
			return n > 0 || err != nil && !errors.Is(err, unix.EINTR)
		})
	}
	if err != nil {
		p.sandbox.log.Warn().Err(err).Str("dir", p.Dir()).Msg("cannot poll pidfd; falling back to a blocking wait")
	}
}

// reap waits for the shim, kills any surviving descendants and sets the final state.
func (p *Process) reap() {
	if p.shimPoll != nil {
		defer p.shimPoll.Close()
	}
	// Do not reap yet, so that the pid and process group id cannot be reused.
	for {
		err := unix.Waitid(unix.P_PID, p.shim, nil, unix.WEXITED|unix.WNOWAIT, nil)
		if !errors.Is(err, unix.EINTR) {
			break
		}
	}
	final := State{Exited: true, Code: -1}
	final.CPUTime, _ = p.cpuTime()
	if p.jail.cgroup != nil {
		final.Peak = p.jail.cgroup.peak()
		final.OOM, final.Pressure = p.jail.cgroup.oom()
		final.Thrashed = p.jail.cgroup.thrashed()
	}
	p.Kills() // the sweep may remove the cgroup
	p.sweep()
	var usage unix.Rusage
	var status unix.WaitStatus
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		_, err := unix.Wait4(p.shim, &status, 0, &usage)
		if !errors.Is(err, unix.EINTR) {
			break
		}
	}
	p.reaped = true
	if p.killsFile != nil {
		_ = p.killsFile.Close()
		p.killsFile = nil
	}
	if p.exit >= 0 {
		status = p.reportedStatus()
	}
	if status.Exited() {
		final.Code = status.ExitStatus()
	} else if status.Signaled() {
		final.Signal = status.Signal()
	}
	// The shim's usage includes all descendants that were waited for.
	used := time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	final.CPUTime = max(final.CPUTime, used, p.state.CPUTime)
	if p.jail.cgroup == nil {
		final.Peak = max(p.state.Peak, usage.Maxrss*1024)
	}
	final.OOM = final.OOM || p.state.OOM // polling may have killed it
	final.Unmeasurable = p.state.Unmeasurable
	p.state = final
}

// reportedStatus returns the status that pid 1 wrote. If it wrote none, it was killed
// along with the code.
func (p *Process) reportedStatus() unix.WaitStatus {
	var b [8]byte // the guard's byte, then the status
	n, _ := unix.Read(p.exit, b[:])
	if n < 5 {
		return unix.WaitStatus(unix.SIGKILL)
	}
	return unix.WaitStatus(binary.NativeEndian.Uint32(b[1:]))
}

// sweep kills the descendants of an instance without a pid namespace. It finds them by
// process group, cgroup, and uid or environment marker.
func (p *Process) sweep() {
	if p.sandbox.mode.namespaces {
		return
	}
	_ = unix.Kill(-p.shim, unix.SIGKILL)
	if p.jail.cgroup != nil {
		for _, dir := range p.jail.cgroup.dirs {
			killCgroup(dir)
		}
	}
	match := func(pid int) bool { return pid != p.shim && hasEnv(pid, p.sandbox.mark(p)) }
	if p.sandbox.mode.uids {
		uid := p.sandbox.slots.uid(p.jail.slot)
		match = func(pid int) bool { return pid != p.shim && ownedBy(pid, uid) }
	}
	killProcesses(match)
}

// release frees the instance's resources.
func (p *Process) release() {
	s := p.sandbox
	if p.exit >= 0 {
		_ = unix.Close(p.exit)
	}
	if report := p.takeReport(); report >= 0 {
		_ = unix.Close(report)
	}
	if p.procDir != nil {
		_ = p.procDir.Close()
	}
	if p.link != nil {
		p.link.Close()
	}
	s.jailPool.discard(p.jail)
	p.releaseScratch()
	s.mu.Lock()
	delete(s.processes, p)
	s.mu.Unlock()
}
