package raftgroup

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
)

// minFree is the free space below which a disk that refused a write still counts
// as full.
const minFree = 1 << 20

// diskSpace watches the room on a node's disk, and keeps a reserve file there to be
// given up when it is full. All groups of a node share one: a reserve each would keep
// a small disk low for ever.
type diskSpace struct {
	cfg     DiskConfig
	dir     string
	log     zerolog.Logger
	reserve *reserve
	low     atomic.Bool
	free    atomic.Int64
	room    atomic.Pointer[time.Time] // when there last was some

	stop    chan struct{}
	stopped sync.Once
	wg      sync.WaitGroup
}

// newDiskSpace begins to watch the disk of a directory; close ends it.
func newDiskSpace(dir string, cfg DiskConfig, log zerolog.Logger) *diskSpace {
	if cfg.Free == nil {
		cfg.Free = freeSpace
	}
	s := &diskSpace{cfg: cfg, dir: dir, log: log, reserve: newReserve(dir, cfg.Reserve), stop: make(chan struct{})}
	s.wg.Go(s.watch)
	return s
}

func (s *diskSpace) close() {
	s.stopped.Do(func() { close(s.stop) })
	s.wg.Wait()
}

// giveUp frees the reserve, if there is one left, and reports whether that gave space.
func (s *diskSpace) giveUp(cause error) bool {
	if !s.reserve.giveUp() {
		return false
	}
	s.log.Warn().Err(cause).Msg("disk full, reserve file given up")
	return true
}

// roomAfter reports whether there has been room since a moment.
func (s *diskSpace) roomAfter(t time.Time) bool {
	room := s.room.Load()
	return room != nil && room.After(t)
}

// watch keeps the watermark and the reserve file. It ends with close.
func (s *diskSpace) watch() {
	tick := time.NewTicker(min(time.Second, max(s.cfg.FullMax/10, time.Millisecond)))
	defer tick.Stop()
	for {
		s.look()
		select {
		case <-s.stop:
			return
		case <-tick.C:
		}
	}
}

// look runs on watch's goroutine only. Any of its calls may hang on a frozen file
// system, which is why nobody waits for it.
func (s *diskSpace) look() {
	free, err := s.cfg.Free(s.dir)
	if err != nil {
		s.log.Warn().Err(err).Msg("free space unknown")
		return
	}
	s.free.Store(free)
	if free >= minFree {
		now := time.Now()
		s.room.Store(&now)
	}
	if low := free < s.cfg.Low; low != s.low.Swap(low) {
		s.log.Warn().Int64("free_bytes", free).Bool("low", low).Msg("disk space crossed the watermark")
	}
	if free < s.cfg.Low+s.cfg.Reserve {
		return
	}
	if err := s.reserve.take(); err != nil {
		s.log.Warn().Err(err).Msg("reserve file not made")
	}
}
