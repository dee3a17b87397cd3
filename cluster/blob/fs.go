package blob

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
)

// File is a staging file being written.
type File interface {
	io.Writer
	io.Closer
	// Sync flushes the file to disk.
	Sync() error
	// Chmod sets the permission bits.
	Chmod(mode fs.FileMode) error
	// Name returns the path the file was created under.
	Name() string
}

// FS holds the file system operations that durability depends on. Open returns an
// *os.File because callers need a real descriptor.
type FS interface {
	// MkdirAll creates a directory and its parents.
	MkdirAll(dir string) error
	// Create creates a uniquely named file in dir.
	Create(dir string) (File, error)
	// Open opens a file for reading.
	Open(name string) (*os.File, error)
	// Rename moves a file within the store.
	Rename(from, to string) error
	// Remove deletes a file, if it exists.
	Remove(name string) error
	// SyncDir flushes a directory's entries to disk.
	SyncDir(dir string) error
	// ReadDir lists a directory.
	ReadDir(dir string) ([]fs.DirEntry, error)
	// Free returns the bytes available in dir.
	Free(dir string) (int64, error)
}

// Disk is the real file system.
type Disk struct{}

var _ FS = Disk{}

// MkdirAll creates dir with mode 0700, which keeps blob names private.
func (Disk) MkdirAll(dir string) error { return os.MkdirAll(dir, 0o700) }

// Create creates a randomly named file with mode 0600.
func (Disk) Create(dir string) (File, error) { return os.CreateTemp(dir, "stage-") }

// Open opens name for reading.
func (Disk) Open(name string) (*os.File, error) { return os.Open(name) }

// Rename is os.Rename.
func (Disk) Rename(from, to string) error { return os.Rename(from, to) }

// Remove deletes name if it exists.
func (Disk) Remove(name string) error {
	if err := os.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// SyncDir fsyncs the directory.
func (Disk) SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	if err := d.Sync(); err != nil {
		_ = d.Close()
		return fmt.Errorf("sync directory %s: %w", dir, err)
	}
	return d.Close()
}

// ReadDir is os.ReadDir.
func (Disk) ReadDir(dir string) ([]fs.DirEntry, error) { return os.ReadDir(dir) }

// Free returns the bytes available on dir's file system.
func (Disk) Free(dir string) (int64, error) { return freeBytes(dir) }
