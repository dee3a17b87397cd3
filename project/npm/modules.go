package npm

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/project"
)

// This file reads what a tool has installed in the way that Node.js does, so it knows no lock file.

const (
	// Modules is the folder of installed packages.
	Modules = "node_modules"
	// workspaceDir, within node_modules, holds the parts of a workspace that lie outside the package.
	workspaceDir = ".workspace"
)

// StateFiles returns the files that the tools write into node_modules about an installation.
func StateFiles() []string {
	return []string{".package-lock.json", ".modules.yaml", ".yarn-state.yml", ".yarn-integrity"}
}

// IsInstalled reports whether a path leads through node_modules.
func IsInstalled(path string) bool {
	return slices.Contains(strings.Split(filepath.ToSlash(path), "/"), Modules)
}

// closure returns the real directories of the packages that the one in dir can load by name, each
// after its own dependencies, and then dir. With dev, that includes its development dependencies.
func closure(dir string, dev bool) (all []string) {
	seen := map[string]bool{}
	var visit func(dir string, dev bool)
	visit = func(dir string, dev bool) {
		seen[dir] = true
		file, _ := ReadPackage(dir) // it keeps the fields that it could read
		for _, name := range file.names(dev) {
			if found := FindPackage(dir, name); found != "" && !seen[found] {
				visit(found, dev && !IsInstalled(found))
			}
		}
		all = append(all, dir)
	}
	visit(dir, dev)
	return all
}

// FindPackage returns the real directory of the package that the one in dir loads by a name, or "".
func FindPackage(dir, name string) string {
	for at := dir; filepath.IsLocal(name) && name != "covey" && at != filepath.Dir(at); at = filepath.Dir(at) {
		if found, err := filepath.EvalSymlinks(filepath.Join(at, Modules, name)); err == nil {
			return found
		}
	}
	return ""
}

// slots returns the names in a node_modules directory, as NAME, @SCOPE/NAME or .bin/NAME.
func slots(modules string) (names []string) {
	for _, pattern := range []string{"[^.@]*", "@*/*", ".bin/*"} {
		found, _ := fs.Glob(os.DirFS(modules), pattern) // the pattern is valid
		names = append(names, found...)
	}
	return names
}

// extract turns out into a node_modules that has all that the package in dir needs at run time, and
// nothing outside it. It consumes work, in which dir and its dependencies lie. A member can also load
// the dependencies of its workspace's root. With dev, it also needs development dependencies.
func extract(work, root, dir, out string, dev bool) error {
	shared := closure(root, dev)
	needed := slices.Compact(slices.Sorted(slices.Values(append(closure(dir, dev), shared[:len(shared)-1]...))))
	needed = slices.DeleteFunc(needed, func(path string) bool { return path == dir || !project.IsWithin(work, path) })
	if err := prune(work, needed); err != nil {
		return err
	}
	own := filepath.Join(dir, Modules)
	if !slices.ContainsFunc(needed, func(path string) bool { return !project.IsWithin(own, path) }) {
		if err := os.MkdirAll(own, 0o755); err != nil {
			return err
		}
		return os.Rename(own, out)
	}
	// Each package keeps its place relative to the others, and so finds the same dependencies.
	inside := func(path string) string { return filepath.Join(workspaceDir, strings.TrimPrefix(path, work)) }
	var errs []error
	for at := dir; project.IsWithin(work, at); at = filepath.Dir(at) { // the nearest one gets the name
		for _, name := range slots(filepath.Join(at, Modules)) {
			link := filepath.Join(out, name)
			target, _ := filepath.Rel(filepath.Dir(name), inside(filepath.Join(at, Modules, name))) // both are relative
			err := os.MkdirAll(filepath.Dir(link), 0o755)
			if err == nil {
				err = os.Symlink(target, link)
			}
			if !errors.Is(err, fs.ErrExist) {
				errs = append(errs, err)
			}
		}
	}
	moved := slices.DeleteFunc(slices.Clone(needed), func(path string) bool { return IsInstalled(strings.TrimPrefix(path, work)) })
	for _, path := range append(slices.Clone(moved), dir) {
		if path != dir {
			errs = append(errs, dropIgnored(path))
		}
		for at := path; project.IsWithin(work, at); at = filepath.Dir(at) {
			moved = append(moved, filepath.Join(at, Modules))
		}
	}
	slices.Sort(moved)
	for _, path := range moved {
		if to := filepath.Join(out, inside(path)); project.Exists(path) { // or it has moved with its parent
			err := os.MkdirAll(filepath.Dir(to), 0o755)
			if err == nil {
				err = os.Rename(path, to)
			}
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// LocalName returns the path of a file of an installation within its workspace, if it belongs to a local package.
func LocalName(installed string) (string, bool) {
	return strings.CutPrefix(installed, workspaceDir+"/")
}

// dropIgnored deletes the files that a local package would not deploy itself, such as an .npmrc with a token.
func dropIgnored(dir string) error {
	files, err := archive.List(os.DirFS(dir), archive.Options{Exclude: []string{Modules}, Anywhere: true})
	if err != nil {
		return err
	}
	keep := map[string]bool{"package.json": true}
	for _, f := range files {
		keep[f.Name] = true
	}
	return fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil, keep[name], d.IsDir() && d.Name() != Modules:
			return err
		case d.IsDir():
			return fs.SkipDir
		}
		return os.Remove(filepath.Join(dir, name))
	})
}

// prune deletes the installed packages that are not needed, and the links to them.
func prune(work string, needed []string) error {
	keep := map[string]bool{}
	for _, dir := range needed {
		keep[dir] = true
	}
	var commands []string
	err := filepath.WalkDir(work, func(modules string, d fs.DirEntry, err error) error {
		// A package may also ship a node_modules in one of its own folders.
		isModules := err == nil && d.IsDir() && d.Name() == Modules
		if !isModules || isShipped(modules, work, keep) {
			return err
		}
		for _, name := range slots(modules) {
			path := filepath.Join(modules, name)
			if real, _ := filepath.EvalSymlinks(path); strings.HasPrefix(name, ".bin/") { // a dangling link has no real path
				commands = append(commands, path)
			} else if !keep[real] {
				if err := filetree.Remove(path); err != nil {
					return err
				}
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, path := range commands {
		if !project.Exists(path) {
			if err := os.Remove(path); err != nil {
				return err
			}
		}
	}
	return nil
}

// isShipped reports whether a node_modules lies deeper in an installed package than at its top.
func isShipped(modules, work string, packages map[string]bool) bool {
	for at := filepath.Dir(modules); project.IsWithin(work, at); at = filepath.Dir(at) {
		if packages[at] {
			return at != filepath.Dir(modules) && IsInstalled(strings.TrimPrefix(at, work))
		}
	}
	return false
}
