package raftgroup

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/covey-dev/covey/internal/boltfile"
	"github.com/covey-dev/covey/internal/fsync"
)

const (
	// entriesDir has the log of a group whose entries lie in files of their own.
	entriesDir = "log"
	// elsewhere is the only entry that logFile has then. A release that looks for the log
	// there refuses the gap before it, instead of taking the group for a new one.
	elsewhere = 1 << 62
	// copyBytes is how much is written at once while entries move.
	copyBytes = 4 << 20
)

// errHalfMoved means that only opening the store again can tell where the entries are.
var errHalfMoved = errors.New("the log may have moved or not")

// fileStore is a LogStore in files: the term and vote in one, and the entries there as well
// until they move to an entryLog.
type fileStore struct {
	raft.StableStore
	dir  string
	file *raftboltdb.BoltStore

	mu      sync.RWMutex // locked while the entries move
	entries raft.LogStore
	covered func() (uint64, error) // see entryLog
	own     *entryLog              // where they moved to, or nil
	lost    error                  // why nobody knows where they are; then nothing is written
}

var _ LogStore = (*fileStore)(nil)

// openLog opens the store of a group, wherever its entries are.
func openLog(dir string) (*fileStore, error) {
	file, err := openFile(dir)
	if err != nil {
		return nil, err
	}
	s := &fileStore{StableStore: file, dir: dir, file: file, entries: file}
	last, err := file.LastIndex()
	if err == nil && last == elsewhere {
		if _, err = os.Stat(filepath.Join(dir, entriesDir)); err == nil {
			err = s.move()
		} else {
			err = fmt.Errorf("%w: %w", ErrDamaged, err)
		}
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open log of %s: %w", dir, err), s.Close())
	}
	return s, nil
}

// openFile opens the file, rewriting it first if most of it is empty.
func openFile(dir string) (*raftboltdb.BoltStore, error) {
	path := filepath.Join(dir, logFile)
	if err := boltfile.Compact(path, compactAbove); err != nil {
		return nil, fmt.Errorf("compact log store: %w", err)
	}
	store, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: boltfile.Options()})
	if err != nil {
		return nil, fmt.Errorf("open log store %s: %w", path, err)
	}
	return store, nil
}

// cover says how far snapshots go. Before that all gaps are accepted.
func (s *fileStore) cover(covered func() (uint64, error)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.covered = covered; s.own != nil {
		s.own.covered = covered
	}
}

// moved reports whether the entries have files of their own.
func (s *fileStore) moved() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.own != nil
}

// move gives the entries files of their own, if they have none. Reads and writes wait
// meanwhile. After an error that is not errHalfMoved all is as it was.
func (s *fileStore) move() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.own != nil {
		return nil
	}
	dir := filepath.Join(s.dir, entriesDir)
	if err := errors.Join(os.MkdirAll(dir, 0o700), fsync.SyncDir(s.dir)); err != nil {
		return err
	}
	own, err := openEntries(dir)
	if err != nil {
		return err
	}
	if err := moveEntries(s.file, own); err != nil {
		err = errors.Join(fmt.Errorf("move entries: %w", err), own.Close())
		if errors.Is(err, errHalfMoved) {
			s.lost = err
		}
		return err
	}
	own.covered = s.covered
	s.entries, s.own = own, own
	return nil
}

// moveEntries begins anew after a crash, unless only the old ones have to be removed.
func moveEntries(from *raftboltdb.BoltStore, to *entryLog) error {
	first, err := from.FirstIndex()
	if err != nil || first == elsewhere {
		return err
	}
	last, err := from.LastIndex()
	if err != nil {
		return err
	}
	if last != elsewhere {
		if err := copyEntries(from, to, first, last); err != nil {
			return err
		}
		if err := from.StoreLog(&raft.Log{Index: elsewhere}); err != nil {
			// It may be there nevertheless, and may be gone after a crash.
			if now, look := from.LastIndex(); look != nil || now == elsewhere {
				err = fmt.Errorf("%w: %w", errHalfMoved, err)
			}
			return err
		}
	}
	if first > 0 {
		// What cannot be removed now is when the store is opened next.
		_ = from.DeleteRange(first, elsewhere-1)
	}
	return nil
}

// copyEntries replaces what is in a log.
func copyEntries(from raft.LogStore, to *entryLog, first, last uint64) error {
	if err := to.DeleteRange(0, math.MaxUint64); err != nil {
		return err
	}
	var some []*raft.Log
	size := 0
	for i := first; first > 0 && i <= last; i++ {
		entry := &raft.Log{}
		err := from.GetLog(i, entry)
		size += len(entry.Data)
		if some = append(some, entry); errors.Is(err, raft.ErrLogNotFound) {
			some, err = nil, nil // a gap before an installed state
		}
		if err == nil && (size > copyBytes || i == last) {
			err, some, size = to.StoreLogs(some), nil, 0
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Close closes the files.
func (s *fileStore) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.own == nil {
		return s.file.Close()
	}
	return errors.Join(s.own.Close(), s.file.Close())
}

// FirstIndex implements raft.LogStore.
func (s *fileStore) FirstIndex() (uint64, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.entries.FirstIndex()
}

// LastIndex implements raft.LogStore.
func (s *fileStore) LastIndex() (uint64, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.entries.LastIndex()
}

// GetLog implements raft.LogStore.
func (s *fileStore) GetLog(index uint64, l *raft.Log) error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.entries.GetLog(index, l)
}

// StoreLog implements raft.LogStore.
func (s *fileStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (s *fileStore) StoreLogs(logs []*raft.Log) error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.lost != nil {
		return s.lost
	}
	return s.entries.StoreLogs(logs)
}

// DeleteRange implements raft.LogStore.
func (s *fileStore) DeleteRange(first, last uint64) error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.lost != nil {
		return s.lost
	}
	return s.entries.DeleteRange(first, last)
}
