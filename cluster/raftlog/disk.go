package raftlog

import (
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/internal/boltfile"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/wake"
)

// DiskConfig configures disk monitoring.
type DiskConfig struct {
	// StallMax is how long a leader's write may hang before the process exits, if other voters
	// can take over. A write that takes a twentieth of it is slow.
	StallMax time.Duration
	// FullMax is how long the disk may stay full before the process exits.
	FullMax time.Duration
	// Reserve is the size of a file that is deleted when the disk fills, so that the
	// group can keep writing while space is freed. 0 disables it.
	Reserve int64
	// Low is the free-space watermark below which client proposals are rejected. 0
	// disables it.
	Low int64
	// Free returns the free bytes on dir's file system. Nil asks the operating system.
	Free func(dir string) (int64, error)
	// Wrap, if set, wraps the log store underneath the disk monitor. Tests use it to
	// inject faults.
	Wrap func(LogStore) LogStore
}

// DefaultDisk returns the limits of a production node.
func DefaultDisk() DiskConfig {
	return DiskConfig{
		StallMax: 5 * time.Second,
		FullMax:  30 * time.Second,
		Reserve:  64 << 20,
		Low:      192 << 20,
	}
}

// Validate accepts zero where it disables a feature.
func (d *DiskConfig) Validate() error {
	var errs errdefs.Problems
	errs.Check(d.StallMax > 0, "field Disk.StallMax is %v, must be positive", d.StallMax)
	errs.Check(d.FullMax > 0, "field Disk.FullMax is %v, must be positive", d.FullMax)
	errs.Check(d.Reserve >= 0 && d.Low >= 0, "fields Disk.Reserve (%d) and Disk.Low (%d) must not be negative", d.Reserve, d.Low)
	return errs.Err()
}

// SlowWrite returns the duration from which a write is slow.
func (d *DiskConfig) SlowWrite() time.Duration { return d.StallMax / 20 }

// Watch wraps the log store and monitors writes. It releases the reserve file when
// the disk fills, signals slow writes, and exits the process if the disk stays full.
//
// Raft panics if it cannot store its term, so stable store writes wait for space.
// Appends fail after one retry, which makes a leader step down.
type Watch struct {
	LogStore
	cfg     DiskConfig
	dir     string
	log     zerolog.Logger
	exit    func(error)
	Written prometheus.Observer // may be nil
	Full    prometheus.Counter  // may be nil
	space   *Space
	// VoteStored gets the duration of each write to the stable store.
	VoteStored func(time.Duration)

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

var _ LogStore = (*Watch)(nil)

// NewWatch wraps a store. It does no work while the store is idle.
func NewWatch(inner LogStore, dir string, space *Space, exit func(error)) *Watch {
	return &Watch{
		LogStore: inner, cfg: space.cfg, dir: dir, log: space.log, exit: exit, space: space, VoteStored: func(time.Duration) {},
		slow: make(chan struct{}, 1), stop: make(chan struct{}), inFlight: make(map[uint64]time.Time),
	}
}

// Close stops monitoring and fails any write that is waiting for space.
func (w *Watch) Close() { w.stopped.Do(func() { close(w.stop) }) }

// StoreLog implements raft.LogStore.
func (w *Watch) StoreLog(l *raft.Log) error { return w.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (w *Watch) StoreLogs(logs []*raft.Log) error {
	store := func() error { return w.LogStore.StoreLogs(logs) }
	err := w.try(store)
	if boltfile.Full(err) {
		w.space.releaseReserve(err) // another group may have just released it, so retry regardless
		err = w.try(store)
	}
	return err
}

// DeleteRange implements raft.LogStore.
func (w *Watch) DeleteRange(first, last uint64) error {
	return w.try(func() error { return w.LogStore.DeleteRange(first, last) })
}

// Set implements raft.StableStore.
func (w *Watch) Set(key, val []byte) error {
	return w.storeVote(func() error { return w.LogStore.Set(key, val) })
}

// SetUint64 implements raft.StableStore.
func (w *Watch) SetUint64(key []byte, val uint64) error {
	return w.storeVote(func() error { return w.LogStore.SetUint64(key, val) })
}

// storeVote times a write to the stable store. It retries while the disk is full, until w is closed.
func (w *Watch) storeVote(write func() error) error {
	start := time.Now()
	defer func() { w.VoteStored(time.Since(start)) }()
	return w.RetryWhileFull(func() error { return w.try(write) }, w.stop)
}

// RetryWhileFull retries write while the disk is full, until stop is closed.
func (w *Watch) RetryWhileFull(write func() error, stop <-chan struct{}) error {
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
func (w *Watch) try(write func() error) error {
	start := time.Now()
	w.mu.Lock()
	w.next++
	id := w.next
	w.inFlight[id] = start
	w.mu.Unlock()
	slow := time.AfterFunc(w.cfg.SlowWrite(), func() { wake.Up(w.slow) })

	err := write()

	slow.Stop()
	w.mu.Lock()
	delete(w.inFlight, id)
	switch {
	case err == nil:
		w.notFullLocked()
	case boltfile.Full(err) && (w.fullSince.IsZero() || w.space.hadSpaceSince(w.fullSince)):
		w.notFullLocked()
		w.overdue = time.AfterFunc(w.cfg.FullMax, w.checkFull)
		w.fullSince = start
	}
	w.mu.Unlock()
	if w.Written != nil {
		w.Written.Observe(time.Since(start).Seconds())
	}
	if boltfile.Full(err) && w.Full != nil {
		w.Full.Inc()
	}
	return err
}

func (w *Watch) notFullLocked() {
	if w.overdue != nil {
		w.overdue.Stop()
	}
	w.fullSince = time.Time{}
	w.overdue = nil
}

// Probe makes a synced write, to measure the disk.
func (w *Watch) Probe() error {
	return w.try(func() error { return w.LogStore.SetUint64([]byte("DiskProof"), 1) })
}

// Slow receives a value when a write has become slow.
func (w *Watch) Slow() <-chan struct{} { return w.slow }

// Stalled returns how long the oldest running write has been running.
func (w *Watch) Stalled() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	var longest time.Duration
	for _, start := range w.inFlight {
		longest = max(longest, time.Since(start))
	}
	return longest
}

// checkFull exits the process if the disk has stayed full since a write failed.
func (w *Watch) checkFull() {
	w.mu.Lock()
	since := w.fullSince
	if since.IsZero() || w.space.hadSpaceSince(since) {
		// Space was freed, even if nothing has been written since.
		w.notFullLocked()
		w.mu.Unlock()
		return
	}
	w.mu.Unlock()
	w.Fatal(fmt.Errorf("the disk of %s has been full for %v", w.dir, time.Since(since).Round(time.Millisecond)))
}

// Fatal calls exit at most once, and not after close.
func (w *Watch) Fatal(reason error) {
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
