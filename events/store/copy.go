package store

import (
	"errors"
	"fmt"
	"io"
	"os"

	"go.etcd.io/bbolt"

	"github.com/covey-dev/covey/internal/fsync"
)

// Copy is the whole state as it was at one moment.
type Copy struct {
	// Index is the last entry that is in it.
	Index uint64

	tx   *bbolt.Tx
	file *file
}

// Copy begins a copy. It stays what it is, whatever is applied or replaced meanwhile.
func (m *Store) Copy() (*Copy, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if errors.Is(m.halted, errClosed) {
		return nil, errClosed
	}
	err := m.sync()
	var tx *bbolt.Tx
	if err == nil {
		tx, err = m.file.Begin(false)
	}
	if err != nil {
		return nil, fmt.Errorf("copy events' state: %w", err)
	}
	m.file.use()
	c, v := &Copy{tx: tx, file: m.file}, look(tx)
	if v.err == nil {
		c.Index = v.state().GetApplied()
	}
	if v.err != nil {
		return nil, errors.Join(fmt.Errorf("copy events' state: %w", v.err), c.Close())
	}
	return c, nil
}

// Size is how many bytes WriteTo writes.
func (c *Copy) Size() int64 { return c.tx.Size() }

// WriteTo writes the state, as Replace reads it.
func (c *Copy) WriteTo(w io.Writer) (int64, error) { return c.tx.WriteTo(w) }

// Close ends the copy; it must be called once.
func (c *Copy) Close() error { return errors.Join(c.tx.Rollback(), c.file.done()) }

// WriteTo writes the whole state while entries are applied.
func (m *Store) WriteTo(w io.Writer) (int64, error) {
	c, err := m.Copy()
	if err != nil {
		return 0, err
	}
	n, err := c.WriteTo(w)
	return n, errors.Join(err, c.Close())
}

// Replace replaces the whole state by one that was written by WriteTo, all or nothing, and
// ends a halt. The state counts as including every entry up to index.
func (m *Store) Replace(index uint64, r io.Reader) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	tmp := m.path + ".new"
	defer os.Remove(tmp) // there only after a failure
	if err := receive(tmp, r); err != nil {
		return fmt.Errorf("receive events' state: %w", err)
	}
	if err := claimIndex(tmp, index); err != nil {
		return err
	}
	if err := fsync.Rename(tmp, m.path); err != nil {
		return fmt.Errorf("replace events' state: %w", err)
	}
	// From here on the old file is only that of those who read it.
	fresh, applied, err := openFile(m.path)
	if err != nil {
		m.halted = err
		return err
	}
	old := m.file
	m.file, m.late, m.halted = fresh, nil, nil
	m.applied.Store(applied)
	if err := errors.Join(m.redo(), old.leave()); err != nil {
		return fmt.Errorf("close events' state of before: %w", err)
	}
	return nil
}

// syncEvery is how much of a state is received between two syncs. A disk that has to write
// all of it at once keeps the logs on it waiting.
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

// claimIndex opens a received file, which checks it, and sets what counts as applied.
func claimIndex(path string, index uint64) error {
	db, _, err := openFile(path)
	if err != nil {
		return err
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		d := begin(tx)
		d.state.Applied = index
		return d.end()
	})
	return errors.Join(err, db.leave())
}
