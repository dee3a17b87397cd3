//go:build linux && (amd64 || arm64)

package sandbox

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// total is the memory limit of the cgroup that holds all instances.
type total struct {
	polled atomic.Int64 // their usage, where there is no such cgroup

	mu      sync.Mutex
	written int64 // guarded by mu; 0 until LimitTotal
}

// LimitTotal limits the memory of all instances together, in bytes. At that limit the kernel
// kills an instance, and never the daemon. A lower limit takes effect only once the usage is
// below it, so call LimitTotal periodically. It requires LevelFull.
func (s *Sandbox) LimitTotal(limit int64) error {
	t := &s.total
	t.mu.Lock()
	defer t.mu.Unlock()
	if limit == t.written || limit < t.written && s.TotalMemory() > limit {
		return nil
	}
	file := filepath.Join(s.tree.dirs[""], "memory.max")
	if s.tree.version == 1 {
		file = filepath.Join(s.tree.dirs["memory"], "memory.limit_in_bytes")
	}
	if err := writeFile(file, strconv.FormatInt(limit, 10)); err != nil {
		return fmt.Errorf("limit the memory of all instances: %w", err)
	}
	t.written = limit
	return nil
}

// TotalMemory returns the bytes that all instances use, without the file cache.
func (s *Sandbox) TotalMemory() int64 {
	if !s.LimitsMemory() {
		return s.total.polled.Load()
	}
	n, _ := (&cgroup{version: s.tree.version, dirs: s.tree.dirs}).memory()
	return n
}

// AvailableCPU returns the time that the daemon's CPUs have been idle or running instances, from an
// arbitrary origin. Other programs have had the rest. It returns false without a cgroup that counts CPU time.
func (s *Sandbox) AvailableCPU() (time.Duration, bool) {
	var ours unix.CPUSet
	if s.tree.version == 0 || unix.SchedGetaffinity(0, &ours) != nil {
		return 0, false
	}
	available, err := (&cgroup{version: s.tree.version, dirs: s.tree.dirs}).cpu()
	if err != nil {
		return 0, false
	}
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return 0, false
	}
	stat, err := proc.Stat()
	for id, cpu := range stat.CPU {
		if ours.IsSet(int(id)) {
			available += time.Duration((cpu.Idle + cpu.Iowait) * float64(time.Second))
		}
	}
	return available, err == nil
}

// Expect tells the kernel how many bytes the instance is expected to use. If the instances reach
// their total limit, it then kills the process that has grown furthest beyond that. Expect does
// nothing before LimitTotal.
//
// The kernel kills the process with the highest sum of its resident size and oom_score_adj
// thousandths of the limit (proc_pid_oom_score_adj(5)). Each process is therefore credited with
// its present size and the instance's headroom, much as Kubernetes credits a pod's request.
func (p *Process) Expect(expected int64) {
	t := &p.sandbox.total
	t.mu.Lock()
	limit := t.written
	t.mu.Unlock()
	used, err := p.Memory()
	if limit == 0 || err != nil {
		return
	}
	for _, pid := range p.living() {
		var size, resident int64
		text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid)) // it may have exited
		_, _ = fmt.Sscan(string(text), &size, &resident)
		credit := max(resident*int64(os.Getpagesize())+expected-used, 0)
		// The minimum keeps instances ahead of the daemon if the whole machine runs out.
		score := max(1000-(credit*1000+limit-1)/limit, 100)
		_ = writeFile(fmt.Sprintf("/proc/%d/oom_score_adj", pid), strconv.FormatInt(score, 10))
	}
}

// Shortage returns an error if another instance, beside the given number, would take descriptors
// or process ids that the daemon needs. It wraps ErrNoDescriptors or ErrNoPids.
func (s *Sandbox) Shortage(instances int) error {
	var files unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &files) == nil {
		open, err := os.Stat("/proc/self/fd") // its size is their number since Linux 6.2, and 0 before
		if uint64(instances+1)*DescriptorsPerInstance > files.Cur/3*2 || err == nil && uint64(open.Size()) > files.Cur/8*7 {
			return fmt.Errorf("%w: its limit is %d", ErrNoDescriptors, files.Cur)
		}
	}
	// A Go program crashes if it cannot create a thread.
	pids, _ := readInt("/proc/sys/kernel/pid_max")
	threads, _ := readInt("/proc/sys/kernel/threads-max")
	text, _ := os.ReadFile("/proc/loadavg")
	var load string
	var running, tasks int64
	_, _ = fmt.Sscanf(string(text), "%s %s %s %d/%d", &load, &load, &load, &running, &tasks)
	if limit := min(pids, threads); limit > 0 && tasks > limit/8*7 {
		return fmt.Errorf("%w: the machine allows %d processes and threads", ErrNoPids, limit)
	}
	return nil
}
