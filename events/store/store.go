package store

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/covey-dev/covey/events/eventspb"
)

// errClosed is returned after Close.
var errClosed = errors.New("the event store is closed")

// maxUnsynced is the number of pending bytes that triggers a commit. A larger value
// makes each commit slow, and a smaller one rewrites the same pages more often.
const maxUnsynced = 1 << 20

// Store holds this node's copy of the events group's state. It is safe for concurrent
// use.
//
// Applied entries accumulate in one open bbolt transaction, which also serves reads.
// Until that transaction commits, the Raft log keeps them durable.
type Store struct {
	path    string
	applied atomic.Uint64

	mu       sync.Mutex // guards the fields below, including reads through pending
	halted   error
	file     *file
	pending  *writeTxn
	unsynced []Entry // the entries in pending, for replay after a failed commit
}

// Open opens or creates the store. Only one process can have it open.
func Open(path string) (*Store, error) {
	f, applied, err := openFile(path)
	if err != nil {
		return nil, err
	}
	m := &Store{path: path, file: f, pending: f.beginWrite()}
	m.applied.Store(applied)
	return m, nil
}

// Apply applies entries in order and returns their transactions' results. The changes
// are readable immediately and durable after Sync. Entries that were already applied
// have no results.
//
// On error, nothing changes. After a disk error the same entries can be retried; a
// *HaltError is permanent.
func (m *Store) Apply(entries []Entry) ([][]*eventspb.TxnResult, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.halted != nil {
		return nil, m.halted
	}
	before := m.unsynced
	results, err := m.pending.apply(entries)
	if err == nil {
		m.unsynced = append(m.unsynced, entries...)
		if size := m.pending.size; size > maxUnsynced {
			err = m.sync()
			if err != nil && size < 2*maxUnsynced {
				err = nil // later entries may free space
			}
		}
	}
	if err != nil {
		if halt, ok := errors.AsType[*HaltError](err); ok {
			m.halted = halt
		}
		m.unsynced = before
		return nil, fmt.Errorf("apply to event store: %w", errors.Join(err, m.redo()))
	}
	m.applied.Store(m.pending.state.GetApplied())
	return results, nil
}

// Sync writes all applied entries to disk.
func (m *Store) Sync() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.sync(); err != nil {
		return fmt.Errorf("sync event store: %w", err)
	}
	return nil
}

func (m *Store) sync() error {
	if len(m.unsynced) == 0 {
		return nil
	}
	if err := m.pending.tx.Commit(); err != nil {
		return errors.Join(err, m.redo())
	}
	m.unsynced = nil
	return m.redo()
}

// redo starts a new transaction and replays the unsynced entries into it.
func (m *Store) redo() error {
	m.pending.rollback()
	m.pending = m.file.beginWrite()
	_, err := m.pending.apply(m.unsynced)
	if err != nil && m.halted == nil {
		m.halted = err
	}
	return err
}

// Halt makes all further calls to Apply fail with err. Reads still work.
func (m *Store) Halt(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.halted == nil {
		m.halted = err
	}
}

// Halted returns the error that halted the store, or nil.
func (m *Store) Halted() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.halted
}

// Applied returns the index of the last applied entry.
func (m *Store) Applied() uint64 { return m.applied.Load() }

// Close syncs the store. The file is closed once all snapshots are closed.
func (m *Store) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if errors.Is(m.halted, errClosed) {
		return nil
	}
	err := m.sync()
	m.halted = errors.Join(m.halted, errClosed)
	m.pending.rollback()
	return errors.Join(err, m.file.retire())
}

// read runs f on one consistent state.
func (m *Store) read(f func(v *view)) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if errors.Is(m.halted, errClosed) {
		return errClosed
	}
	v := m.pending.view
	if v.err == nil {
		f(&v)
	}
	if v.err != nil {
		return fmt.Errorf("read event store: %w", v.err)
	}
	return nil
}
