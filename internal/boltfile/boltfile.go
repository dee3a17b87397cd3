// Package boltfile opens long-lived bbolt files with bursty workloads. It avoids
// writing the freelist on every commit, and compacts mostly empty files, which bbolt
// never shrinks. It also verifies files, because bbolt does not check what it reads.
package boltfile

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"go.etcd.io/bbolt"

	"github.com/covey-dev/covey/internal/fsync"
)

// compactFree is the fraction of a file that must be free to justify compaction.
const compactFree = 0.5

// Options returns the standard bbolt options. The freelist is kept only in memory,
// because after a burst writing it cost more than the data. A stored freelist would also
// have no checksum. Opening rebuilds it by scanning the file, unless Prepare has.
func Options() *bbolt.Options {
	return &bbolt.Options{
		NoFreelistSync: true,
		FreelistType:   bbolt.FreelistMapType,
		// Fail instead of blocking if another process holds the lock.
		Timeout: 2 * time.Second,
	}
}

// Full reports whether err means that the disk is full.
func Full(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// Open opens or creates a file, compacting it first if it is larger than above and
// mostly empty. Compaction is atomic, and is skipped if the disk is too full. opts is
// called each time a file is opened.
func Open(path string, opts func() *bbolt.Options, above int64) (*bbolt.DB, error) {
	db, err := bbolt.Open(path, 0o600, opts())
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	info, err := os.Stat(path)
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	free := float64(db.Stats().FreePageN) * float64(db.Info().PageSize)
	if info.Size() < above || free < compactFree*float64(info.Size()) {
		return db, nil
	}
	tmp := path + ".compact"
	if err := rewrite(tmp, opts(), db); err != nil {
		_ = os.Remove(tmp)
		if Full(err) {
			return db, nil
		}
		return nil, errors.Join(fmt.Errorf("compact %s: %w", path, err), db.Close())
	}
	if err := db.Close(); err != nil {
		return nil, fmt.Errorf("compact %s: %w", path, err)
	}
	if err := fsync.Rename(tmp, path); err != nil {
		return nil, err
	}
	if db, err = bbolt.Open(path, 0o600, opts()); err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	return db, nil
}

// Compact compacts a closed file like Open does, for callers that open it themselves.
// It ignores a missing or small file.
func Compact(path string, above int64) error {
	info, err := os.Stat(path)
	if errors.Is(err, os.ErrNotExist) || err == nil && info.Size() < above {
		return nil
	}
	if err != nil {
		return fmt.Errorf("compact: %w", err)
	}
	db, err := Open(path, Options, above)
	if err != nil {
		return err
	}
	return db.Close()
}

// rewrite copies the live data into a new, synced file.
func rewrite(tmp string, opts *bbolt.Options, src *bbolt.DB) error {
	if err := os.Remove(tmp); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	dst, err := bbolt.Open(tmp, 0o600, opts)
	if err != nil {
		return err
	}
	dst.NoSync = true // sync once at the end; a partial copy is discarded
	// One transaction per 4 MiB.
	if err := bbolt.Compact(dst, src, 4<<20); err != nil {
		return errors.Join(err, dst.Close())
	}
	return errors.Join(dst.Sync(), dst.Close())
}
