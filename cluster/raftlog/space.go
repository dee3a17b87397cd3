package raftlog

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rs/zerolog"
)

// minFree is the free space below which a disk that refused a write still counts
// as full.
const minFree = 1 << 20

// Space monitors free disk space and maintains a reserve file to delete when the
// disk fills. All groups on a node share one, because separate reserves could keep a
// small disk permanently low.
type Space struct {
	cfg      DiskConfig
	dir      string
	log      zerolog.Logger
	reserve  *reserve
	low      atomic.Bool
	free     atomic.Int64
	lent     atomic.Pointer[func() int64]
	lastFree atomic.Pointer[time.Time] // last time the disk had free space

	stop    chan struct{}
	stopped sync.Once
	wg      sync.WaitGroup
}

// NewSpace monitors dir's disk until close is called.
func NewSpace(dir string, cfg DiskConfig, log zerolog.Logger) *Space {
	if cfg.Free == nil {
		cfg.Free = FreeSpace
	}
	s := &Space{cfg: cfg, dir: dir, log: log, reserve: newReserve(dir, cfg.Reserve), stop: make(chan struct{})}
	s.wg.Go(s.watch)
	return s
}

// Close stops monitoring.
func (s *Space) Close() {
	s.stopped.Do(func() { close(s.stop) })
	s.wg.Wait()
}

// Free returns the free bytes as of the last second. It does not block.
func (s *Space) Free() int64 { return s.free.Load() }

// Measure returns the free bytes now, or Free if that fails. It can hang on a frozen file system.
func (s *Space) Measure() int64 {
	free, err := s.cfg.Free(s.dir)
	if err != nil {
		return s.Free()
	}
	return free
}

// DiskUsage returns the space that the files under dir take. It skips those that it cannot read.
func DiskUsage(dir string) (bytes int64) {
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		var info syscall.Stat_t
		if syscall.Lstat(path, &info) == nil && info.Mode&syscall.S_IFMT == syscall.S_IFREG {
			bytes += info.Blocks * 512
		}
		return nil
	})
	return bytes
}

// Lend lets temporary copies reach below the watermark, down to Margin. They would otherwise stop all
// writes beside a large state. size returns the bytes that they take now.
func (s *Space) Lend(size func() int64) { s.lent.Store(&size) }

// Margin returns the free space that writes need beside such copies.
func (s *Space) Margin() int64 { return s.cfg.Low / 8 }

func (s *Space) lentBytes() int64 {
	if size := s.lent.Load(); size != nil {
		return (*size)()
	}
	return 0
}

// Low reports whether the free space is below the watermark.
func (s *Space) Low() bool { return s.low.Load() }

// releaseReserve deletes the reserve file and reports whether it existed.
func (s *Space) releaseReserve(cause error) bool {
	if !s.reserve.release() {
		return false
	}
	s.log.Warn().Err(cause).Msg("disk full, deleted reserve file")
	return true
}

// hadSpaceSince reports whether the disk had free space at any time after t.
func (s *Space) hadSpaceSince(t time.Time) bool {
	room := s.lastFree.Load()
	return room != nil && room.After(t)
}

// watch polls the disk until close is called.
func (s *Space) watch() {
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
func (s *Space) poll() {
	lent := s.lentBytes()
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
	lent = max(lent, s.lentBytes()) // a copy may have come or gone meanwhile
	if low := free+lent < s.cfg.Low || free < s.Margin(); low != s.low.Swap(low) {
		s.log.Warn().Int64("free_bytes", free).Bool("low", low).Msg("disk space crossed the watermark")
	}
	if free < s.cfg.Low+s.cfg.Reserve {
		return
	}
	if err := s.reserve.create(); err != nil {
		s.log.Warn().Err(err).Msg("failed to create reserve file")
	}
}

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
