package raftgroup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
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

// reserve is a file that only takes up space, so that there is some to give when
// the disk is full.
type reserve struct {
	path string
	size int64

	mu sync.Mutex // held during file operations; only rare callers meet here
}

// newReserve touches no disk; a size of 0 makes a reserve that holds nothing.
func newReserve(dir string, size int64) *reserve {
	return &reserve{path: filepath.Join(dir, reserveFile), size: size}
}

// take makes the file unless it exists whole.
func (r *reserve) take() error {
	if r.size == 0 {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if info, err := os.Stat(r.path); err == nil && info.Size() == r.size {
		return nil
	}
	if err := allocate(r.path, r.size); err != nil {
		// Half a reserve would be taken for a whole one by nobody, but uses space.
		_ = os.Remove(r.path)
		return fmt.Errorf("make reserve file: %w", err)
	}
	return nil
}

// giveUp removes the file and reports whether that gave space.
func (r *reserve) giveUp() bool {
	if r.size == 0 {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return os.Remove(r.path) == nil
}

// allocate makes a file of real blocks, not a hole.
func allocate(path string, size int64) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	err = reserveBlocks(f, size)
	if errors.Is(err, errors.ErrUnsupported) {
		err = writeZeros(f, size)
	}
	return errors.Join(err, f.Close())
}

// writeZeros is for file systems that cannot allocate.
func writeZeros(f *os.File, size int64) error {
	zeros := make([]byte, 1<<20)
	for size > 0 {
		n, err := f.Write(zeros[:min(size, int64(len(zeros)))])
		if err != nil {
			return err
		}
		size -= int64(n)
	}
	return f.Sync()
}
