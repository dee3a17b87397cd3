package sandbox

import "fmt"

// Level is the strength of isolation that a machine provides. Each level includes the
// lower ones, so levels can be compared with < and >=.
type Level int

// The levels, weakest first. A node advertises its level, and a function can require a
// minimum (Spec.MinLevel).
const (
	// LevelNone provides a process group, resource limits and a clean environment. It
	// protects only against accidents.
	LevelNone Level = iota
	// LevelHidden adds no_new_privs and hides the data directory and other instances'
	// memory, files and environment. It uses a uid per instance, or landlock if the
	// daemon is not root.
	LevelHidden
	// LevelIsolated adds pid, mount, ipc and uts namespaces and the seccomp filter. At
	// this level and above, no instance process outlives the daemon.
	LevelIsolated
	// LevelLimited adds an empty network namespace and cgroup limits on memory and
	// processes.
	LevelLimited
)

// String returns the name that ParseLevel accepts.
func (l Level) String() string {
	switch l {
	case LevelNone:
		return "none"
	case LevelHidden:
		return "hidden"
	case LevelIsolated:
		return "isolated"
	case LevelLimited:
		return "limited"
	}
	return fmt.Sprintf("level(%d)", int(l))
}

// ParseLevel is the inverse of String.
func ParseLevel(name string) (Level, error) {
	for l := LevelNone; l <= LevelLimited; l++ {
		if l.String() == name {
			return l, nil
		}
	}
	return LevelNone, fmt.Errorf("unknown sandbox level %q (none, hidden, isolated, limited)", name)
}
