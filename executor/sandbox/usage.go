//go:build linux && (amd64 || arm64)

package sandbox

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Memory returns the instance's current usage in bytes: the cgroup's working set or,
// without a cgroup, the total PSS of its processes. Reading PSS walks page tables at
// about 1 ms per 100 MB, so call it at most a few times a second. It returns
// os.ErrProcessDone after the instance exits.
func (p *Process) Memory() (int64, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reaped {
		return 0, os.ErrProcessDone
	}
	if p.jail.cgroup != nil {
		return p.jail.cgroup.memory()
	}
	var sum int64
	for _, pid := range p.processes() {
		// A process that has just exited counts as zero.
		n, _ := readKB(fmt.Sprintf("/proc/%d/smaps_rollup", pid), "Pss:")
		sum += n
	}
	p.state.Peak = max(p.state.Peak, sum)
	return sum, nil
}

// Peak returns the instance's peak memory usage. Without a cgroup, it is the highest
// result of Memory or the highest peak RSS of any one process.
func (p *Process) Peak() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reaped {
		return p.state.Peak
	}
	return p.peakLocked()
}

func (p *Process) peakLocked() int64 {
	if p.jail.cgroup != nil {
		return p.jail.cgroup.peak()
	}
	peak := p.state.Peak
	for _, pid := range p.processes() {
		n, _ := readKB(fmt.Sprintf("/proc/%d/status", pid), "VmHWM:")
		peak = max(peak, n)
	}
	return peak
}

// CPUTime returns the CPU time that the instance has used. It is cheap enough to
// be read before and after every invocation.
func (p *Process) CPUTime() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reaped {
		return p.state.CPUTime
	}
	t, _ := p.cpuTime()
	return t
}

// cpuTime reads the cgroup's total. It falls back to the main process's CPU clock,
// which is exact but excludes children.
func (p *Process) cpuTime() (time.Duration, error) {
	if p.jail.cgroup != nil {
		if t, err := p.jail.cgroup.cpu(); err == nil {
			return t, nil
		}
	}
	var ts unix.Timespec
	// Build the clock id as clock_getcpuclockid(3) does.
	const schedClock = 2
	if err := unix.ClockGettime(int32(^p.pid<<3|schedClock), &ts); err != nil {
		return 0, os.NewSyscallError("clock_gettime", err)
	}
	return time.Duration(ts.Nano()), nil
}

// processes returns the shim and its descendants, including orphans adopted by pid 1.
func (p *Process) processes() []int {
	list := []int{p.shim}
	for i := 0; i < len(list) && i < 1<<12; i++ {
		dir := fmt.Sprintf("/proc/%d/task", list[i])
		tasks, err := os.ReadDir(dir)
		if err != nil {
			continue
		}
		for _, task := range tasks {
			children, err := os.ReadFile(dir + "/" + task.Name() + "/children")
			if err != nil {
				continue
			}
			for field := range strings.FieldsSeq(string(children)) {
				if pid, err := strconv.Atoi(field); err == nil {
					list = append(list, pid)
				}
			}
		}
	}
	return list
}

// readKB reads a line such as "Pss:   12 kB" and returns bytes.
func readKB(path, key string) (int64, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(text)) {
		if rest, ok := strings.CutPrefix(line, key); ok {
			n, err := strconv.ParseInt(strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(rest), "kB")), 10, 64)
			return n * 1024, err
		}
	}
	return 0, errors.New(path + " has no " + key)
}
