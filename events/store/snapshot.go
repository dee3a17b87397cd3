package store

import (
	"errors"
	"fmt"
	"io"
	"os"

	"go.etcd.io/bbolt"

	"github.com/covey-dev/covey/internal/fsync"
)

// Snapshot is a point-in-time view of the whole state.
type Snapshot struct {
	// Index is the last log entry that the snapshot includes.
	Index uint64

	tx   *bbolt.Tx
	file *file
}

// Snapshot opens a snapshot. Later calls to Apply and Replace do not affect it.
func (st *Store) Snapshot() (*Snapshot, error) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if errors.Is(st.halted, errClosed) {
		return nil, errClosed
	}
	err := st.sync()
	var tx *bbolt.Tx
	if err == nil {
		tx, err = st.file.Begin(false)
	}
	if err != nil {
		return nil, fmt.Errorf("snapshot event store: %w", err)
	}
	st.file.acquire()
	c, v := &Snapshot{tx: tx, file: st.file}, newView(tx)
	if v.err == nil {
		c.Index = v.state().GetApplied()
	}
	if v.err != nil {
		return nil, errors.Join(fmt.Errorf("snapshot event store: %w", v.err), c.Close())
	}
	return c, nil
}

// Size returns the number of bytes that WriteTo writes.
func (c *Snapshot) Size() int64 { return c.tx.Size() }

// WriteTo writes the state in the format that Replace reads.
func (c *Snapshot) WriteTo(w io.Writer) (int64, error) { return c.tx.WriteTo(w) }

// Close releases the snapshot. It must be called exactly once.
func (c *Snapshot) Close() error { return errors.Join(c.tx.Rollback(), c.file.release()) }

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
	st.applied.Store(applied)
	if err := errors.Join(st.redo(), old.retire()); err != nil {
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
	return errors.Join(err, db.retire())
}
