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

// diskSpace monitors free disk space and maintains a reserve file to delete when the
// disk fills. All groups on a node share one, because separate reserves could keep a
// small disk permanently low.
type diskSpace struct {
	cfg      DiskConfig
	dir      string
	log      zerolog.Logger
	reserve  *reserve
	low      atomic.Bool
	free     atomic.Int64
	lastFree atomic.Pointer[time.Time] // last time the disk had free space

	stop    chan struct{}
	stopped sync.Once
	wg      sync.WaitGroup
}

// newDiskSpace monitors dir's disk until close is called.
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

// releaseReserve deletes the reserve file and reports whether it existed.
func (s *diskSpace) releaseReserve(cause error) bool {
	if !s.reserve.release() {
		return false
	}
	s.log.Warn().Err(cause).Msg("disk full, deleted reserve file")
	return true
}

// hadSpaceSince reports whether the disk had free space at any time after t.
func (s *diskSpace) hadSpaceSince(t time.Time) bool {
	room := s.lastFree.Load()
	return room != nil && room.After(t)
}

// watch polls the disk until close is called.
func (s *diskSpace) watch() {
	tick := time.NewTicker(min(time.Second, max(s.cfg.FullMax/10, time.Millisecond)))
	defer tick.Stop()
	for {
		s.poll()
		select {
		case <-s.stop:
			return
		case <-tick.C:
		}
	}
}

// poll updates the watermark state and recreates the reserve file. It can hang on a
// frozen file system, so only watch's goroutine calls it.
func (s *diskSpace) poll() {
	free, err := s.cfg.Free(s.dir)
	if err != nil {
		s.log.Warn().Err(err).Msg("failed to read free disk space")
		return
	}
	s.free.Store(free)
	if free >= minFree {
		now := time.Now()
		s.lastFree.Store(&now)
	}
	if low := free < s.cfg.Low; low != s.low.Swap(low) {
		s.log.Warn().Int64("free_bytes", free).Bool("low", low).Msg("disk space crossed the watermark")
	}
	if free < s.cfg.Low+s.cfg.Reserve {
		return
	}
	if err := s.reserve.create(); err != nil {
		s.log.Warn().Err(err).Msg("failed to create reserve file")
	}
}

// DiskFree returns the free bytes on the disk, as of the last second. It does not block.
func (g *Group) DiskFree() int64 { return g.space.free.Load() }

// NearWatermark reports whether less than twice DiskConfig.Low is free.
func (g *Group) NearWatermark() bool { return g.space.free.Load() < 2*g.space.cfg.Low }

// reserve is a ballast file that can be deleted to free space.
type reserve struct {
	path string
	size int64

	mu sync.Mutex // held during file operations; rarely contended
}

// newReserve returns a reserve without creating its file. A size of 0 disables it.
func newReserve(dir string, size int64) *reserve {
	return &reserve{path: filepath.Join(dir, reserveFile), size: size}
}

// create creates the file unless it already has the right size.
func (r *reserve) create() error {
	if r.size == 0 {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if info, err := os.Stat(r.path); err == nil && info.Size() == r.size {
		return nil
	}
	if err := allocate(r.path, r.size); err != nil {
		// Do not waste space on a partial file.
		_ = os.Remove(r.path)
		return fmt.Errorf("create reserve file: %w", err)
	}
	return nil
}

// release deletes the file and reports whether it existed.
func (r *reserve) release() bool {
	if r.size == 0 {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return os.Remove(r.path) == nil
}

// allocate creates a non-sparse file.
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

// writeZeros is the fallback for file systems without fallocate.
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
