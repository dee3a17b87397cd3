//go:build linux && (amd64 || arm64)

package sandbox

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Memory returns the instance's current usage in bytes: the cgroup's without the file cache or,
// without a cgroup, the total PSS of its processes plus its files. Reading PSS walks page
// tables at about 1 ms per 100 MB, so call it at most a few times a second. It returns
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
	pids := p.processes()
	sum, err := p.fileBytes(pids, time.Now())
	if err != nil {
		return 0, err
	}
	for _, pid := range pids {
		sum += procBytes(pid, "smaps_rollup", "Pss:")
	}
	p.state.Peak = max(p.state.Peak, sum)
	return sum, nil
}

// errFiles is wrapped by the error of Memory if the instance has made its files impossible to measure.
var errFiles = errors.New("cannot measure the files in $HOME")

// maxFiles bounds the work of measuring a private directory.
const maxFiles = 20_000

// restPerFile is how long a measurement stays valid for each file that it visited. A
// visit takes a few microseconds, so measuring uses a few percent of a CPU at most.
const restPerFile = 100 * time.Microsecond

// fileBytes returns the space used by the files that a cgroup would count as memory:
// /tmp, the private directory, and open files that have no name. It misses an unnamed
// file outside /tmp that only a mapping or a socket message keeps alive, because the
// kernel does not tell an ordinary user its size.
func (p *Process) fileBytes(pids []int, now time.Time) (int64, error) {
	if now.Before(p.filesDue) {
		return p.files, nil
	}
	left := maxFiles
	sum, err := dirBytes(unix.AT_FDCWD, p.jail.dir, &left, 0)
	if err != nil {
		return 0, fmt.Errorf("%w: %w", errFiles, err)
	}
	var tmp, st unix.Stat_t
	var space unix.Statfs_t
	for _, dir := range []string{p.layer, sharedMemory} { // an overlay reports on its upper file system
		path := fmt.Sprintf("/proc/%d/root%s", p.pid, dir)
		private := dir != "" && p.sandbox.mode.namespaces
		if private && unix.Stat(path, &tmp) == nil && unix.Statfs(path, &space) == nil {
			const inodeSize = 1 << 10
			sum += int64(space.Blocks-space.Bfree)*space.Bsize + int64(space.Files-space.Ffree)*inodeSize
		}
	}
	seen := map[[2]uint64]bool{}
	for _, pid := range pids {
		open, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
		for _, path := range open {
			unnamed := unix.Stat(path, &st) == nil && st.Nlink == 0
			if unnamed && st.Dev != tmp.Dev && !seen[[2]uint64{st.Dev, st.Ino}] {
				seen[[2]uint64{st.Dev, st.Ino}] = true
				sum += st.Blocks * 512
			}
		}
		left -= len(open)
		if left < 0 {
			break
		}
	}
	p.files = sum
	p.filesDue = now.Add(time.Duration(maxFiles-left) * restPerFile)
	return sum, nil
}

// dirBytes returns the space used below a directory that the instance may be changing.
// It follows no symlinks, and deducts each entry from left.
func dirBytes(parent int, name string, left *int, depth int) (sum int64, _ error) {
	const maxDepth = 100
	fd, err := unix.Openat(parent, name, unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, onlyDenied(name, err)
	}
	dir := os.NewFile(uintptr(fd), name)
	defer dir.Close()
	names, _ := dir.Readdirnames(*left + 1) // a deleted directory is empty
	*left -= len(names)
	if *left < 0 || depth > maxDepth {
		return 0, fmt.Errorf("more than %d files or %d levels", maxFiles, maxDepth)
	}
	for _, name := range names {
		var st unix.Stat_t
		var below int64
		err := onlyDenied(name, unix.Fstatat(fd, name, &st, unix.AT_SYMLINK_NOFOLLOW))
		if st.Mode&unix.S_IFMT == unix.S_IFDIR {
			below, err = dirBytes(fd, name, left, depth+1)
		}
		if err != nil {
			return 0, err
		}
		sum += st.Blocks*512 + below
	}
	return sum, nil
}

// onlyDenied ignores errors other than EACCES, such as those of a file that has just been
// deleted.
func onlyDenied(name string, err error) error {
	if errors.Is(err, unix.EACCES) {
		return fmt.Errorf("%q: %w", name, err)
	}
	return nil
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
		peak = max(peak, procBytes(pid, "status", "VmHWM:"))
	}
	return peak
}

// Usage returns the instance's usage so far. With a cgroup it takes some tens of microseconds,
// and without one as long as Memory.
func (p *Process) Usage() Usage {
	c := p.jail.cgroup
	if c == nil {
		_, _ = p.Memory() // records the peak
		return Usage{Peak: p.Peak(), CPU: p.CPUTime()}
	}
	peak := c.peak()
	if peak == 0 { // before Linux 5.19, version 2 reports no peak
		peak, _ = c.charged()
	}
	cpu := p.CPUTime()
	p.mu.Lock()
	defer p.mu.Unlock()
	if peak > p.peakCharged {
		p.peakCharged = peak
		p.peakUsed = max(p.peakUsed, peak-c.cache())
	}
	return Usage{Peak: p.peakUsed, CPU: cpu}
}

// RecentMemory is like Memory, but always cheap. Without a cgroup it returns the latest poll, if there is one.
func (p *Process) RecentMemory() int64 {
	if used := p.polled.Load(); used > 0 {
		return used
	}
	used, _ := p.Memory() // 0 if it has just exited
	return used
}

// Waiting reports whether no thread of the instance is running, or waiting for a CPU or a disk.
// Unlike its CPU time, that does not depend on how busy the machine is.
func (p *Process) Waiting() bool {
	return !slices.ContainsFunc(p.threads(), func(tid string) bool {
		state := threadState(tid)
		return state == 'R' || state == 'D'
	})
}

// Runnable returns how many of the instance's threads are running or waiting for a CPU. Each takes
// some microseconds to read, so of many threads it reads a random part.
func (p *Process) Runnable() (n int) {
	threads := p.threads()
	rand.Shuffle(len(threads), func(i, j int) { threads[i], threads[j] = threads[j], threads[i] })
	read := min(len(threads), 32+2*runtime.NumCPU())
	for _, tid := range threads[:read] {
		if threadState(tid) == 'R' {
			n++
		}
	}
	return n * len(threads) / max(read, 1)
}

// Waited returns how long the instance's threads have waited for a CPU, together and at most, or 0 if the kernel does not
// count that. It reads up to 256 threads, at some microseconds each. The results fall when a thread exits.
func (p *Process) Waited() (total, longest time.Duration) {
	var text [64]byte
	threads := p.threads()
	for _, tid := range threads[:min(len(threads), 256)] {
		if fields := bytes.Fields(readThread(tid, "schedstat", text[:])); len(fields) > 1 {
			waited, _ := strconv.ParseInt(string(fields[1]), 10, 64)
			total += time.Duration(waited)
			longest = max(longest, time.Duration(waited))
		}
	}
	return total, longest
}

// Threaded reports whether a process of the instance whose name begins with program has several threads.
func (p *Process) Threaded(program string) bool {
	return slices.ContainsFunc(p.living(), func(pid int) bool {
		var name [16]byte
		if !bytes.HasPrefix(readThread(strconv.Itoa(pid), "comm", name[:]), []byte(program)) {
			return false
		}
		tasks, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid)) // it may have exited
		return len(tasks) > 1
	})
}

// FileMemory returns the bytes of the instance's memory that are files, such as those in /tmp, or 0 if that is unknown.
func (p *Process) FileMemory() int64 {
	c := p.jail.cgroup
	if c == nil {
		return 0
	}
	dir, key := c.dirs[""], "shmem"
	if c.version == 1 {
		dir, key = c.dirs["memory"], "total_shmem"
	}
	n, _ := readKey(filepath.Join(dir, "memory.stat"), key)
	return n
}

// threads returns the ids of the instance's threads.
func (p *Process) threads() (tids []string) {
	if c := p.jail.cgroup; c != nil {
		path := filepath.Join(c.dirs[""], "cgroup.threads")
		if c.version == 1 {
			path = filepath.Join(c.dirs["memory"], "tasks")
		}
		text, _ := os.ReadFile(path) // it may have exited
		return strings.Fields(string(text))
	}
	for _, pid := range p.living() {
		tasks, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
		for _, task := range tasks {
			tids = append(tids, task.Name())
		}
	}
	return tids
}

// threadState returns a thread's state as in proc_pid_stat(5), or 0 if it has exited.
func threadState(tid string) byte {
	var text [64]byte // the state follows the name, which has up to 15 bytes and is in parentheses
	readThread(tid, "stat", text[:len(text)-2])
	return text[bytes.LastIndexByte(text[:], ')')+2]
}

// readThread reads the start of a thread's file in /proc. The result is empty if the thread has exited.
func readThread(tid, file string, buffer []byte) []byte {
	fd, err := unix.Open("/proc/"+tid+"/task/"+tid+"/"+file, unix.O_CLOEXEC, 0)
	if err != nil {
		return nil
	}
	defer unix.Close(fd)
	n, _ := unix.Read(fd, buffer)
	return buffer[:max(n, 0)]
}

// HasChildren reports whether the instance has a process besides its program, even one that has been orphaned.
func (p *Process) HasChildren() bool {
	return slices.ContainsFunc(p.living(), func(pid int) bool { return pid != p.shim && pid != p.pid })
}

// living is processes for a caller that does not hold the lock.
func (p *Process) living() []int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reaped {
		return nil
	}
	return p.processes()
}

// CPUTime returns the CPU time that the instance has used.
func (p *Process) CPUTime() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reaped {
		return p.state.CPUTime
	}
	t, _ := p.cpuTime()
	return t
}

// cpuTime reads the cgroup's total. It falls back to the CPU clocks of the living processes,
// whose sum falls when one exits.
func (p *Process) cpuTime() (time.Duration, error) {
	if p.jail.cgroup != nil {
		if t, err := p.jail.cgroup.cpu(); err == nil {
			return t, nil
		}
	}
	total, err := cpuClock(p.pid)
	for _, pid := range p.processes() {
		if pid != p.pid {
			used, _ := cpuClock(pid) // 0 if it has just exited
			total += used
		}
	}
	return total, err
}

// cpuClock returns the CPU time of one process.
func cpuClock(pid int) (time.Duration, error) {
	var ts unix.Timespec
	// Build the clock id as clock_getcpuclockid(3) does.
	const schedClock = 2
	if err := unix.ClockGettime(int32(^pid<<3|schedClock), &ts); err != nil {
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

// procBytes reads a field such as "Pss:   12 kB". A process that has just exited counts as zero.
func procBytes(pid int, file, name string) int64 {
	value, _ := procField(pid, file, name)
	n, _ := strconv.ParseInt(strings.TrimSuffix(value, " kB"), 10, 64)
	return n * 1024
}
