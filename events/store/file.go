package store

import (
	"errors"
	"fmt"
	"sync"

	"go.etcd.io/bbolt"

	"github.com/covey-dev/covey/events/store/storepb"
	"github.com/covey-dev/covey/internal/boltfile"
)

const (
	// fileFormat is what a reader of the file must understand.
	fileFormat = 1
	// compactAbove is from which size on a mostly empty file is rewritten when it is opened.
	compactAbove = 256 << 20
)

// file is an open file. It is closed when nobody uses it any more and it was left: who
// copies a large state to another member must not keep this one from getting a new one.
type file struct {
	*bbolt.DB

	mu    sync.Mutex
	users int
	left  bool
}

// options are those of every opening.
func options() *bbolt.Options {
	opts := boltfile.Options()
	// Messages of 1 KiB fill four fifths of a page of 4 KiB, and each page is work. A file
	// that is there keeps its own.
	opts.PageSize = 16 << 10
	// A file that outgrows its map must wait for all readers, and one that streams the
	// whole state to another member takes long. Only addresses are reserved.
	opts.InitialMmapSize = mapSize
	return opts
}

// openFile opens a file, makes what is missing in it and returns what is applied.
func openFile(path string) (*file, uint64, error) {
	db, err := boltfile.Open(path, options, compactAbove)
	if err != nil {
		return nil, 0, fmt.Errorf("open events' state: %w", err)
	}
	state := &storepb.State{}
	err = db.Update(func(tx *bbolt.Tx) error {
		for _, name := range bucketNames {
			if _, err := tx.CreateBucketIfNotExists([]byte(name)); err != nil {
				return err
			}
		}
		d := begin(tx)
		if d.err != nil {
			return d.err
		}
		if state = d.state; state.GetFormat() > fileFormat {
			return &HaltError{Err: fmt.Errorf("%w: format %d", ErrTooNew, state.GetFormat())}
		}
		state.Format = fileFormat
		return d.end()
	})
	if err != nil {
		return nil, 0, errors.Join(fmt.Errorf("open events' state %s: %w", path, err), db.Close())
	}
	return &file{DB: db}, state.GetApplied(), nil
}

// draft begins a transaction. There is one at a time.
func (f *file) draft() *writeTxn {
	tx, err := f.Begin(true)
	if err != nil {
		return &writeTxn{view: view{err: err}}
	}
	return begin(tx)
}

// use keeps the file open until done. Take it from the machine under its lock.
func (f *file) use() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.users++
}

func (f *file) done() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.users--
	return f.closeLocked()
}

// leave closes the file, now or with its last user.
func (f *file) leave() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.left = true
	return f.closeLocked()
}

func (f *file) closeLocked() error {
	if !f.left || f.users > 0 {
		return nil
	}
	return boltfile.Close(f.DB)
}
