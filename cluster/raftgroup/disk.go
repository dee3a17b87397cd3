package raftgroup

import (
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/internal/boltfile"
)

// diskWatch stands between Raft and its store. It ends the process when a write
// hangs or the disk stays full, and gives up the reserve file when it fills. Reads
// pass through.
//
// Raft panics when it cannot store its term, so those small writes wait for space
// here; appends fail after one more try, and a leader then steps down.
type diskWatch struct {
	LogStore
	cfg     DiskConfig
	dir     string
	log     zerolog.Logger
	exit    func(error)
	written prometheus.Observer // may be nil
	full    prometheus.Counter  // may be nil
	space   *diskSpace

	stop    chan struct{}
	stopped sync.Once
	exited  sync.Once

	mu       sync.Mutex
	next     uint64
	inFlight map[uint64]time.Time // start of each running write
	// fullSince is the first write that was refused for lack of room, zero while they
	// succeed. overdue ends the process for it.
	fullSince time.Time
	overdue   *time.Timer
}

var _ LogStore = (*diskWatch)(nil)

// newDiskWatch wraps a store. It costs nothing while nothing is written.
func newDiskWatch(inner LogStore, dir string, space *diskSpace, exit func(error)) *diskWatch {
	return &diskWatch{
		LogStore: inner, cfg: space.cfg, dir: dir, log: space.log, exit: exit, space: space,
		stop: make(chan struct{}), inFlight: make(map[uint64]time.Time),
	}
}

// close ends the watching and lets a write that waits for room fail.
func (w *diskWatch) close() { w.stopped.Do(func() { close(w.stop) }) }

// StoreLog implements raft.LogStore.
func (w *diskWatch) StoreLog(l *raft.Log) error { return w.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (w *diskWatch) StoreLogs(logs []*raft.Log) error {
	store := func() error { return w.LogStore.StoreLogs(logs) }
	err := w.try(store)
	if boltfile.Full(err) {
		w.space.giveUp(err) // or another group did it a moment ago
		err = w.try(store)
	}
	return err
}

// DeleteRange implements raft.LogStore.
func (w *diskWatch) DeleteRange(first, last uint64) error {
	return w.try(func() error { return w.LogStore.DeleteRange(first, last) })
}

// Set implements raft.StableStore.
func (w *diskWatch) Set(key, val []byte) error {
	return w.retryUntilSpace(func() error { return w.LogStore.Set(key, val) })
}

// SetUint64 implements raft.StableStore.
func (w *diskWatch) SetUint64(key []byte, val uint64) error {
	return w.retryUntilSpace(func() error { return w.LogStore.SetUint64(key, val) })
}

// retryUntilSpace repeats a write that met a full disk until it succeeds or the watch ends.
func (w *diskWatch) retryUntilSpace(write func() error) error {
	return w.room(func() error { return w.try(write) }, w.stop)
}

// room repeats a write that met a full disk until it succeeds or stop is closed.
func (w *diskWatch) room(write func() error, stop <-chan struct{}) error {
	for {
		err := write()
		if !boltfile.Full(err) {
			return err
		}
		if w.space.giveUp(err) {
			continue
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-stop:
			return err
		}
	}
}

// try runs one write and keeps the books on it.
func (w *diskWatch) try(write func() error) error {
	start := time.Now()
	w.mu.Lock()
	w.next++
	id := w.next
	w.inFlight[id] = start
	w.mu.Unlock()
	// A process that was stopped for a while finds all timers due when it goes on, so
	// the write gets a moment more.
	hangs := time.AfterFunc(w.cfg.StallMax, func() {
		time.AfterFunc(w.cfg.StallMax/20, func() { w.checkHanging(id) })
	})

	err := write()

	hangs.Stop()
	w.mu.Lock()
	delete(w.inFlight, id)
	switch {
	case err == nil:
		w.notFullLocked()
	case boltfile.Full(err) && (w.fullSince.IsZero() || w.space.roomAfter(w.fullSince)):
		w.notFullLocked()
		w.fullSince, w.overdue = start, time.AfterFunc(w.cfg.FullMax, w.checkFull)
	}
	w.mu.Unlock()
	if w.written != nil {
		w.written.Observe(time.Since(start).Seconds())
	}
	if boltfile.Full(err) && w.full != nil {
		w.full.Inc()
	}
	return err
}

func (w *diskWatch) notFullLocked() {
	if w.overdue != nil {
		w.overdue.Stop()
	}
	w.fullSince, w.overdue = time.Time{}, nil
}

// stalled returns how long the oldest running write has been running.
func (w *diskWatch) stalled() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	var longest time.Duration
	for _, start := range w.inFlight {
		longest = max(longest, time.Since(start))
	}
	return longest
}

// checkHanging ends the process if a write that should have ended runs on.
func (w *diskWatch) checkHanging(id uint64) {
	w.mu.Lock()
	start, hangs := w.inFlight[id]
	w.mu.Unlock()
	if hangs {
		w.end(fmt.Errorf("a write to the log in %s has been hanging for %v", w.dir, time.Since(start).Round(time.Millisecond)))
	}
}

// checkFull ends the process if there has been no room since a write was refused.
func (w *diskWatch) checkFull() {
	w.mu.Lock()
	since := w.fullSince
	if since.IsZero() || w.space.roomAfter(since) {
		// Room again, though perhaps nothing has been written since.
		w.notFullLocked()
		w.mu.Unlock()
		return
	}
	w.mu.Unlock()
	w.end(fmt.Errorf("the disk of %s has been full for %v", w.dir, time.Since(since).Round(time.Millisecond)))
}

// end asks for the end of the process once, unless the watch has ended.
func (w *diskWatch) end(reason error) {
	select {
	case <-w.stop:
		return
	default:
	}
	w.exited.Do(func() {
		w.log.Error().Err(reason).Msg("disk beyond hope, ending the process")
		w.exit(reason)
	})
}
