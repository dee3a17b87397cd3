package store

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"os"
	"sync"

	"go.etcd.io/bbolt"

	"github.com/covey-dev/covey/events/store/storepb"
	"github.com/covey-dev/covey/internal/boltfile"
)

const (
	// fileFormat is the version of the file layout.
	fileFormat = 1
	// pageSize is that of a new file. Smaller pages save no space, and cost queues a fifth of their rate.
	pageSize = 16 << 10
	// compactAbove is the size above which a mostly empty file is compacted on open.
	compactAbove = 256 << 20
)

// file is a reference-counted database. It closes once closeWhenUnused was called and it has no
// users, so sending a large snapshot does not block installing a new one.
type file struct {
	*bbolt.DB
	pageSize int

	mu      sync.Mutex
	users   int
	closing bool
}

// options returns the store's bbolt options.
func options() *bbolt.Options {
	opts := boltfile.Options()
	opts.PageSize = pageSize
	// Growing the memory map waits for all readers, including slow snapshot transfers.
	// A large map only reserves address space.
	opts.InitialMmapSize = mapSize
	return opts
}

// openFile verifies, opens and initializes a file, and returns its applied index.
func openFile(path string) (*file, uint64, error) {
	// An empty or missing file is a state at index 0. The Raft group knows if that is wrong.
	if info, err := os.Stat(path); err == nil && info.Size() > 0 {
		verify := func(v *boltfile.Verifier) error { return verifyPages(context.Background(), path, v, nil) }
		if err := boltfile.Prepare(path, verify); err != nil {
			return nil, 0, err
		}
	}
	db, err := boltfile.Open(path, options, compactAbove)
	if err != nil {
		return nil, 0, fmt.Errorf("open event store: %w", err)
	}
	state := &storepb.State{}
	err = db.Update(func(tx *bbolt.Tx) error {
		for _, name := range bucketNames {
			if _, err := tx.CreateBucketIfNotExists([]byte(name)); err != nil {
				return err
			}
		}
		d := begin(tx, path)
		if d.err != nil {
			return d.err
		}
		state = d.state
		if state.GetFormat() > fileFormat {
			return &HaltError{Err: fmt.Errorf("%w: format %d", ErrTooNew, state.GetFormat())}
		}
		state.Format = fileFormat
		return d.flush()
	})
	if err != nil {
		return nil, 0, errors.Join(fmt.Errorf("open event store %s: %w", path, err), db.Close())
	}
	return &file{DB: db, pageSize: db.Info().PageSize}, state.GetApplied(), nil
}

// beginWrite starts a write transaction. Only one can be open at a time.
func (f *file) beginWrite(path string) *writeTxn {
	tx, err := f.Begin(true)
	if err != nil {
		return &writeTxn{view: view{err: err}}
	}
	return begin(tx, path)
}

// used returns the bytes in pages that are not free. tx must have begun after the last commit.
func (f *file) used(tx *bbolt.Tx) int64 {
	stats := f.Stats()
	return tx.Size() - int64(stats.FreePageN+stats.PendingPageN)*int64(f.pageSize)
}

// acquire keeps the file open until release is called. The caller must hold Store.mu.
func (f *file) acquire() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.users++
}

// hasUsers reports whether a snapshot is open.
func (f *file) hasUsers() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.users > 0
}

func (f *file) release() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.users--
	return f.closeLocked()
}

// closeWhenUnused closes the file as soon as it has no users.
func (f *file) closeWhenUnused() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closing = true
	return f.closeLocked()
}

func (f *file) closeLocked() error {
	if !f.closing || f.users > 0 {
		return nil
	}
	return f.Close()
}

// mapSize is the initial memory map size: 64 GiB, or 0 on 32-bit platforms.
const mapSize = (64 << 30) * (bits.UintSize / 64)
