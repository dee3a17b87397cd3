// Package fsync makes changes of directories survive a crash of the machine.
package fsync

import (
	"errors"
	"fmt"
	"os"
)

// SyncDir returns when the names in a directory are on disk, so that a file that was made,
// renamed or removed there still is after a crash. What the files hold is synced by itself.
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
