// Package boltfile opens bbolt files that live for years and see bursts: without a list of
// free pages that each commit writes, and without the room that a burst left behind, which
// such a file never gives back by itself.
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

// compactFree is the part of a file that must be free for it to be worth a rewrite.
const compactFree = 0.5

// Options returns the options of every opening. The list of free pages is kept in memory
// only: writing it cost more than the entries themselves after a burst. Opening then scans
// the file, unless Close ended it.
func Options() *bbolt.Options {
	return &bbolt.Options{
		NoFreelistSync: true,
		FreelistType:   bbolt.FreelistMapType,
		// Another process holds the lock: say so instead of waiting.
		Timeout: 2 * time.Second,
	}
}

// Full reports that a write failed for lack of space.
func Full(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// Open opens a file, or makes it, and rewrites it first if it is larger than above and
// mostly empty. The new one replaces the old one only when it is whole and synced. No room
// for it is no error: the old one serves. opts is called for each opening.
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

// Compact does to a closed file what Open does, for those who open it themselves. A file
// that is absent or not larger than above is not touched.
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

// Close closes a file and leaves its list of free pages in it, so that the next opening
// need not scan it. That costs too much only if it is done with each commit.
func Close(db *bbolt.DB) error {
	db.NoFreelistSync = false
	// Without room for the list the next opening scans.
	_ = db.Update(func(*bbolt.Tx) error { return nil })
	return db.Close()
}

// rewrite copies what is alive into a new, synced file.
func rewrite(tmp string, opts *bbolt.Options, src *bbolt.DB) error {
	if err := os.Remove(tmp); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	dst, err := bbolt.Open(tmp, 0o600, opts)
	if err != nil {
		return err
	}
	dst.NoSync = true // until the end: half a copy is thrown away
	// One transaction per 4 MiB.
	if err := bbolt.Compact(dst, src, 4<<20); err != nil {
		return errors.Join(err, dst.Close())
	}
	return errors.Join(dst.Sync(), dst.Close())
}
