package lambda

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// sampleEvery is the minimum interval between peak memory samples. A sample costs more
// than a short call.
const sampleEvery = 100 * time.Millisecond

// child starts and monitors the function's program.
type child struct {
	output *output
	null   *os.File
	starts chan start

	path string
	args []string
	env  []string
	code string

	mu      sync.Mutex
	pid     int           // guarded by mu; 0 if not running
	cpu     time.Duration // guarded by mu; already reported
	status  *os.File      // guarded by mu; /proc/PID/status
	peak    uint64        // guarded by mu; in bytes
	sampled time.Time     // guarded by mu
}

// start is a request to run the program.
type start struct {
	begun chan<- error
	ended func(exit)
}

// exit describes how the program exited.
type exit struct {
	status int // 128 plus the signal number if killed, as in a shell
	signal syscall.Signal
}

// String completes "the program …".
func (e exit) String() string {
	if e.signal != 0 {
		return fmt.Sprintf("was killed by signal %d (%s)", e.signal, e.signal)
	}
	return fmt.Sprintf("exited with status %d", e.status)
}

func newChild(j *journal) (*child, error) {
	null, err := os.Open(os.DevNull)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", os.DevNull, err)
	}
	output, err := newOutput(j)
	if err != nil {
		return nil, err
	}
	c := &child{output: output, null: null, starts: make(chan start)}
	// This goroutine runs until the process exits.
	go c.run()
	return c, nil
}

// use sets the program to start.
func (c *child) use(p *program, env []string, dir string) {
	c.path = p.path
	c.args = p.args
	c.env = env
	c.code = dir
}

// start starts the program and calls ended when it exits.
func (c *child) start(ended func(exit)) error {
	begun := make(chan error, 1)
	c.starts <- start{begun: begun, ended: ended}
	if err := <-begun; err != nil {
		return invalidPackage("start %s: %v", c.path, err) //nolint:errorlint // It goes to the deployer as text.
	}
	return nil
}

// run starts programs from one locked OS thread. The kernel sends Pdeathsig when the
// parent thread exits, so a program dies exactly when this process does.
func (c *child) run() {
	runtime.LockOSThread()
	for s := range c.starts {
		pid, err := c.fork()
		s.begun <- err
		if err == nil {
			s.ended(c.wait(pid))
		}
	}
}

func (c *child) fork() (int, error) {
	out := c.output.w.Fd()
	pid, err := syscall.ForkExec(c.path, c.args, &syscall.ProcAttr{
		Dir: c.code, Env: c.env, Files: []uintptr{c.null.Fd(), out, out},
		Sys: diesWithParent(),
	})
	if err != nil {
		return 0, err
	}
	// On error, peak memory is simply not reported.
	status, _ := os.Open("/proc/" + strconv.Itoa(pid) + "/status")
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pid = pid
	c.cpu = 0
	c.status = status
	c.sampled = time.Time{}
	return pid, nil
}

// kill kills the program, if it is running.
func (c *child) kill() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pid != 0 {
		_ = syscall.Kill(c.pid, syscall.SIGKILL) // it may have just exited
	}
}

// wait waits for the program to exit. In a sandbox this process is pid 1, so it also
// reaps orphans.
func (c *child) wait(pid int) exit {
	for {
		var status syscall.WaitStatus
		got, err := syscall.Wait4(-1, &status, 0, nil)
		if errors.Is(err, syscall.EINTR) || err == nil && got != pid {
			continue
		}
		c.mu.Lock()
		_ = c.status.Close()
		c.pid = 0
		c.status = nil
		c.mu.Unlock()
		c.output.flush()
		switch {
		case err == nil && status.Signaled():
			return exit{status: 128 + int(status.Signal()), signal: status.Signal()}
		case err == nil && status.Exited():
			return exit{status: status.ExitStatus()}
		}
		return exit{status: 1} // Should not happen.
	}
}

// usage returns the program's CPU time since the previous sample, and its peak memory.
func (c *child) usage() (cpu time.Duration, peak uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pid == 0 {
		return 0, c.peak
	}
	var ts unix.Timespec
	if err := unix.ClockGettime(processClock(c.pid), &ts); err == nil {
		now := time.Duration(ts.Nano())
		cpu = max(now-c.cpu, 0)
		c.cpu = now
	}
	if now := time.Now(); now.Sub(c.sampled) >= sampleEvery {
		c.sampled = now
		c.peak = max(c.peak, readPeak(c.status))
	}
	return cpu, c.peak
}

// processClock returns the id of a process's CPU clock. See clock_getcpuclockid(3).
func processClock(pid int) int32 {
	const scheduled = 2
	return ^int32(pid)<<3 | scheduled
}

// readPeak reads the peak RSS from /proc/PID/status.
func readPeak(status *os.File) uint64 {
	var buf [2048]byte
	n, _ := status.ReadAt(buf[:], 0) // io.EOF is expected.
	_, rest, _ := bytes.Cut(buf[:n], []byte("VmHWM:"))
	var kilobytes uint64
	_, _ = fmt.Fscan(bytes.NewReader(rest), &kilobytes) // 0 means unknown
	return kilobytes << 10
}
