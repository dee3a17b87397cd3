//go:build linux && (amd64 || arm64)

package sandbox

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// remove kills all processes in the tree and deletes it.
func (t cgroupTree) remove() {
	for _, dir := range t.dirs {
		removeCgroups(dir)
	}
}

// removeCgroups kills the processes in the cgroups under dir and removes dir unless it
// is still in use. It reports whether it found any process.
func removeCgroups(dir string) (ended bool) {
	children, err := os.ReadDir(dir)
	if err != nil {
		return false
	}
	for _, child := range children {
		if child.IsDir() {
			ended = killCgroup(filepath.Join(dir, child.Name())) || ended
		}
	}
	_ = os.Remove(dir)
	return ended
}

// killCgroup kills the cgroup's processes, waits for them and removes the directory.
// Version 2 has cgroup.kill. In version 1, setting pids.max to zero, where available,
// stops a fork bomb from outrunning the signals.
func killCgroup(dir string) (ended bool) {
	deadline := time.Now().Add(2 * time.Second)
	_ = writeFile(filepath.Join(dir, "cgroup.kill"), "1")
	_ = writeFile(filepath.Join(dir, "pids.max"), "0")
	for wait := 50 * time.Microsecond; ; wait = min(2*wait, 20*time.Millisecond) {
		for _, pid := range cgroupPids(dir) {
			ended = true
			_ = unix.Kill(pid, unix.SIGKILL)
		}
		err := unix.Rmdir(dir)
		if err == nil || errors.Is(err, fs.ErrNotExist) || time.Now().After(deadline) {
			return ended
		}
		// A dead process leaves its cgroup shortly after its parent is notified.
		<-time.After(wait)
	}
}

func cgroupPids(dir string) []int {
	text, err := os.ReadFile(filepath.Join(dir, "cgroup.procs"))
	if err != nil {
		return nil
	}
	var pids []int
	for field := range strings.FieldsSeq(string(text)) {
		// A process outside our pid namespace is listed as 0.
		if pid, err := strconv.Atoi(field); err == nil && pid > 0 {
			pids = append(pids, pid)
		}
	}
	return pids
}

// cgroup is the cgroup of one instance.
type cgroup struct {
	version int
	dirs    map[string]string
	join    []*os.File // v1: each hierarchy's tasks file; v2: the directory
}

// create creates a cgroup with no limits. It returns nil if cgroups are unavailable.
func (t cgroupTree) create(name string) (*cgroup, error) {
	if t.version == 0 {
		return nil, nil
	}
	// A cgroup that could not be removed, or that a killed daemon left, must not block its slot.
	name += "-" + strconv.FormatUint(rand.Uint64(), 36)
	c := &cgroup{version: t.version, dirs: make(map[string]string, len(t.dirs))}
	for controller, parent := range t.dirs {
		dir := filepath.Join(parent, "i-"+name)
		if slices.Contains(slices.Collect(maps.Values(c.dirs)), dir) { // the controllers share a hierarchy
			c.dirs[controller] = dir
			continue
		}
		if err := unix.Mkdir(dir, 0o755); err != nil {
			c.remove()
			return nil, &os.PathError{Op: "mkdir", Path: dir, Err: err}
		}
		c.dirs[controller] = dir
		// Avoid cgroup.procs: moving a whole process waits for an RCU grace period of
		// 10 ms or more. The shim is single-threaded, so it can move itself through
		// tasks.
		path := filepath.Join(dir, "tasks")
		flags := unix.O_WRONLY
		if c.version == 2 {
			path = dir
			flags = unix.O_PATH | unix.O_DIRECTORY
		}
		f, err := os.OpenFile(path, flags|unix.O_CLOEXEC, 0)
		if err != nil {
			c.remove()
			return nil, err
		}
		c.join = append(c.join, f)
	}
	c.divideWeight(1)
	return c, nil
}

// limit sets the memory and pid limits. A memory of 0 means unlimited. c may be nil.
func (c *cgroup) limit(memory int64, pids int) error {
	err := c.limitMemory(memory)
	if c == nil || c.version == 1 {
		return err
	}
	if pidsErr := c.set("", "pids.max", int64(pids)); !errors.Is(pidsErr, fs.ErrNotExist) {
		err = errors.Join(err, pidsErr)
	}
	return err
}

// limitMemory sets only the memory limit.
func (c *cgroup) limitMemory(memory int64) error {
	if c == nil || memory <= 0 {
		return nil
	}
	if c.version == 1 {
		// The limit with swap exists only with swap accounting, and must never be the lower one.
		_ = c.set("memory", "memory.memsw.limit_in_bytes", memory)
		err := c.set("memory", "memory.limit_in_bytes", memory)
		_ = c.set("memory", "memory.memsw.limit_in_bytes", memory)
		return err
	}
	err := c.set("", "memory.max", memory)
	// memory.oom.group stays off. As under version 1, one call's process can then die without the others.
	_ = c.set("", "memory.swap.max", 0)
	return err
}

// set writes a control file of the given controller's hierarchy.
func (c *cgroup) set(controller, file string, value int64) error {
	return writeFile(filepath.Join(c.dirs[controller], file), strconv.FormatInt(value, 10))
}

// closeJoin closes the descriptors used to join the cgroup.
func (c *cgroup) closeJoin() {
	if c == nil {
		return
	}
	for _, f := range c.join {
		_ = f.Close()
	}
	c.join = nil
}

// remove kills any remaining processes and deletes the cgroup.
func (c *cgroup) remove() {
	if c == nil {
		return
	}
	c.closeJoin()
	for _, dir := range c.dirs {
		killCgroup(dir)
	}
}

// memory returns the usage without the file cache, which the kernel can reclaim.
func (c *cgroup) memory() (int64, error) {
	used, err := c.charged()
	if err != nil {
		return 0, err
	}
	return max(0, used-c.cache()), nil
}

// charged returns the usage including the file cache. It is cheaper to read than memory.
func (c *cgroup) charged() (int64, error) {
	if c.version == 1 {
		return readInt(filepath.Join(c.dirs["memory"], "memory.usage_in_bytes"))
	}
	return readInt(filepath.Join(c.dirs[""], "memory.current"))
}

// cache returns the size of the file cache, which excludes files in tmpfs.
func (c *cgroup) cache() int64 {
	dir := c.dirs[""]
	prefix := ""
	if c.version == 1 {
		dir = c.dirs["memory"]
		prefix = "total_"
	}
	n, _ := readKey(filepath.Join(dir, "memory.stat"), prefix+"inactive_file", prefix+"active_file")
	return n
}

// peak returns the peak memory usage, or 0 if the kernel does not report it.
func (c *cgroup) peak() int64 {
	path := filepath.Join(c.dirs[""], "memory.peak")
	if c.version == 1 {
		path = filepath.Join(c.dirs["memory"], "memory.max_usage_in_bytes")
	}
	n, _ := readInt(path)
	return n
}

// cpu returns the cgroup's cumulative CPU time.
func (c *cgroup) cpu() (time.Duration, error) {
	if c.version == 1 {
		if c.dirs["cpuacct"] == "" {
			return 0, errors.ErrUnsupported
		}
		n, err := readInt(filepath.Join(c.dirs["cpuacct"], "cpuacct.usage"))
		return time.Duration(n), err
	}
	n, err := readKey(filepath.Join(c.dirs[""], "cpu.stat"), "usage_usec")
	return time.Duration(n) * time.Microsecond, err
}

// oom reports whether a process in the cgroup was OOM-killed, and whether that was for lack of
// memory in the tree or the machine, before the cgroup reached its own limit.
func (c *cgroup) oom() (killed, belowLimit bool) {
	if c.version == 2 {
		events := filepath.Join(c.dirs[""], "memory.events")
		kills, _ := readKey(events, "oom_kill")
		own, _ := readKey(events, "oom")
		return kills > 0, kills > 0 && own == 0
	}
	if kills, _ := readKey(filepath.Join(c.dirs["memory"], "memory.oom_control"), "oom_kill"); kills == 0 {
		return false, false
	}
	limit, _ := readInt(filepath.Join(c.dirs["memory"], "memory.limit_in_bytes"))
	return true, c.peak() < limit-limit/64
}

// openKills opens the file with the counter of OOM kills.
func (c *cgroup) openKills() (*os.File, error) {
	path := filepath.Join(c.dirs[""], "memory.events")
	if c.version == 1 {
		path = filepath.Join(c.dirs["memory"], "memory.oom_control")
	}
	fd, err := unix.Open(path, unix.O_CLOEXEC, 0) // os.Open would add it to the runtime's poller
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), path), nil
}

// readKills reads the counter in a file of openKills. Kernels before 4.13 have none.
func readKills(f *os.File) (n int) {
	var text [256]byte
	size, _ := unix.Pread(int(f.Fd()), text[:], 0)
	_, digits, _ := bytes.Cut(text[:max(size, 0)], []byte("oom_kill "))
	for ; len(digits) > 0 && digits[0] != '\n'; digits = digits[1:] {
		n = 10*n + int(digits[0]-'0')
	}
	return n
}

// thrashed returns how many bytes of its files the cgroup has read again after its own memory limit had evicted them.
// It returns 0 unless that is more than the limit, because a few such reads are usual.
func (c *cgroup) thrashed() int64 {
	dir, limitFile := c.dirs[""], "memory.max"
	if c.version == 1 {
		dir, limitFile = c.dirs["memory"], "memory.limit_in_bytes"
	}
	limit, err := readInt(filepath.Join(dir, limitFile))
	if err != nil {
		return 0
	}
	charged, _ := c.charged()
	if max(charged, c.peak()) < limit-limit/64 { // the machine has evicted them
		return 0
	}
	pages, _ := readKey(filepath.Join(dir, "memory.stat"), "workingset_refault_file") // since Linux 5.9
	if read := pages * int64(os.Getpagesize()); read > limit {
		return read
	}
	return 0
}

// writeFile writes an existing control file. It omits O_CREATE and O_TRUNC, which
// cgroupfs does not need and which would hide a wrong path.
func writeFile(path, value string) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(value)
	return errors.Join(err, f.Close())
}

func readInt(path string) (int64, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
}

// readKey returns the sum of the given lines of a flat-keyed file.
func readKey(path string, keys ...string) (sum int64, _ error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	found := 0
	for line := range strings.Lines(string(text)) {
		if name, value, _ := strings.Cut(line, " "); slices.Contains(keys, name) {
			n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
			if err != nil {
				return 0, err
			}
			sum = sum + n
			found = found + 1
		}
	}
	if found < len(keys) {
		return 0, fmt.Errorf("%s lacks one of %q", path, keys)
	}
	return sum, nil
}
