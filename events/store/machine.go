package store

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/covey-dev/covey/events/eventspb"
)

// errClosed is what Apply answers after Close.
var errClosed = errors.New("the events' state is closed")

// unsynced is how much is written to the draft before it goes to disk. More would make that
// one write long, and less costs a write of the same pages again.
const unsynced = 1 << 20

// Store is the state of the events group on this node's disk. Safe for concurrent use.
//
// What is applied goes into one transaction of the file, the draft, which everybody reads,
// and reaches the disk with many others. Until then the log has it.
type Store struct {
	path    string
	applied atomic.Uint64

	mu     sync.Mutex // guards the rest, and is held to read the draft
	halted error
	file   *file
	draft  *writeTxn
	late   []Entry // what is in the draft, to do it again after the disk refused it
}

// Open opens the file, or makes it. One process at a time can have it open.
func Open(path string) (*Store, error) {
	f, applied, err := openFile(path)
	if err != nil {
		return nil, err
	}
	m := &Store{path: path, file: f, draft: f.draft()}
	m.applied.Store(applied)
	return m, nil
}

// Apply applies entries in order and returns the results of each one's transactions. All
// can be read then; see Sync for when they are on disk. Entries that were applied before
// have no results. After an error nothing was changed, and the same entries can be applied
// again: it is the disk's, or a *HaltError after which there is no going on.
func (m *Store) Apply(entries []Entry) ([][]*eventspb.TxnResult, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.halted != nil {
		return nil, m.halted
	}
	before := m.late
	results, err := m.draft.apply(entries)
	if err == nil {
		m.late = append(m.late, entries...)
		if size := m.draft.size; size > unsynced {
			err = m.sync()
			if err != nil && size < 2*unsynced {
				err = nil // what comes next may make room
			}
		}
	}
	if err != nil {
		if halt, ok := errors.AsType[*HaltError](err); ok {
			m.halted = halt
		}
		m.late = before
		return nil, fmt.Errorf("apply to events' state: %w", errors.Join(err, m.redo()))
	}
	m.applied.Store(m.draft.state.GetApplied())
	return results, nil
}

// Sync returns when all that was applied is on disk.
func (m *Store) Sync() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.sync(); err != nil {
		return fmt.Errorf("sync events' state: %w", err)
	}
	return nil
}

func (m *Store) sync() error {
	if len(m.late) == 0 {
		return nil
	}
	if err := m.draft.tx.Commit(); err != nil {
		return errors.Join(err, m.redo())
	}
	m.late = nil
	return m.redo()
}

// redo begins a new draft with what is not on disk.
func (m *Store) redo() error {
	m.draft.cancel()
	m.draft = m.file.draft()
	_, err := m.draft.apply(m.late)
	if err != nil && m.halted == nil {
		m.halted = err
	}
	return err
}

// Halt ends the applying: Apply returns the error from now on. Reads go on.
func (m *Store) Halt(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.halted == nil {
		m.halted = err
	}
}

// Halted returns why nothing is applied any more, or nil.
func (m *Store) Halted() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.halted
}

// Applied returns the index of the last entry that is in the state.
func (m *Store) Applied() uint64 { return m.applied.Load() }

// Close puts all on disk and closes the file, when the last copy of it has ended.
func (m *Store) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if errors.Is(m.halted, errClosed) {
		return nil
	}
	err := m.sync()
	m.halted = errors.Join(m.halted, errClosed)
	m.draft.cancel()
	return errors.Join(err, m.file.leave())
}

// read runs f on one consistent state.
func (m *Store) read(f func(v *view)) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if errors.Is(m.halted, errClosed) {
		return errClosed
	}
	v := m.draft.view
	if v.err == nil {
		f(&v)
	}
	if v.err != nil {
		return fmt.Errorf("read events' state: %w", v.err)
	}
	return nil
}
