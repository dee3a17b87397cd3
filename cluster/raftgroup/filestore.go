package raftgroup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/covey-dev/covey/internal/boltfile"
	"github.com/covey-dev/covey/internal/fsync"
)

const (
	// entriesDir holds the log of a group with Config.SegmentedLog.
	entriesDir = "log"
	// segmentedKey marks such a group in logFile, so that a lost entriesDir is reported as
	// damage instead of being mistaken for an empty log.
	segmentedKey = "SegmentedLog"
)

// fileStore is a LogStore on disk. The term and vote are in logFile; the entries are either
// there too or in an entryLog.
type fileStore struct {
	raft.StableStore
	raft.LogStore
	file     *raftboltdb.BoltStore
	segments *entryLog // nil if the entries are in file
}

var _ LogStore = (*fileStore)(nil)

// openLog opens a group's store, creating a segmented log if asked. A store that was
// created with one always uses it.
func openLog(dir string, segmented bool) (*fileStore, error) {
	file, err := openFile(dir)
	if err != nil {
		return nil, err
	}
	s := &fileStore{StableStore: file, LogStore: file, file: file}
	if _, err = file.Get([]byte(segmentedKey)); errors.Is(err, raftboltdb.ErrKeyNotFound) {
		if !segmented {
			return s, nil
		}
		err = s.createSegments(dir)
	}
	if err == nil {
		err = s.openSegments(filepath.Join(dir, entriesDir))
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open log of %s: %w", dir, err), file.Close())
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

// createSegments creates the directory before the marker, so a crash in between is harmless.
func (s *fileStore) createSegments(dir string) error {
	last, err := s.file.LastIndex()
	if err != nil {
		return err
	}
	if last != 0 {
		return fmt.Errorf("%w: %s holds entries, but this group uses a segmented log", ErrDamaged, logFile)
	}
	if err := errors.Join(os.MkdirAll(filepath.Join(dir, entriesDir), 0o700), fsync.SyncDir(dir)); err != nil {
		return err
	}
	return s.file.Set([]byte(segmentedKey), []byte{1})
}

func (s *fileStore) openSegments(dir string) error {
	if _, err := os.Stat(dir); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	segments, err := openEntries(dir)
	if err != nil {
		return err
	}
	s.LogStore, s.segments = segments, segments
	return nil
}

// cover tells the log how far snapshots reach; until then it accepts any gap. Call it
// before Raft uses the store.
func (s *fileStore) cover(covered func() (uint64, error)) {
	if s.segments != nil {
		s.segments.covered = covered
	}
}

// Close closes the files.
func (s *fileStore) Close() error {
	if s.segments == nil {
		return s.file.Close()
	}
	return errors.Join(s.segments.Close(), s.file.Close())
}

// logCache keeps the newest entries in memory, since all followers and observers read
// the same ones. Unlike Raft's own cache, it is limited by bytes rather than by count.
type logCache struct {
	LogStore
	max int

	mu      sync.RWMutex
	bytes   int
	oldest  uint64 // the cache holds exactly oldest..newest; 0 when empty
	newest  uint64
	entries map[uint64]*raft.Log
}

var _ LogStore = (*logCache)(nil)

// newLogCache returns an empty cache in front of inner.
func newLogCache(inner LogStore, max int) *logCache {
	return &logCache{LogStore: inner, max: max, entries: make(map[uint64]*raft.Log)}
}

// entrySize estimates an entry's memory use.
func entrySize(l *raft.Log) int { return len(l.Data) + len(l.Extensions) + 128 }

// GetLog implements raft.LogStore. The entry's data is shared with the cache.
func (c *logCache) GetLog(index uint64, out *raft.Log) error {
	c.mu.RLock()
	l, ok := c.entries[index]
	c.mu.RUnlock()
	if ok {
		*out = *l
		return nil
	}
	return c.LogStore.GetLog(index, out)
}

// StoreLog implements raft.LogStore.
func (c *logCache) StoreLog(l *raft.Log) error { return c.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore. It caches entries only once they are on disk.
func (c *logCache) StoreLogs(logs []*raft.Log) error {
	if err := c.LogStore.StoreLogs(logs); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range logs {
		c.addLocked(l)
	}
	return nil
}

// addLocked appends one entry and drops the oldest ones that no longer fit. The
// newest always stays, however large.
func (c *logCache) addLocked(l *raft.Log) {
	if c.oldest != 0 && l.Index != c.newest+1 {
		// After a gap or a rewritten suffix, cached entries may be stale.
		c.clearLocked()
	}
	if c.oldest == 0 {
		c.oldest = l.Index
	}
	c.newest = l.Index
	c.entries[l.Index] = l
	c.bytes += entrySize(l)
	for c.bytes > c.max && c.oldest < c.newest {
		c.bytes -= entrySize(c.entries[c.oldest])
		delete(c.entries, c.oldest)
		c.oldest++
	}
}

// clearLocked empties the cache. Rewrites are too rare to justify finer invalidation.
func (c *logCache) clearLocked() {
	clear(c.entries)
	c.bytes, c.oldest, c.newest = 0, 0, 0
}

// DeleteRange implements raft.LogStore.
func (c *logCache) DeleteRange(first, last uint64) error {
	c.mu.Lock()
	if c.oldest != 0 && first <= c.newest && last >= c.oldest {
		c.clearLocked()
	}
	c.mu.Unlock()
	return c.LogStore.DeleteRange(first, last)
}
