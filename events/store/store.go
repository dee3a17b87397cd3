package store

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/internal/integrity"
)

// errClosed is returned after Close.
var errClosed = errors.New("the event store is closed")

const (
	// maxUnsynced is the number of pending bytes that triggers a commit. A larger value
	// makes each commit slow, and a smaller one rewrites the same pages more often.
	maxUnsynced = 1 << 20
	// pageWeight discounts dirty pages: they trigger a commit at pageWeight times maxUnsynced bytes.
	pageWeight = 8
)

// Store holds this node's copy of the events group's state. It is safe for concurrent
// use.
//
// Applied entries accumulate in one open bbolt transaction. Reads see them through a version.
// Until that transaction commits, the Raft log keeps them durable.
type Store struct {
	// OnDamage, if set before the store is used, is called once when the file turns out to
	// be damaged. It must not call the store.
	OnDamage func(error)

	path     string
	applied  atomic.Uint64
	used     atomic.Int64
	damage   atomic.Pointer[error]
	received *file // see Receive

	reading   sync.RWMutex // shared by reads, so that Reclaim can wait for them
	visibleMu sync.Mutex
	visible   version // guarded by visibleMu

	due      dueCounts
	zones    zoneMaps
	failures failureIndex

	mu       sync.Mutex // guards the fields below
	halted   error
	hashes   [hashesKept]stateHash
	file     *file
	pending  *writeTxn
	unsynced []Entry // the entries in pending, for replay after a failed commit
}

// Open opens or creates the store. Only one process can have it open.
func Open(path string) (*Store, error) {
	if err := filetree.Remove(path + partialSuffix); err != nil {
		return nil, err
	}
	f, applied, err := openFile(path)
	if err != nil {
		return nil, err
	}
	m := &Store{path: path, file: f, pending: &writeTxn{}}
	m.applied.Store(applied)
	if err := m.guard(m.redo); err != nil {
		return nil, errors.Join(err, m.Close())
	}
	m.failures.reset(m.pending.state.GetLastId())
	return m, nil
}

// Apply applies entries in order and returns their transactions' results. The changes
// are readable immediately and durable after Sync. Entries that were already applied
// have no results.
//
// On error, nothing changes. After a disk error the same entries can be retried; a
// *HaltError is permanent.
func (st *Store) Apply(entries []Entry) (results [][]*eventspb.TxnResult, err error) {
	st.mu.Lock()
	defer st.mu.Unlock()
	err = st.guard(func() error {
		results, err = st.apply(entries)
		return err
	})
	return results, err
}

func (st *Store) apply(entries []Entry) ([][]*eventspb.TxnResult, error) {
	if st.halted != nil {
		return nil, st.halted
	}
	if err := st.makeRoom(entries); err != nil {
		return nil, fmt.Errorf("apply to event store: %w", err)
	}
	results, err := st.pending.apply(entries, st.recordHash)
	if err != nil {
		if halt, ok := errors.AsType[*HaltError](err); ok {
			st.halted = halt
		}
		return nil, fmt.Errorf("apply to event store: %w", errors.Join(err, st.redo()))
	}
	st.unsynced = append(st.unsynced, entries...)
	st.publish()
	if st.pending.weight(st.file.pageSize) <= maxUnsynced {
		return results, nil
	}
	// The entries are applied even if the commit fails. If the disk stays full, makeRoom fails a later Apply.
	if err := st.sync(); errors.Is(err, integrity.ErrDamaged) {
		return nil, err
	}
	return results, nil
}

// makeRoom limits the unsynced bytes while commits fail: at twice maxUnsynced, it commits or returns the
// error. Below that it accepts entries, because they may free space.
func (st *Store) makeRoom(entries []Entry) error {
	size := st.pending.weight(st.file.pageSize)
	if size <= maxUnsynced {
		return nil
	}
	for _, e := range entries {
		size += proto.Size(&eventspb.CommitRequest{Txns: e.Txns})
	}
	if size < 2*maxUnsynced {
		return nil
	}
	return st.sync()
}

// Sync writes all applied entries to disk.
func (st *Store) Sync() error {
	st.mu.Lock()
	defer st.mu.Unlock()
	if err := st.guard(st.sync); err != nil {
		return fmt.Errorf("sync event store: %w", err)
	}
	return nil
}

func (st *Store) sync() error {
	if len(st.unsynced) == 0 {
		return nil
	}
	if err := st.pending.tx.Commit(); err != nil {
		return errors.Join(err, st.redo())
	}
	st.unsynced = nil
	return st.redo()
}

// redo starts a new transaction and replays the unsynced entries into it.
func (st *Store) redo() error {
	st.pending.rollback()
	st.pending = st.file.beginWrite(st.path)
	_, err := st.pending.apply(st.unsynced, st.recordHash)
	if err == nil {
		st.recordHash(st.pending.hash())
		if has := st.pending.state.GetApplied(); has < st.Applied() {
			err = integrity.Damaged(st.path, "it went back from entry %d to %d", st.Applied(), has)
		}
	}
	if err != nil {
		st.halted = cmp.Or(st.halted, err)
		return err
	}
	st.used.Store(st.file.used(st.pending.tx))
	st.pending.dueChanges = nil // these entries have been published before
	st.pending.touched = nil
	st.pending.failures = nil
	st.publish()
	return nil
}

// Halt makes all further calls to Apply fail with err. Reads still work.
func (st *Store) Halt(err error) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.halted == nil {
		st.halted = err
	}
}

// Path returns the name of the store's file.
func (st *Store) Path() string { return st.path }

// Applied returns the index of the last applied entry.
func (st *Store) Applied() uint64 { return st.applied.Load() }

// ClockMs returns the replicated clock as of the last applied entry.
func (st *Store) ClockMs() int64 {
	st.visibleMu.Lock()
	defer st.visibleMu.Unlock()
	return st.visible.clockMs
}

// Size returns the bytes of a copy of the last commit. It does not block.
func (st *Store) Size() int64 { return st.used.Load() }

// Close syncs the store. The file is closed once all snapshots are closed.
func (st *Store) Close() error {
	st.mu.Lock()
	defer st.mu.Unlock()
	if errors.Is(st.halted, errClosed) {
		return nil
	}
	err := errors.Join(st.guard(st.sync), st.closeReceived())
	st.setVisible(version{clockMs: st.ClockMs()})
	st.halted = errors.Join(st.halted, errClosed)
	if st.damage.Load() != nil {
		return err // bbolt may have panicked while it held its locks
	}
	st.pending.rollback()
	return errors.Join(err, st.file.closeWhenUnused())
}
