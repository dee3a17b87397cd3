package pki

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/covey-dev/covey/internal/fsync"
)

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
