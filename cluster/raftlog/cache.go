package raftlog

import (
	"sync"

	"github.com/hashicorp/raft"
)

// Cache keeps the newest entries in memory, since all followers and observers read
// the same ones. Unlike Raft's own cache, it is limited by bytes rather than by count.
type Cache struct {
	LogStore
	max int

	mu      sync.RWMutex
	bytes   int
	oldest  uint64 // the cache holds exactly oldest..newest; 0 when empty
	newest  uint64
	entries map[uint64]*raft.Log
}

var _ LogStore = (*Cache)(nil)

// NewCache returns an empty cache in front of inner.
func NewCache(inner LogStore, max int) *Cache {
	return &Cache{LogStore: inner, max: max, entries: make(map[uint64]*raft.Log)}
}

// entrySize estimates an entry's memory use.
func entrySize(l *raft.Log) int { return len(l.Data) + len(l.Extensions) + 128 }

// GetLog implements raft.LogStore. The entry's data is shared with the cache.
func (c *Cache) GetLog(index uint64, out *raft.Log) error {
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
func (c *Cache) StoreLog(l *raft.Log) error { return c.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore. It caches entries only once they are on disk.
func (c *Cache) StoreLogs(logs []*raft.Log) error {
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
func (c *Cache) addLocked(l *raft.Log) {
	if c.oldest != 0 && l.Index != c.newest+1 {
		// After a gap or a rewritten suffix, cached entries may be stale.
		c.clearLocked()
	}
	if c.oldest == 0 {
		c.oldest = l.Index
	}
	c.newest = l.Index
	// On a leader, l points into the proposal's future, and would keep that and its response in memory.
	c.entries[l.Index] = new(*l)
	c.bytes += entrySize(l)
	for c.bytes > c.max && c.oldest < c.newest {
		c.bytes -= entrySize(c.entries[c.oldest])
		delete(c.entries, c.oldest)
		c.oldest++
	}
}

// clearLocked empties the cache. Rewrites are too rare to justify finer invalidation.
func (c *Cache) clearLocked() {
	clear(c.entries)
	c.bytes = 0
	c.oldest = 0
	c.newest = 0
}

// DeleteRange implements raft.LogStore.
func (c *Cache) DeleteRange(first, last uint64) error {
	c.mu.Lock()
	if c.oldest != 0 && first <= c.newest && last >= c.oldest {
		c.clearLocked()
	}
	c.mu.Unlock()
	return c.LogStore.DeleteRange(first, last)
}
