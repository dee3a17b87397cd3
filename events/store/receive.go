package store

import (
	"errors"
	"fmt"
	"io"
	"os"

	"go.etcd.io/bbolt"

	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/internal/fsync"
	"github.com/covey-dev/covey/internal/integrity"
)

// partialSuffix marks a copy while it arrives. Open deletes it first, because it may have filled the disk.
const partialSuffix = ".partial"

// receivedPath names the copy that waits for Install.
func (st *Store) receivedPath() string { return st.path + ".new" }

// Receive stores a copy from [Snapshot.WriteTo] beside the state, verifies it and sets its applied
// index. It blocks neither reads nor Apply. After an error, nothing of the copy is left.
//
// Receive, Install and Discard must not run concurrently.
func (st *Store) Receive(index uint64, r io.Reader) error {
	if err := st.Discard(); err != nil {
		return err
	}
	if err := st.receive(index, r); err != nil {
		return errors.Join(fmt.Errorf("receive event store: %w", err), st.Discard())
	}
	return nil
}

func (st *Store) receive(index uint64, r io.Reader) error {
	if err := fsync.WriteLarge(st.path+partialSuffix, r); err != nil {
		return err
	}
	if err := fsync.Rename(st.path+partialSuffix, st.receivedPath()); err != nil {
		return err
	}
	if _, err := st.openReceived(); err != nil {
		return err
	}
	return st.received.Update(func(tx *bbolt.Tx) error {
		w := begin(tx, st.receivedPath())
		w.state.Applied = index
		return w.flush()
	})
}

func (st *Store) openReceived() (applied uint64, err error) {
	info, err := os.Stat(st.receivedPath())
	if err != nil {
		return 0, err
	}
	if info.Size() == 0 { // it would open as a new store
		return 0, integrity.Damaged(st.receivedPath(), "it is empty")
	}
	st.received, applied, err = openFile(st.receivedPath())
	return applied, err
}

// Install renames the copy that was received for index over the state, and clears any halt.
// That copy may be from before a restart. Without one, the error wraps fs.ErrNotExist.
func (st *Store) Install(index uint64) error {
	if st.received == nil {
		applied, err := st.openReceived()
		if err != nil {
			return err
		}
		if applied != index {
			return integrity.Damaged(st.receivedPath(), "it is at entry %d instead of %d", applied, index)
		}
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	if err := fsync.Rename(st.receivedPath(), st.path); err != nil {
		return fmt.Errorf("replace event store: %w", err)
	}
	old := st.file // from here on, only open snapshots and reads use it
	st.file = st.received
	st.received = nil
	st.unsynced = nil
	st.halted = nil
	clear(st.hashes[:])
	st.applied.Store(index)
	defer st.due.reset()
	defer st.zones.reset()
	defer func() { st.failures.reset(st.pending.state.GetLastId()) }()
	if err := errors.Join(st.guard(st.redo), old.closeWhenUnused()); err != nil {
		return fmt.Errorf("close previous event store: %w", err)
	}
	return nil
}

// Discard deletes a received copy.
func (st *Store) Discard() error {
	return errors.Join(st.closeReceived(), filetree.Remove(st.path+partialSuffix), filetree.Remove(st.receivedPath()))
}

func (st *Store) closeReceived() error {
	received := st.received
	if received == nil {
		return nil
	}
	st.received = nil
	return received.Close()
}
