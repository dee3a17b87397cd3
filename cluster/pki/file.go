package pki

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/covey-dev/covey/internal/fsync"
)

// WriteFile replaces a file of mode 0600 so that a crash leaves either the old
// or the new content, and returns when the new one is on disk.
func WriteFile(path string, data []byte) (err error) {
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*")
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	defer func() {
		if err != nil {
			_ = os.Remove(f.Name())
			err = fmt.Errorf("write %s: %w", path, err)
		}
	}()
	_, werr := f.Write(data)
	// CreateTemp makes files with 0600, whatever the umask.
	if err := errors.Join(werr, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return err
	}
	return fsync.SyncDir(filepath.Dir(path))
}

// wipeFile overwrites a file before it removes it. On file systems that write
// elsewhere the old blocks may survive; the overwrite costs nothing and helps
// on the others. A file that is not there is fine.
func wipeFile(path string) error {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("wipe %s: %w", path, err)
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return fmt.Errorf("wipe %s: %w", path, err)
	}
	_, werr := f.Write(make([]byte, info.Size()))
	if err := errors.Join(werr, f.Sync(), f.Close(), os.Remove(path)); err != nil {
		return fmt.Errorf("wipe %s: %w", path, err)
	}
	return fsync.SyncDir(filepath.Dir(path))
}
