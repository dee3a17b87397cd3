package store

import (
	"context"
	"errors"
	"fmt"
	"io"

	"go.etcd.io/bbolt"

	"github.com/covey-dev/covey/internal/boltfile"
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
	verified bool
}

// Snapshot opens a snapshot. Later calls to Apply and Install do not affect it.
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
	c.size = st.file.used(c.tx)
	c.file = st.file
	c.file.acquire()
	return c, nil
}

// Size returns the number of bytes that WriteTo writes.
func (s *Snapshot) Size() int64 { return s.size }

// WriteTo writes the state in the format that Receive reads, after Verify. It leaves out the free pages.
func (s *Snapshot) WriteTo(w io.Writer) (int64, error) {
	if err := s.Verify(context.Background()); err != nil {
		return 0, err
	}
	if err := s.verifier.Copy(w, s.size); err != nil {
		return 0, err
	}
	return s.size, nil
}

// Verify reads and checks the snapshot, unless it already has. Damage must not spread to other nodes or to backups.
func (s *Snapshot) Verify(ctx context.Context) error {
	if s.verified {
		return nil
	}
	err := s.store.guard(func() error { return verifyPages(ctx, s.store.path, s.verifier, nil) })
	s.verified = err == nil
	return err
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
