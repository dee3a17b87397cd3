package sandbox

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/rs/zerolog"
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

	// CgroupParent is the parent of the instances' cgroups, relative to each
	// hierarchy's mount point. The default is the daemon's own cgroup, so that limits
	// on its service also apply to functions.
	CgroupParent string

	// UIDBase and UIDCount define the uids for instances when the daemon is root. The
	// defaults are 620000 and 60000. Each running instance needs its own uid; Start
	// returns ErrNoUID if they run out. If the range overlaps real users, functions can
	// read those users' files.
	UIDBase, UIDCount uint32

	// Links lists symlinks to create in every instance's root, as (target, absolute
	// path) pairs. A link dangles if the instance cannot see its target. Links are
	// ignored without a mount namespace.
	Links [][2]string

	// Logger receives the detected features and any cleanup errors.
	Logger zerolog.Logger
}

// DefaultConfig returns the defaults. The caller must set DataDir.
func DefaultConfig() Config {
	return Config{UIDBase: 620000, UIDCount: 60000, Logger: zerolog.Nop()}
}

// Validate returns all configuration errors, joined.
func (c Config) Validate() error {
	var errs []error
	if !filepath.IsAbs(c.DataDir) {
		errs = append(errs, fmt.Errorf("DataDir %q is not an absolute path", c.DataDir))
	}
	if c.RunDir != "" && !filepath.IsAbs(c.RunDir) {
		errs = append(errs, fmt.Errorf("RunDir %q is not an absolute path", c.RunDir))
	}
	if c.UIDBase < 1000 {
		errs = append(errs, fmt.Errorf("UIDBase %d is below 1000, the range reserved for system users", c.UIDBase))
	}
	if c.UIDCount == 0 || uint64(c.UIDBase)+uint64(c.UIDCount) >= 1<<32-1 {
		errs = append(errs, fmt.Errorf("UIDCount %d does not form a valid range of user ids", c.UIDCount))
	}
	return errors.Join(errs...)
}
