package broker

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/internal/fsync"
	"github.com/covey-dev/covey/internal/integrity"
)

// restoredFile means that the store comes from a backup, and has no Raft group yet.
const restoredFile = "restored"

// Restore writes and verifies the store of a new cluster's first node. r must yield the size bytes
// of a Backup. dir is the group's directory, and must not hold a store. found receives the hex digest of each
// blob that the store references. An error wraps errdefs.ErrDiskFull if the store does not fit.
func Restore(dir string, r io.Reader, size int64, found func(digest string)) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	free, err := raftlog.FreeSpace(dir)
	if err != nil {
		return err
	}
	if err := raftgroup.CheckSpace(size, free); err != nil {
		return fmt.Errorf("%w in %s", err, dir)
	}
	if _, err := raftlog.ReadCopyHeader(r); err != nil {
		return err
	}
	path := filepath.Join(dir, stateFile)
	if err := fsync.WriteLarge(path, r); err != nil {
		return err
	}
	if err := store.FileBlobs(path, 0, found); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return errors.Join(markSkip(dir), MarkRestored(dir))
}

// MarkRestored makes the next start discard the log in dir, and build a new group around the store.
func MarkRestored(dir string) error {
	return errors.Join(fsync.WriteFile(filepath.Join(dir, restoredFile), nil), fsync.SyncDir(filepath.Dir(dir)))
}

func isRestored(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, restoredFile))
	return err == nil
}

// checkRestored fails if a restored store would be missing, and so pass for an empty one.
func checkRestored(dir string) error {
	path := filepath.Join(dir, stateFile)
	if info, err := os.Stat(path); isRestored(dir) && (err != nil || info.Size() == 0) {
		return integrity.Damaged(path, "the restored store is missing")
	}
	return nil
}

// adoptRestored creates the Raft group of a restored store.
func adoptRestored(group raftgroup.Config) error {
	if !isRestored(group.Dir) {
		return nil
	}
	if err := raftgroup.Adopt(group); err != nil {
		return fmt.Errorf("create the group of the restored store: %w", err)
	}
	return errors.Join(os.Remove(filepath.Join(group.Dir, restoredFile)), fsync.SyncDir(group.Dir))
}
