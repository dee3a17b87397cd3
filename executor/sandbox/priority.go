//go:build linux && (amd64 || arm64)

package sandbox

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// Busy functions must not delay heartbeats and every other call. Linux divides the CPU among
// cgroups first, then among sessions if autogroups are enabled, and only then by nice value, so
// the sandbox uses all three. It stops short of idle priority, at which any other program on the
// machine could starve the functions.
const (
	// cpuWeight (version 2) and cpuShares (version 1) give all instances together the daemon's
	// weight. With less, the daemon preempts a busy web server after each response, and
	// neither works in batches.
	cpuWeight, cpuShares = "100", "1024"
	sessionNice          = "10"
	// processNice is added to the daemon's own nice value.
	processNice = 5
	// autogroupInterval is how often the kernel lets ordinary users change an autogroup.
	autogroupInterval = 100 * time.Millisecond
)

// lowerPriority makes the whole tree share one CPU weight, and reports whether it could.
func (t cgroupTree) lowerPriority() bool {
	if t.version == 2 {
		return writeFile(filepath.Join(t.dirs[""], "cpu.weight"), cpuWeight) == nil
	}
	return t.dirs["cpu"] != "" && writeFile(filepath.Join(t.dirs["cpu"], "cpu.shares"), cpuShares) == nil
}

// DivideWeight gives the instance 1/n of its normal CPU weight among the instances, down to a
// thousandth. It does nothing without a CPU cgroup.
func (p *Process) DivideWeight(n int) { p.jail.cgroup.divideWeight(n) }

// divideWeight starts from ten times the kernel's default, which leaves room to divide. c may be nil.
func (c *cgroup) divideWeight(n int) {
	switch {
	case c == nil:
	case c.version == 2:
		_ = c.set("", "cpu.weight", int64(max(1000/n, 1))) // the controller is optional
	case c.dirs["cpu"] != "":
		_ = c.set("cpu", "cpu.shares", int64(max(10240/n, 10)))
	}
}

// lowerPriority adds the steps that raise the nice value and select SCHED_BATCH. With that
// policy, an instance that receives a call does not preempt the daemon that sent it.
func (s *script) lowerPriority() {
	s.sys("set scheduling policy", unix.SYS_SCHED_SETSCHEDULER, 0, unix.SCHED_BATCH, s.words(0)).optional = true
	if raw, err := unix.Getpriority(unix.PRIO_PROCESS, 0); err == nil {
		nice := 20 - raw // see getpriority(2)
		s.sys("lower priority", unix.SYS_SETPRIORITY, unix.PRIO_PROCESS, 0, uintptr(nice+processNice)).optional = true
	}
}

// lowerSessionPriority raises the nice value of the instance's autogroup, if the kernel
// has autogroups. It returns at the latest when the instance exits.
func (p *Process) lowerSessionPriority() {
	// The open file refers to the process, even if its pid is reused.
	f, err := os.OpenFile(fmt.Sprintf("/proc/%d/autogroup", p.pid), os.O_WRONLY, 0)
	if err != nil {
		return
	}
	defer f.Close()
	for {
		if _, err := unix.Write(int(f.Fd()), []byte(sessionNice)); !errors.Is(err, unix.EAGAIN) {
			return
		}
		select {
		case <-time.After(autogroupInterval + rand.N(autogroupInterval)):
		case <-p.done:
			return
		}
	}
}
