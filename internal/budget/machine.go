package budget

import (
	"cmp"
	"fmt"
	"io/fs"
	"iter"
	"path"
	"strconv"
	"strings"
)

// fallbackMemory is assumed on systems without /proc.
const fallbackMemory = 4 << 30

// Memory returns the memory that this process may use: the machine's, or the lowest
// limit of its cgroup and that cgroup's ancestors. root is the root file system.
func Memory(root fs.FS) int64 {
	memory := int64(fallbackMemory)
	kib := int64(0)
	if _, err := fmt.Sscanf(read(root, "proc/meminfo"), "MemTotal: %d", &kib); err == nil {
		memory = kib << 10
	}
	for dir := range cgroups(root) {
		for _, file := range []string{"memory.max", "memory.high", "memory.limit_in_bytes"} {
			if limit, err := strconv.ParseInt(read(root, dir, file), 10, 64); err == nil {
				memory = min(memory, limit)
			}
		}
	}
	return memory
}

// MachineFull reports whether less than a tenth of the machine's memory is available, counting the
// caches that the kernel can drop. root is the root file system.
func MachineFull(root fs.FS) bool {
	var total, free, available int64
	_, err := fmt.Sscanf(read(root, "proc/meminfo"), "MemTotal: %d kB\nMemFree: %d kB\nMemAvailable: %d", &total, &free, &available)
	return err == nil && available < total/10
}

// CPUs returns the CPUs that this process may use: the available ones, or the lowest quota of its
// cgroup and that cgroup's ancestors, rounded up.
func CPUs(root fs.FS, available int) int {
	for dir := range cgroups(root) {
		var quota, period int
		text := cmp.Or(read(root, dir, "cpu.max"), read(root, dir, "cpu.cfs_quota_us")+" "+read(root, dir, "cpu.cfs_period_us"))
		if _, err := fmt.Sscan(text, &quota, &period); err == nil && quota > 0 && period > 0 {
			available = min(available, (quota+period-1)/period)
		}
	}
	return available
}

// cgroups yields the directories of this process's cgroups and of their ancestors. In a container,
// only the top of a path may be mounted.
func cgroups(root fs.FS) iter.Seq[string] {
	return func(yield func(string) bool) {
		for line := range strings.Lines(read(root, "proc/self/cgroup")) {
			_, line, _ = strings.Cut(strings.TrimSpace(line), ":")
			controllers, group, _ := strings.Cut(line, ":")
			for dir, top := path.Join("/", group), false; !top; dir, top = path.Dir(dir), dir == "/" {
				if !yield(path.Join("sys/fs/cgroup", controllers, dir)) {
					return
				}
			}
		}
	}
}

func read(root fs.FS, name ...string) string {
	text, _ := fs.ReadFile(root, path.Join(name...)) // a missing file sets no limit
	return strings.TrimSpace(string(text))
}
