package raftgroup

import (
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/internal/boltfile"
	"github.com/covey-dev/covey/internal/wake"
)

// diskWatch wraps the log store and monitors writes. It releases the reserve file when
// the disk fills, signals slow writes, and exits the process if the disk stays full.
//
// Raft panics if it cannot store its term, so stable store writes wait for space.
// Appends fail after one retry, which makes a leader step down.
type diskWatch struct {
	LogStore
	cfg     DiskConfig
	dir     string
	log     zerolog.Logger
	exit    func(error)
	written prometheus.Observer // may be nil
	full    prometheus.Counter  // may be nil
	space   *diskSpace
	// voteStored gets the duration of each write to the stable store.
	voteStored func(time.Duration)

	slow    chan struct{} // capacity 1: a write has become slow
	stop    chan struct{}
	stopped sync.Once
	exited  sync.Once

	mu       sync.Mutex
	next     uint64
	inFlight map[uint64]time.Time // start of each running write
	// fullSince is when writes started failing for lack of space, or zero. overdue
	// fires FullMax later.
	fullSince time.Time
	overdue   *time.Timer
}

var _ LogStore = (*diskWatch)(nil)

// newDiskWatch wraps a store. It does no work while the store is idle.
func newDiskWatch(inner LogStore, dir string, space *diskSpace, exit func(error)) *diskWatch {
	return &diskWatch{
		LogStore: inner, cfg: space.cfg, dir: dir, log: space.log, exit: exit, space: space, voteStored: func(time.Duration) {},
		slow: make(chan struct{}, 1), stop: make(chan struct{}), inFlight: make(map[uint64]time.Time),
	}
}

// close stops monitoring and fails any write that is waiting for space.
func (w *diskWatch) close() { w.stopped.Do(func() { close(w.stop) }) }

// StoreLog implements raft.LogStore.
func (w *diskWatch) StoreLog(l *raft.Log) error { return w.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (w *diskWatch) StoreLogs(logs []*raft.Log) error {
	store := func() error { return w.LogStore.StoreLogs(logs) }
	err := w.try(store)
	if boltfile.Full(err) {
		w.space.releaseReserve(err) // another group may have just released it, so retry regardless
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
	return w.storeVote(func() error { return w.LogStore.Set(key, val) })
}

// SetUint64 implements raft.StableStore.
func (w *diskWatch) SetUint64(key []byte, val uint64) error {
	return w.storeVote(func() error { return w.LogStore.SetUint64(key, val) })
}

// storeVote times a write to the stable store. It retries while the disk is full, until w is closed.
func (w *diskWatch) storeVote(write func() error) error {
	start := time.Now()
	defer func() { w.voteStored(time.Since(start)) }()
	return w.retryWhileFull(func() error { return w.try(write) }, w.stop)
}

// retryWhileFull retries write while the disk is full, until stop is closed.
func (w *diskWatch) retryWhileFull(write func() error, stop <-chan struct{}) error {
	for {
		err := write()
		if !boltfile.Full(err) {
			return err
		}
		if w.space.releaseReserve(err) {
			continue
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-stop:
			return err
		}
	}
}

// try runs one write and records its duration and outcome.
func (w *diskWatch) try(write func() error) error {
	start := time.Now()
	w.mu.Lock()
	w.next++
	id := w.next
	w.inFlight[id] = start
	w.mu.Unlock()
	slow := time.AfterFunc(w.cfg.slowWrite(), func() { wake.Up(w.slow) })

	err := write()

	slow.Stop()
	w.mu.Lock()
	delete(w.inFlight, id)
	switch {
	case err == nil:
		w.notFullLocked()
	case boltfile.Full(err) && (w.fullSince.IsZero() || w.space.hadSpaceSince(w.fullSince)):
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

// checkFull exits the process if the disk has stayed full since a write failed.
func (w *diskWatch) checkFull() {
	w.mu.Lock()
	since := w.fullSince
	if since.IsZero() || w.space.hadSpaceSince(since) {
		// Space was freed, even if nothing has been written since.
		w.notFullLocked()
		w.mu.Unlock()
		return
	}
	w.mu.Unlock()
	w.fatal(fmt.Errorf("the disk of %s has been full for %v", w.dir, time.Since(since).Round(time.Millisecond)))
}

// fatal calls exit at most once, and not after close.
func (w *diskWatch) fatal(reason error) {
	select {
	case <-w.stop:
		return
	default:
	}
	w.exited.Do(func() {
		w.log.Error().Err(reason).Msg("disk failure, exiting")
		w.exit(reason)
	})
}
