package project

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/covey-dev/covey/internal/archive"
)

// Selection decides which files of a project may leave this machine. Every .coveyignore above a file applies, whichever
// folder the user deploys.
type Selection struct {
	// Root is the folder of the manifest. A folder below it belongs to the project even if it is a link.
	Root string
	// EnvFiles have the values of variables, which the cluster seals. No pattern can include them.
	EnvFiles []string
}

// List is [archive.List] for a folder of the project.
func (s Selection) List(dir string, opts archive.Options) ([]archive.File, error) {
	root, below := dir, "."
	if name, ok := Relative(s.Root, dir); ok && s.Root != "" {
		root, below = s.Root, name
	}
	top, above := Outermost(root, archive.IgnoreFile)
	opts.Project, opts.Dir = os.DirFS(top), path.Join(above, below)
	files, err := archive.List(os.DirFS(dir), opts)
	for _, envFile := range s.EnvFiles {
		secret, statErr := os.Stat(envFile)
		if statErr != nil {
			return nil, Inputf("read --env-file: %w", statErr)
		}
		files = slices.DeleteFunc(files, func(f archive.File) bool { return isFile(dir, f, secret) })
	}
	return files, err
}

// isFile reports whether a file in dir is another one, or a link to it.
func isFile(dir string, f archive.File, other fs.FileInfo) bool {
	if f.Link == "" && f.Size != other.Size() {
		return false
	}
	info, err := os.Stat(filepath.Join(dir, f.Name))
	return err == nil && os.SameFile(info, other)
}

// Relative returns the name of a path within dir, with slashes, and reports whether it is there. It resolves links
// only if the path does not lie in dir as they are written.
func Relative(dir, path string) (string, bool) {
	name, err := filepath.Rel(dir, path)
	if err != nil || !filepath.IsLocal(name) {
		name, err = filepath.Rel(RealPath(dir), RealPath(path))
	}
	return filepath.ToSlash(name), err == nil && filepath.IsLocal(name)
}
