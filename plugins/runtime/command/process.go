package command

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"syscall"
	"time"
)

// processSet counts the processes running this instance's calls. The zero value is
// ready to use.
type processSet struct {
	mu      sync.Mutex
	running int
}

// process is one running program, and its process group.
type process struct {
	processSet *processSet
	pid        int
	stop       syscall.Signal // see executable
	nested     bool           // it is process 1 of its own PID namespace
	status     syscall.WaitStatus
	usage      syscall.Rusage

	mu        sync.Mutex
	reaped    bool // the pid may have been reused
	killTimer *time.Timer
	stopping  bool // its group may outlive it
}

// start runs the program in a new process group, with files as stdin, stdout and
// stderr.
func (f *processSet) start(program *executable, env []string, files []uintptr) (*process, error) {
	f.mu.Lock()
	f.running++
	f.mu.Unlock()
	pid, err := syscall.ForkExec(program.path, program.args, &syscall.ProcAttr{
		Dir: program.dir, Env: env, Files: files, Sys: groupLeader(),
	})
	if err != nil {
		f.leave()
		return nil, err
	}
	return &process{processSet: f, pid: pid, stop: program.stop}, nil
}

// adopt takes charge of a child that the sandbox has forked.
func (f *processSet) adopt(pid int) *process {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.running++
	return &process{processSet: f, pid: pid}
}

func (f *processSet) leave() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.running--
}

// wait waits for the program to exit, then kills and reaps the rest of its group.
func (p *process) wait() {
	awaitExit(p)
	p.mu.Lock()
	if p.stopping {
		p.mu.Unlock()
		p.awaitGroup()
		p.processSet.leave()
		return
	}
	// The pid cannot be reused before it is reaped, so this signals the right group.
	_ = syscall.Kill(-p.pid, syscall.SIGKILL)
	if p.killTimer != nil {
		p.killTimer.Stop()
	}
	if !p.reaped {
		p.reapLocked()
	}
	p.mu.Unlock()
	p.processSet.leave()
	p.reapGroup()
}

// awaitGroup waits for the rest of a stopping program's group. A shell or npm exits at once,
// while the program that it has started may still be finishing its work.
func (p *process) awaitGroup() {
	p.mu.Lock()
	if !p.reaped {
		p.reapLocked()
	}
	p.mu.Unlock()
	for err := error(nil); err == nil || errors.Is(err, syscall.EINTR); {
		_, err = syscall.Wait4(-p.pid, nil, 0, nil)
	}
}

func (p *process) reapLocked() {
	retry(func() error {
		_, err := syscall.Wait4(p.pid, &p.status, 0, &p.usage)
		return err
	})
	p.reaped = true
}

// reapGroup reaps the killed members of the group that were reparented to this process.
// It kills nothing, so it is safe even if the group id is reused.
func (p *process) reapGroup() {
	backoff := 50 * time.Microsecond
	for range 20 {
		if syscall.Kill(-p.pid, 0) != nil {
			return
		}
		var status syscall.WaitStatus
		if pid, _ := syscall.Wait4(-p.pid, &status, syscall.WNOHANG, nil); pid > 0 {
			continue
		}
		time.Sleep(backoff)
		backoff = min(2*backoff, 10*time.Millisecond)
	}
}

// askToStop sends a server or a job its stop signal. As in Docker, process 1 is the only one to get it.
// The node kills the instance after its stop timeout.
func (p *process) askToStop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	target := -p.pid
	if p.nested {
		target = p.pid
	}
	p.stopping = true
	if !p.reaped {
		_ = syscall.Kill(target, cmp.Or(p.stop, syscall.SIGTERM)) // it may have just exited
	}
}

// terminate sends the stop signal, followed by SIGKILL after the grace period.
func (p *process) terminate() {
	p.signal(cmp.Or(p.stop, syscall.SIGTERM))
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.reaped {
		p.killTimer = time.AfterFunc(grace, p.kill)
	}
}

// kill sends SIGKILL.
func (p *process) kill() { p.signal(syscall.SIGKILL) }

func (p *process) signal(s syscall.Signal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.reaped {
		// An error means that the process has just exited.
		_ = syscall.Kill(-p.pid, s)
	}
}

// killOrphans kills processes that escaped their group and outlived their call. It
// cannot distinguish them from the processes of running calls, so it acts only when no
// call is running.
func (f *processSet) killOrphans() {
	f.mu.Lock()
	defer f.mu.Unlock()
	backoff := 50 * time.Microsecond
	// On a busy machine, a killed process can wait long for the CPU that it needs to exit.
	for deadline := time.Now().Add(grace); time.Now().Before(deadline); {
		if f.running > 0 {
			return
		}
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG, nil)
		switch {
		case errors.Is(err, syscall.ECHILD):
			return // The usual case: no children.
		case err != nil || pid > 0:
			continue
		}
		for _, child := range children() {
			_ = syscall.Kill(child, syscall.SIGKILL)
		}
		time.Sleep(backoff)
		backoff = min(2*backoff, 10*time.Millisecond)
	}
}

// reapOrphans reaps every exited child except own, which must be all the processes that
// the host started.
func reapOrphans(own ...int) {
	for _, child := range children() {
		if !slices.Contains(own, child) {
			var status syscall.WaitStatus
			_, _ = syscall.Wait4(child, &status, syscall.WNOHANG, nil)
		}
	}
}

// retry calls f again for as long as it fails with EINTR.
func retry(f func() error) {
	for errors.Is(f(), syscall.EINTR) {
	}
}
