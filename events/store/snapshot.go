package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"go.etcd.io/bbolt"

	"github.com/covey-dev/covey/internal/boltfile"
	"github.com/covey-dev/covey/internal/fsync"
)

// Snapshot is a point-in-time view of the whole state.
type Snapshot struct {
	// Index is the last log entry that the snapshot includes.
	Index uint64

	size     int64
	tx       *bbolt.Tx
	file     *file
	store    *Store
	verifier *boltfile.Verifier
}

// Snapshot opens a snapshot. Later calls to Apply and Replace do not affect it.
func (st *Store) Snapshot() (*Snapshot, error) { return st.snapshot(true) }

// snapshot opens the state on disk, optionally after syncing the applied entries.
func (st *Store) snapshot(sync bool) (*Snapshot, error) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if errors.Is(st.halted, errClosed) {
		return nil, errClosed
	}
	c := &Snapshot{Index: st.Applied(), store: st}
	err := st.guard(func() (err error) {
		if sync {
			if err := st.sync(); err != nil {
				return err
			}
		}
		if c.verifier, err = boltfile.NewVerifier(st.path, 0); err != nil {
			return err
		}
		if c.tx, err = st.file.Begin(false); err != nil {
			return errors.Join(err, c.verifier.Close())
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("snapshot event store: %w", err)
	}
	c.file, c.size = st.file, st.file.used(c.tx)
	c.file.acquire()
	return c, nil
}

// Size returns the number of bytes that WriteTo writes.
func (s *Snapshot) Size() int64 { return s.size }

// WriteTo writes the state in the format that Replace reads. It verifies the state first,
// so that damage does not spread to other nodes or to backups. It leaves out the free pages.
func (s *Snapshot) WriteTo(w io.Writer) (int64, error) {
	if err := s.verify(context.Background()); err != nil {
		return 0, err
	}
	if err := s.verifier.Copy(w, s.size); err != nil {
		return 0, err
	}
	return s.size, nil
}

func (s *Snapshot) verify(ctx context.Context) error {
	err := verifyPages(ctx, s.store.path, s.verifier.Walk)
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	return s.store.guard(func() error { return err })
}

// Close releases the snapshot. It must be called exactly once.
func (s *Snapshot) Close() error {
	return errors.Join(s.verifier.Close(), s.tx.Rollback(), s.file.release())
}

// WriteTo writes a snapshot to w. Entries can be applied concurrently.
func (st *Store) WriteTo(w io.Writer) (int64, error) {
	c, err := st.Snapshot()
	if err != nil {
		return 0, err
	}
	n, err := c.WriteTo(w)
	return n, errors.Join(err, c.Close())
}

// Replace atomically replaces the state with one written by WriteTo, sets the applied
// index and clears any halt.
func (st *Store) Replace(index uint64, r io.Reader) error {
	st.mu.Lock()
	defer st.mu.Unlock()
	tmp := st.path + ".new"
	defer os.Remove(tmp) // only exists after a failure
	if err := receive(tmp, r); err != nil {
		return fmt.Errorf("receive event store: %w", err)
	}
	if err := setAppliedIndex(tmp, index); err != nil {
		return err
	}
	if err := fsync.Rename(tmp, st.path); err != nil {
		return fmt.Errorf("replace event store: %w", err)
	}
	// From here on, only open snapshots use the old file.
	fresh, applied, err := openFile(st.path)
	if err != nil {
		st.halted = err
		return err
	}
	old := st.file
	st.file, st.unsynced, st.halted = fresh, nil, nil
	clear(st.hashes[:])
	st.applied.Store(applied)
	if err := errors.Join(st.guard(st.redo), old.closeWhenUnused()); err != nil {
		return fmt.Errorf("close previous event store: %w", err)
	}
	return nil
}

// syncEvery is the number of bytes received between syncs. A single large sync would
// stall the Raft logs on the same disk.
const syncEvery = 4 << 20

// receive writes a file and syncs it.
func receive(path string, r io.Reader) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	for err == nil {
		if _, err = io.CopyN(f, r, syncEvery); err == nil {
			err = f.Sync()
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return errors.Join(err, f.Sync(), f.Close())
}

// setAppliedIndex validates a received file by opening it, and sets its applied index.
func setAppliedIndex(path string, index uint64) error {
	db, _, err := openFile(path)
	if err != nil {
		return err
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		d := begin(tx)
		d.state.Applied = index
		return d.flush()
	})
	return errors.Join(err, db.closeWhenUnused())
}
