package image

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"time"
)

const (
	// cacheSlots is how many local nodes can have a cache at the same time.
	cacheSlots = 4
	// cacheBytes and cacheLayers bound what one of those keeps. Each edit adds a layer or two, and a start reads the record of each.
	cacheBytes, cacheLayers = 4 << 30, 500
)

// OpenCache is [Open] for a temporary node, whose store should outlast it. cfg.Dir holds several stores, and the node
// takes the first that no other process has, so they never share a file. A store is emptied unless program, which
// identifies the build that fills it, is the same as before. OpenCache fails if all stores are taken.
func OpenCache(cfg Config, program string) (*Store, error) {
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, err
	}
	for slot := range cacheSlots {
		dir := filepath.Join(cfg.Dir, strconv.Itoa(slot))
		lock, err := os.OpenFile(dir+".lock", os.O_CREATE|os.O_RDWR, 0o600)
		if err != nil {
			return nil, err
		}
		if syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil {
			_ = lock.Close() // nothing was written
			continue
		}
		cfg.Dir = dir
		s, err := open(cfg, program)
		if err != nil {
			return nil, errors.Join(err, lock.Close())
		}
		s.limits.unusedBytes = cacheBytes
		s.limits.unusedLayers = cacheLayers
		s.lock = lock
		s.loadUses()
		return s, nil
	}
	return nil, fmt.Errorf("other processes have all %d stores in %s", cacheSlots, cfg.Dir)
}

// loadUses restores the order of eviction from the times of the layers' records.
func (s *Store) loadUses() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clock = uint64(time.Now().UnixNano())
	for name, l := range s.layers {
		if info, err := os.Stat(s.path(name + ".json")); err == nil { // otherwise it counts as the oldest
			l.used = min(uint64(info.ModTime().UnixNano()), s.clock)
		}
	}
}

// closeCache brings the store within its limits, saves the order of eviction, and leaves the store to the next process.
func (s *Store) closeCache() {
	s.trim(Space{})
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lock == nil {
		return
	}
	for _, e := range s.images {
		if e.refs > 0 {
			s.touchLocked(e)
		}
	}
	for name, l := range s.layers {
		_ = os.Chtimes(s.path(name+".json"), time.Time{}, time.Unix(0, int64(l.used))) // otherwise it is evicted early
	}
	_ = syscall.Flock(int(s.lock.Fd()), syscall.LOCK_UN) // or a child that has yet to exec would keep the lock
	_ = s.lock.Close()
	s.lock = nil
}
