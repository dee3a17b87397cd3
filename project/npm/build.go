package npm

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/project"
	"github.com/covey-dev/covey/project/tool"
)

// Build runs the build script of the package in dir, whose package.json is file. Before that it installs the packages,
// and builds the members of its workspace that it uses. It calls beforeWrite before a tool may change the folder.
// It does nothing if there is no such script, and blocks until the tools have exited.
func Build(ctx context.Context, dir string, file Package, output io.Writer, beforeWrite func()) error {
	if !file.Exists() {
		return nil
	}
	p, err := Find(dir)
	if file.Scripts["build"] == "" {
		if err != nil || !p.workspace {
			return nil // the installation reports the error, if there is one
		} else if top, _ := ReadPackage(p.root); top.Scripts["build"] == "" && !p.isCurrent() {
			return nil
		}
	}
	beforeWrite()
	if err == nil {
		err = tool.Need(p.tool, "the build script")
	}
	if err == nil {
		err = p.InstallForBuild(ctx, file, output)
	}
	if err != nil {
		return err
	}
	for _, at := range closure(dir, true) {
		member := !IsInstalled(at) && project.IsWithin(p.root, at) && project.IsMember(p.root, at, p.members)
		file, _ := ReadPackage(at) // the tool has read it
		if file.Scripts["build"] == "" || at != dir && !member {
			continue
		}
		project.Sayf(output, "running `%s run build` in %s", p.tool, filepath.Base(at))
		if err := tool.Run(ctx, at, output, p.tool, "run", "build"); err != nil {
			return err
		}
	}
	return nil
}

// InstallForBuild installs all packages in the project's own folder, including those for development, unless they
// are there. file is the package's package.json.
func (p *Project) InstallForBuild(ctx context.Context, file Package, output io.Writer) error {
	if p.isCurrent() || len(file.names(true)) == 0 {
		return nil
	}
	notes, err := p.installHere(ctx, wire.Platform{OS: runtime.GOOS, Arch: runtime.GOARCH}, true, output)
	if err == nil {
		project.Sayf(output, "%sinstalled the packages for the build", notes)
	}
	return err
}

// isCurrent reports whether the tool has installed in the project's own folder since its lock file changed.
func (p *Project) isCurrent() bool {
	lock, err := os.Stat(filepath.Join(p.root, p.lock))
	if p.lock == "" || err != nil {
		return project.Exists(filepath.Join(p.dir, Modules)) || project.Exists(filepath.Join(p.root, Modules))
	}
	return slices.ContainsFunc(StateFiles(), func(name string) bool {
		info, err := os.Stat(filepath.Join(p.root, Modules, name))
		return err == nil && !info.ModTime().Before(lock.ModTime())
	})
}
