package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sort"
	"sync"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/internal/boltfile"
	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/internal/fsync"
	"github.com/covey-dev/covey/internal/integrity"
	"github.com/covey-dev/covey/internal/logadapt"
)

const (
	// entriesDir holds the log of a group with Config.Segmented.
	entriesDir = "log"
	// segmentedKey marks such a group in logFile.
	segmentedKey = "SegmentedLog"
	// termKey is the key under which Raft stores its term.
	termKey = "CurrentTerm"
)

// Store is a group's directory: a LogStore, the snapshots, and the mark that vouches
// for both. The term and vote are in logFile; the entries are either there too or in an
// entryLog.
type Store struct {
	raft.LogStore
	file      *boltLog
	segments  *entryLog // nil if the entries are in file
	Snapshots Snapshots
	mark      *markFile
	// OnDamage, if set, hears of damage before Raft does, which would panic.
	OnDamage func(error)

	writing sync.Mutex // keeps the mark in step with the entries
}

var _ LogStore = (*Store)(nil)

// Config configures a Store.
type Config struct {
	// Dir holds the files. MarkFile belongs outside it, and defaults to Dir + ".mark".
	Dir, MarkFile string
	Segmented     bool    // keeps the entries in append-only files; applies only to a new store
	DiskFSM       DiskFSM // nil if the state is in memory
	Logger        zerolog.Logger
}

// Open opens or creates a store and verifies everything in it.
func Open(cfg Config) (*Store, error) {
	mark, err := openMark(MarkPath(cfg.MarkFile, cfg.Dir), cfg.Dir)
	if err != nil {
		return nil, err
	}
	s := &Store{mark: mark}
	if err := s.open(cfg); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (s *Store) open(cfg Config) (err error) {
	if s.mark.get().Phase == creating {
		err = s.create(cfg)
	} else if err = boltfile.Verify(filepath.Join(cfg.Dir, logFile), nil); err == nil {
		s.file, err = openBolt(cfg.Dir)
	}
	if err != nil {
		return err
	}
	if s.file.stable.Writes < s.mark.get().Votes {
		return s.file.lostVote()
	}
	s.LogStore = s.file
	if s.file.get(segmentedKey) != nil {
		if s.segments, err = openEntries(filepath.Join(cfg.Dir, entriesDir)); err != nil {
			return err
		}
		s.LogStore = s.segments
	}
	if s.Snapshots, err = openSnapshots(cfg.Dir, cfg.DiskFSM, logadapt.NewHCLog(cfg.Logger, "raft-snapshot")); err != nil {
		return err
	}
	s.Snapshots.report = s.Report
	s.Snapshots.stored = func(index uint64) { s.mark.raise(func(m *mark) { m.Snapshot = max(m.Snapshot, index) }) }
	if err := s.checkComplete(); err != nil {
		return err
	}
	if s.segments != nil {
		s.segments.keepTail(cfg.Logger)
	}
	return nil
}

// create creates the files, replacing any that an interrupted attempt left.
func (s *Store) create(cfg Config) (err error) {
	if err := errors.Join(os.MkdirAll(cfg.Dir, 0o700), filetree.Remove(filepath.Join(cfg.Dir, logFile))); err != nil {
		return err
	}
	if s.file, err = openBolt(cfg.Dir); err != nil {
		return err
	}
	if cfg.Segmented {
		err = errors.Join(os.MkdirAll(filepath.Join(cfg.Dir, entriesDir), 0o700), s.Set([]byte(segmentedKey), []byte{1}))
	}
	// With a term, a repaired member rejects deposed leaders and cannot bootstrap.
	if term := s.mark.get().RemovedIn; term > 0 {
		err = errors.Join(err, s.SetUint64([]byte(termKey), term))
	}
	if err := errors.Join(err, fsync.SyncDir(cfg.Dir), fsync.SyncDir(filepath.Dir(cfg.Dir))); err != nil {
		return err
	}
	return s.mark.commit(func(m *mark) { m.Phase = inUse })
}

// checkComplete checks that the snapshot and the log reach the mark without a gap.
func (s *Store) checkComplete() error {
	want := s.mark.get()
	covered, err := s.Snapshots.verifyNewest(want.Snapshot)
	if err != nil {
		return err
	}
	first, last := s.Bounds()
	switch {
	case first > covered+1:
		return s.missing(covered+1, first-1)
	case last < want.Last:
		return s.missing(last+1, want.Last)
	}
	// Raft acknowledges the entries that it finds without writing them again.
	s.mark.raise(func(m *mark) {
		m.Last = last
		m.Snapshot = covered
		m.Votes = s.file.stable.Writes
	})
	return nil
}

// Bounds returns the first and last index. Both kinds of log keep them in memory.
func (s *Store) Bounds() (first, last uint64) {
	first, _ = s.FirstIndex()
	last, _ = s.LastIndex()
	return first, last
}

// LogBytes returns the size of the stored entries in a range. It is 0 unless the log is segmented.
func (s *Store) LogBytes(first, last uint64) int64 {
	if s.segments == nil {
		return 0
	}
	return s.segments.bytes(first, last)
}

// FirstWithin returns the lowest index from first on for which LogBytes up to last is within limit.
func (s *Store) FirstWithin(first, last uint64, limit int64) uint64 {
	fits := func(skipped int) bool { return s.LogBytes(first+uint64(skipped), last) <= limit }
	return first + uint64(sort.Search(int(last+1-first), fits))
}

// missing returns the error for entries that the log should have.
func (s *Store) missing(first, last uint64) error {
	if s.segments != nil {
		return s.segments.missing(first, last)
	}
	return integrity.Damaged(s.file.path, "entries %d to %d are missing", first, last)
}

// Verify reads and checks all files while they are in use.
func (s *Store) Verify() error {
	_, err := s.Snapshots.verifyNewest(s.mark.get().Snapshot)
	if s.segments != nil {
		err = errors.Join(err, s.segments.verify())
	}
	return s.Report(errors.Join(err, s.file.verify(), s.mark.verify()))
}

// Report passes damage to OnDamage and returns err.
func (s *Store) Report(err error) error {
	if s.OnDamage != nil && errors.Is(err, integrity.ErrDamaged) {
		s.OnDamage(err)
	}
	return err
}

// GetLog implements raft.LogStore.
func (s *Store) GetLog(index uint64, out *raft.Log) error {
	return s.Report(s.LogStore.GetLog(index, out))
}

// StoreLog implements raft.LogStore.
func (s *Store) StoreLog(e *raft.Log) error { return s.StoreLogs([]*raft.Log{e}) }

// StoreLogs implements raft.LogStore. Overwriting an entry discards all later ones. A
// gap means that a snapshot was installed, so all earlier entries are discarded.
func (s *Store) StoreLogs(entries []*raft.Log) error {
	if len(entries) == 0 {
		return nil
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	first, last := s.Bounds()
	if next := entries[0].Index; last != 0 && next != last+1 {
		if next > last {
			if err := s.checkGap(last+1, next-1); err != nil {
				return err
			}
			next = first
		}
		if err := s.deleteLocked(next, last); err != nil {
			return err
		}
	}
	if err := s.LogStore.StoreLogs(entries); err != nil {
		return s.Report(err)
	}
	s.mark.raise(func(m *mark) { m.Last = entries[len(entries)-1].Index })
	return nil
}

// checkGap rejects a gap that no snapshot covers. Raft creates one if it truncates the
// log, fails to append, and then becomes leader.
func (s *Store) checkGap(first, last uint64) error {
	if covered := s.mark.get().Snapshot; covered < last {
		return fmt.Errorf("write entries: %d to %d are missing, and the snapshot ends at %d", first, last, covered)
	}
	return nil
}

// DeleteRange implements raft.LogStore.
func (s *Store) DeleteRange(first, last uint64) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	return s.deleteLocked(first, last)
}

// deleteLocked lowers the mark before it deletes a suffix, or a crash would look like
// damage.
func (s *Store) deleteLocked(from, to uint64) error {
	if first, last := s.Bounds(); from <= last && to >= last {
		kept := uint64(0)
		if from > first {
			kept = from - 1
		}
		if err := s.mark.commit(func(m *mark) { m.Last = kept }); err != nil {
			return err
		}
	}
	return s.Report(s.LogStore.DeleteRange(from, to))
}

// Set implements raft.StableStore.
func (s *Store) Set(key, value []byte) error {
	writes, err := s.file.set(string(key), value)
	s.mark.raise(func(m *mark) { m.Votes = writes })
	return s.Report(err)
}

// Get implements raft.StableStore.
func (s *Store) Get(key []byte) ([]byte, error) { return s.file.get(string(key)), nil }

// SetUint64 implements raft.StableStore.
func (s *Store) SetUint64(key []byte, n uint64) error {
	return s.Set(key, binary.AppendUvarint(nil, n))
}

// GetUint64 implements raft.StableStore.
func (s *Store) GetUint64(key []byte) (uint64, error) {
	n, _ := binary.Uvarint(s.file.get(string(key))) // 0 if absent
	return n, nil
}

// Close closes the files.
func (s *Store) Close() error {
	err := s.mark.close()
	if s.segments != nil {
		err = errors.Join(err, s.segments.Close())
	}
	if s.file != nil {
		err = errors.Join(err, s.file.close())
	}
	return err
}
