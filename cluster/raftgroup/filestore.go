package raftgroup

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/internal/boltfile"
	"github.com/covey-dev/covey/internal/fsync"
	"github.com/covey-dev/covey/internal/integrity"
	"github.com/covey-dev/covey/internal/logadapt"
)

const (
	// entriesDir holds the log of a group with Config.SegmentedLog.
	entriesDir = "log"
	// segmentedKey marks such a group in logFile.
	segmentedKey = "SegmentedLog"
	// termKey is the key under which Raft stores its term.
	termKey = "CurrentTerm"
)

// fileStore is a group's directory: a LogStore, the snapshots, and the mark that vouches
// for both. The term and vote are in logFile; the entries are either there too or in an
// entryLog.
type fileStore struct {
	raft.LogStore
	file      *boltLog
	segments  *entryLog // nil if the entries are in file
	snapshots snapshots
	mark      *markFile
	// onDamage, if set, hears of damage before Raft does, which would panic.
	onDamage func(error)

	writing sync.Mutex // keeps the mark in step with the entries
}

var _ LogStore = (*fileStore)(nil)

// storeConfig holds the fields of Config that a fileStore needs.
type storeConfig struct {
	dir, mark string
	segmented bool // applies only to a new store
	disk      DiskFSM
	log       zerolog.Logger
}

// openStore opens or creates a store and verifies everything in it.
func openStore(cfg storeConfig) (*fileStore, error) {
	mark, err := openMark(markPath(cfg.mark, cfg.dir), cfg.dir)
	if err != nil {
		return nil, err
	}
	s := &fileStore{mark: mark}
	if err := s.open(cfg); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (s *fileStore) open(cfg storeConfig) (err error) {
	if s.mark.get().Phase == creating {
		err = s.create(cfg)
	} else if err = boltfile.Verify(filepath.Join(cfg.dir, logFile), nil); err == nil {
		s.file, err = openBolt(cfg.dir)
	}
	if err != nil {
		return err
	}
	if s.file.stable.Writes < s.mark.get().Votes {
		return s.file.lostVote()
	}
	s.LogStore = s.file
	if s.file.get(segmentedKey) != nil {
		if s.segments, err = openEntries(filepath.Join(cfg.dir, entriesDir)); err != nil {
			return err
		}
		s.LogStore = s.segments
	}
	if s.snapshots, err = openSnapshots(cfg.dir, cfg.disk, logadapt.NewHCLog(cfg.log, "raft-snapshot")); err != nil {
		return err
	}
	s.snapshots.report = s.report
	s.snapshots.stored = func(index uint64) { s.mark.raise(func(m *mark) { m.Snapshot = max(m.Snapshot, index) }) }
	if err := s.checkComplete(); err != nil {
		return err
	}
	if s.segments != nil {
		s.segments.keepTail(cfg.log)
	}
	return nil
}

// create creates the files, replacing any that an interrupted attempt left.
func (s *fileStore) create(cfg storeConfig) (err error) {
	if err := errors.Join(os.MkdirAll(cfg.dir, 0o700), os.RemoveAll(filepath.Join(cfg.dir, logFile))); err != nil {
		return err
	}
	if s.file, err = openBolt(cfg.dir); err != nil {
		return err
	}
	if cfg.segmented {
		err = errors.Join(os.MkdirAll(filepath.Join(cfg.dir, entriesDir), 0o700), s.Set([]byte(segmentedKey), []byte{1}))
	}
	// With a term, a repaired member rejects deposed leaders and cannot bootstrap.
	if term := s.mark.get().RemovedIn; term > 0 {
		err = errors.Join(err, s.SetUint64([]byte(termKey), term))
	}
	if err := errors.Join(err, fsync.SyncDir(cfg.dir), fsync.SyncDir(filepath.Dir(cfg.dir))); err != nil {
		return err
	}
	return s.mark.commit(func(m *mark) { m.Phase = inUse })
}

// checkComplete checks that the snapshot and the log reach the mark without a gap.
func (s *fileStore) checkComplete() error {
	want := s.mark.get()
	covered, err := s.snapshots.verifyNewest(want.Snapshot)
	if err != nil {
		return err
	}
	first, last := s.bounds()
	switch {
	case first > covered+1:
		return s.missing(covered+1, first-1)
	case last < want.Last:
		return s.missing(last+1, want.Last)
	}
	// Raft acknowledges the entries that it finds without writing them again.
	s.mark.raise(func(m *mark) { m.Last, m.Snapshot, m.Votes = last, covered, s.file.stable.Writes })
	return nil
}

// bounds returns the first and last index. Both kinds of log keep them in memory.
func (s *fileStore) bounds() (first, last uint64) {
	first, _ = s.FirstIndex()
	last, _ = s.LastIndex()
	return first, last
}

// missing returns the error for entries that the log should have.
func (s *fileStore) missing(first, last uint64) error {
	if s.segments != nil {
		return s.segments.missing(first, last)
	}
	return integrity.Damaged(s.file.path, "entries %d to %d are missing", first, last)
}

// verify reads and checks all files while they are in use.
func (s *fileStore) verify() error {
	_, err := s.snapshots.verifyNewest(s.mark.get().Snapshot)
	if s.segments != nil {
		err = errors.Join(err, s.segments.verify())
	}
	return s.report(errors.Join(err, s.file.verify(), s.mark.verify()))
}

// report passes damage to onDamage and returns err.
func (s *fileStore) report(err error) error {
	if s.onDamage != nil && errors.Is(err, integrity.ErrDamaged) {
		s.onDamage(err)
	}
	return err
}

// GetLog implements raft.LogStore.
func (s *fileStore) GetLog(index uint64, out *raft.Log) error {
	return s.report(s.LogStore.GetLog(index, out))
}

// StoreLog implements raft.LogStore.
func (s *fileStore) StoreLog(e *raft.Log) error { return s.StoreLogs([]*raft.Log{e}) }

// StoreLogs implements raft.LogStore. Overwriting an entry discards all later ones. A
// gap means that a snapshot was installed, so all earlier entries are discarded.
func (s *fileStore) StoreLogs(entries []*raft.Log) error {
	if len(entries) == 0 {
		return nil
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	first, last := s.bounds()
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
		return s.report(err)
	}
	s.mark.raise(func(m *mark) { m.Last = entries[len(entries)-1].Index })
	return nil
}

// checkGap rejects a gap that no snapshot covers. Raft creates one if it truncates the
// log, fails to append, and then becomes leader.
func (s *fileStore) checkGap(first, last uint64) error {
	if covered := s.mark.get().Snapshot; covered < last {
		return fmt.Errorf("write entries: %d to %d are missing, and the snapshot ends at %d", first, last, covered)
	}
	return nil
}

// DeleteRange implements raft.LogStore.
func (s *fileStore) DeleteRange(first, last uint64) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	return s.deleteLocked(first, last)
}

// deleteLocked lowers the mark before it deletes a suffix, or a crash would look like
// damage.
func (s *fileStore) deleteLocked(from, to uint64) error {
	if first, last := s.bounds(); from <= last && to >= last {
		kept := uint64(0)
		if from > first {
			kept = from - 1
		}
		if err := s.mark.commit(func(m *mark) { m.Last = kept }); err != nil {
			return err
		}
	}
	return s.report(s.LogStore.DeleteRange(from, to))
}

// Set implements raft.StableStore.
func (s *fileStore) Set(key, value []byte) error {
	writes, err := s.file.set(string(key), value)
	s.mark.raise(func(m *mark) { m.Votes = writes })
	return s.report(err)
}

// Get implements raft.StableStore.
func (s *fileStore) Get(key []byte) ([]byte, error) { return s.file.get(string(key)), nil }

// SetUint64 implements raft.StableStore.
func (s *fileStore) SetUint64(key []byte, n uint64) error {
	return s.Set(key, binary.AppendUvarint(nil, n))
}

// GetUint64 implements raft.StableStore.
func (s *fileStore) GetUint64(key []byte) (uint64, error) {
	n, _ := binary.Uvarint(s.file.get(string(key))) // 0 if absent
	return n, nil
}

// Close closes the files.
func (s *fileStore) Close() error {
	err := s.mark.close()
	if s.segments != nil {
		err = errors.Join(err, s.segments.Close())
	}
	if s.file != nil {
		err = errors.Join(err, s.file.close())
	}
	return err
}
