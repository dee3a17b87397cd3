package budget

import (
	"fmt"
	"io/fs"
	"path"
	"strconv"
	"strings"
)

// fallbackMemory is assumed on systems without /proc.
const fallbackMemory = 4 << 30

// Memory returns the memory that this process may use: the machine's, or the lowest
// limit of its cgroup and that cgroup's ancestors. root is the root file system.
func Memory(root fs.FS) int64 {
	read := func(name ...string) string {
		text, _ := fs.ReadFile(root, path.Join(name...)) // a missing file sets no limit
		return strings.TrimSpace(string(text))
	}
	memory, kib := int64(fallbackMemory), int64(0)
	if _, err := fmt.Sscanf(read("proc/meminfo"), "MemTotal: %d", &kib); err == nil {
		memory = kib << 10
	}
	for line := range strings.Lines(read("proc/self/cgroup")) {
		_, line, _ = strings.Cut(strings.TrimSpace(line), ":")
		controllers, group, _ := strings.Cut(line, ":")
		files := []string{"memory.max", "memory.high"}
		if controllers != "" { // cgroup v1
			files = []string{"memory.limit_in_bytes"}
		}
		// In a container, only the top of the path may be mounted.
		for dir, top := path.Join("/", group), false; !top; dir, top = path.Dir(dir), dir == "/" {
			for _, file := range files {
				if limit, err := strconv.ParseInt(read("sys/fs/cgroup", controllers, dir, file), 10, 64); err == nil {
					memory = min(memory, limit)
				}
			}
		}
	}
	return memory
}
