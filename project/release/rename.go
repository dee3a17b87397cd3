package release

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/project"
	"github.com/covey-dev/covey/project/manifest"
	"github.com/covey-dev/covey/project/tool"
)

// place is where a function's files are.
type place struct {
	host, dir string
	// repository is the first part of [Project], and top is its folder. They may be empty.
	repository, top string
	// marker is the file that shows that a folder still has a function, or "".
	marker string
	// named means that the folder does not decide the function's name.
	named bool
}

// FormerNames returns the functions that the single function of a plan may have been before a rename. Their triggers
// would run beside its own, so the user must say whether it replaces one. Call it after Compare.
func (r *Release) FormerNames(ctx context.Context) []wire.Predecessor {
	if len(r.Plan.Predecessors) == 0 {
		return nil
	}
	here := r.place()
	here.repository, _, _ = strings.Cut(Project(ctx, here.dir), ":")
	here.top = tool.Git(ctx, here.dir, "rev-parse", "--show-toplevel")
	return slices.DeleteFunc(slices.Clone(r.Plan.Predecessors), func(old wire.Predecessor) bool { return !here.mayHaveBeen(old) })
}

// place returns the place of the release's files, without what only Git knows.
func (c *Config) place() place {
	host, _ := os.Hostname() // without one, all machines count as the same
	here := place{host: host, dir: project.RealPath(c.folder()), named: c.Named || c.PlatformNamed || c.File.Dir == ""}
	if c.File.Dir != "" {
		here.marker = manifest.FileName
	}
	return here
}

// String returns [wire.AppSpec.Folder].
func (p place) String() string { return strings.ToValidUTF8(p.host+":"+p.dir, "?") }

// mayHaveBeen reports whether the function here may be old under a new name. Several functions may well share a schedule
// or a topic, so that alone counts only if nothing shows that old still has a folder of its own.
func (p place) mayHaveBeen(old wire.Predecessor) bool {
	repository, inRepository, _ := strings.Cut(old.Project, ":")
	host, dir, _ := strings.Cut(old.Folder, ":")
	inGit := repository != "" && p.repository != ""
	switch {
	case inGit && repository != p.repository:
		return false
	case inGit && inRepository != "": // it may have been deployed from another clone
		dir = filepath.Join(p.top, inRepository)
	case host != p.host:
		dir = ""
	}
	if dir != "" && project.RealPath(dir) == p.dir {
		return old.SameEvents || !p.named
	}
	livesOn := dir != "" && project.Exists(filepath.Join(dir, p.marker))
	return old.SameEvents && (old.Identical || !livesOn)
}
