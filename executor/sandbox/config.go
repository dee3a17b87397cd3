package sandbox

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/executor/network"
	"github.com/covey-dev/covey/internal/errdefs"
)

// Config configures a Sandbox. Start from DefaultConfig.
type Config struct {
	// DataDir is the daemon's data directory, which instances must never see. It also
	// identifies the daemon: New cleans up after a previous daemon that used it.
	// Required, absolute.
	DataDir string

	// RunDir holds the instances' private directories. If memory cgroups are available,
	// the default is a new directory in /dev/shm, where writes are charged to the
	// instance. Otherwise it is DataDir/run, or a directory in os.TempDir if that would
	// make socket paths too long or unreachable. On disk, only the size of the file
	// system limits what functions write.
	RunDir string

	// UIDBase and UIDCount define the uids for instances when the daemon is root. The
	// defaults are 620000 and 60000. Each running instance needs its own uid; Start
	// returns ErrNoUID if they run out. If the range overlaps real users, functions can
	// read those users' files.
	UIDBase, UIDCount uint32

	// Links lists symlinks to create in every instance's root, as (target, absolute
	// path) pairs. A link dangles if the instance cannot see its target. Links are
	// ignored without a mount namespace.
	Links [][2]string

	// VisiblePaths are further files and directories of the host that instances see, read-only and at the
	// same place. Images do not. See [CheckVisiblePath].
	VisiblePaths []string

	// Overrides replaces the content of visible host files, by path without symlinks. It
	// applies only to instances that have their own network. They see each file's directory as
	// it was when the sandbox was created.
	Overrides map[string][]byte

	// NormalPriority gives instances the daemon's CPU priority instead of a lower one. Other
	// busy programs then cannot starve them, but busy instances can delay the daemon.
	NormalPriority bool

	// HostNetwork lets instances share the host's network, where no rules apply.
	HostNetwork bool

	// Gateway connects instances to the network. Without it they have only loopback.
	Gateway *network.Gateway

	// Logger receives the detected features and any cleanup errors.
	Logger zerolog.Logger
}

// DefaultConfig returns the defaults. The caller must set DataDir.
func DefaultConfig() Config {
	return Config{UIDBase: 620000, UIDCount: 60000, Logger: zerolog.Nop()}
}

// Validate returns all configuration errors, joined.
func (c Config) Validate() error {
	var errs errdefs.Problems
	errs.Check(filepath.IsAbs(c.DataDir), "DataDir %q is not an absolute path", c.DataDir)
	if c.RunDir != "" && !filepath.IsAbs(c.RunDir) {
		errs = append(errs, fmt.Errorf("RunDir %q is not an absolute path", c.RunDir))
	}
	errs.Check(c.UIDBase >= 1000, "UIDBase %d is below 1000, the range reserved for system users", c.UIDBase)
	if c.UIDCount == 0 || uint64(c.UIDBase)+uint64(c.UIDCount) >= 1<<32-1 {
		errs = append(errs, fmt.Errorf("UIDCount %d does not form a valid range of user ids", c.UIDCount))
	}
	for _, path := range c.VisiblePaths {
		if err := CheckVisiblePath(path, c.DataDir, c.RunDir); err != nil {
			errs = append(errs, fmt.Errorf("VisiblePaths: %w", err))
		}
	}
	return errs.Err()
}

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
	// LevelFull adds an empty network namespace and cgroup limits on memory and
	// processes.
	LevelFull
)

// LevelNames returns the names of the levels, weakest first.
func LevelNames() []string { return []string{"none", "hidden", "isolated", "full"} }

// String returns the name that ParseLevel accepts.
func (l Level) String() string {
	if l < LevelNone || l > LevelFull {
		return fmt.Sprintf("level(%d)", int(l))
	}
	return LevelNames()[l]
}

// ParseLevel is the inverse of String.
func ParseLevel(name string) (Level, error) {
	if i := slices.Index(LevelNames(), name); i >= 0 {
		return Level(i), nil
	}
	return LevelNone, fmt.Errorf("unknown sandbox level %q (%s)", name, strings.Join(LevelNames(), ", "))
}

// Description holds what New has detected. It never changes.
type Description struct {
	Level Level
	// Warnings explain missing features and their consequences to an operator.
	Warnings []string
	// Lacks sums up the Warnings in a few words.
	Lacks string
	// Remedy is the next step towards the full sandbox. It is empty without Warnings.
	Remedy string
}
