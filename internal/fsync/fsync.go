// Package fsync replaces files atomically and makes directory changes survive a crash.
package fsync

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
)

// SyncDir flushes a directory's entries to disk, so that creations, renames and
// removals survive a crash. File contents must be synced separately.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err == nil {
		err = errors.Join(d.Sync(), d.Close())
	}
	if err != nil {
		return fmt.Errorf("sync directory %s: %w", dir, err)
	}
	return nil
}

// Rename moves a synced file over another and returns when the change is on disk.
func Rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(to))
}

// Replace creates or replaces path, with mode 0600, with what write produces. After an error
// or a crash, path has either its old content or all of the new. It refuses a device, a pipe or a socket.
func Replace(path string, write func(io.Writer) error) error {
	return ReplaceWithMode(path, 0o600, write)
}

// ReplaceWithMode is Replace with another mode, to which the umask applies.
func ReplaceWithMode(path string, mode os.FileMode, write func(io.Writer) error) error {
	if isSpecial(path) {
		return fmt.Errorf("write %s: it is not a regular file", path)
	}
	partial := filepath.Join(filepath.Dir(path), ".covey-"+rand.Text())
	f, err := os.OpenFile(partial, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	if err = write(f); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = Rename(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name()) // best effort; the first error matters more
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

// isSpecial reports whether a rename would destroy something other than a file, such as /dev/null.
// /dev/stdout is a link into /proc, and leads to a regular file if the output is redirected.
func isSpecial(path string) bool {
	if target, err := os.Readlink(path); err == nil && strings.HasPrefix(target, "/proc/") {
		return true
	}
	info, err := os.Stat(path)
	return err == nil && !info.Mode().IsRegular()
}

// WriteFile is Replace for content that is already in memory.
func WriteFile(path string, data []byte) error {
	return Replace(path, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}

// EveryBytes is how much of a large file to write between syncs. One large sync would stall every
// log on the same disk.
const EveryBytes = 4 << 20

// Copy appends r to f, and syncs it after each EveryBytes and at the end.
func Copy(f *os.File, r io.Reader) error {
	for {
		_, err := io.CopyN(f, r, EveryBytes)
		if err == io.EOF { // a wrapped one is a failure of the reader
			return f.Sync()
		}
		if err != nil {
			return err
		}
		if err := f.Sync(); err != nil {
			return err
		}
	}
}

// WriteLarge creates a file that must not exist yet, with mode 0600, as by Copy. It deletes the
// file after an error, but a crash may leave a part of it.
func WriteLarge(path string, r io.Reader) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if err := errors.Join(Copy(f, r), f.Close(), SyncDir(filepath.Dir(path))); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}
