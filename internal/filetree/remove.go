// Package filetree removes trees of files, including those that a hostile program has made.
package filetree

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// batch is how many names of one directory are held in memory.
const batch = 1024

var errMoved = errors.New("a directory was moved during the removal")

// Remove deletes path and everything below it. It follows no symbolic links, and a missing path is
// no error. Unlike [os.RemoveAll], it restores the permissions that it needs, and takes two descriptors
// at any depth. It blocks until it is done, or stops at the first error.
func Remove(path string) error {
	err := os.Remove(path)
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if name := filepath.Base(path); name == "." || name == ".." {
		return err
	}
	path = filepath.Clean(path) // a final slash would follow a link
	if info, statErr := os.Lstat(path); statErr != nil || !info.IsDir() {
		return err
	}
	if err := empty(path); ignoreMissing(err) != nil {
		return &fs.PathError{Op: "remove the files in", Path: path, Err: err}
	}
	return ignoreMissing(os.Remove(path))
}

// level is a directory on the way from the top to the one that is open.
type level struct {
	name  string
	info  fs.FileInfo
	names []string // read, and not yet removed
}

// walker has one directory open. It returns to the parent through "..".
type walker struct {
	dir    *os.File
	levels []level
}

// empty removes the entries of a directory.
func empty(path string) error {
	w := new(walker)
	defer func() { _ = w.dir.Close() }() // read only; it may be nil
	err := w.descend(unix.AT_FDCWD, path)
	for err == nil && len(w.levels) > 0 {
		err = w.step()
	}
	return err
}

// step removes or enters the next entry of the open directory, or leaves it if it is empty.
func (w *walker) step() error {
	current := &w.levels[len(w.levels)-1]
	if len(current.names) == 0 {
		// Removals may reorder a directory, so each batch starts from its beginning.
		if _, err := w.dir.Seek(0, io.SeekStart); err != nil {
			return err
		}
		names, err := w.dir.Readdirnames(batch)
		if errors.Is(err, io.EOF) || errors.Is(err, fs.ErrNotExist) {
			return w.ascend()
		}
		current.names = names
		return err
	}
	name := current.names[0]
	current.names = current.names[1:]
	fd := int(w.dir.Fd())
	notFile := ignoreMissing(unix.Unlinkat(fd, name, 0))
	if notFile == nil {
		return nil
	}
	err := unix.Unlinkat(fd, name, unix.AT_REMOVEDIR)
	switch {
	case errors.Is(err, unix.ENOTDIR):
		return notFile
	case errors.Is(err, fs.ErrExist): // it is not empty
		err = w.descend(fd, name)
	}
	return ignoreMissing(err)
}

func (w *walker) descend(parent int, name string) error {
	info, err := w.open(parent, name)
	if errors.Is(err, fs.ErrPermission) && unix.Fchmodat(parent, name, 0o700, 0) == nil {
		info, err = w.open(parent, name)
	}
	if err != nil {
		return err
	}
	if info.Mode()&0o700 != 0o700 {
		_ = w.dir.Chmod(0o700) // if it was needed, the removal fails too
	}
	w.levels = append(w.levels, level{name: name, info: info})
	return nil
}

// ascend leaves an empty directory, and removes it unless it is the top.
func (w *walker) ascend() error {
	name := w.levels[len(w.levels)-1].name
	w.levels = w.levels[:len(w.levels)-1]
	if len(w.levels) == 0 {
		return nil
	}
	info, err := w.open(int(w.dir.Fd()), "..")
	if err != nil {
		return err
	}
	if !os.SameFile(info, w.levels[len(w.levels)-1].info) {
		return errMoved
	}
	return ignoreMissing(unix.Unlinkat(int(w.dir.Fd()), name, unix.AT_REMOVEDIR))
}

// open replaces the open directory.
func (w *walker) open(parent int, name string) (fs.FileInfo, error) {
	fd, err := unix.Openat(parent, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	_ = w.dir.Close() // read only; it may be nil
	w.dir = os.NewFile(uintptr(fd), name)
	return w.dir.Stat()
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
