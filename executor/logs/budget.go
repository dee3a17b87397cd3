package logs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
)

// The default of Config.Bytes is this part of the disk, up to maxDefaultBytes.
const diskParts, maxDefaultBytes = 20, 1 << 30

// budget counts the bytes of each log on disk. It is safe for concurrent use.
type budget struct {
	limit int64

	mu    sync.Mutex
	total int64            // guarded by mu
	sizes map[string]int64 // guarded by mu; by directory
}

func openBudget(dir string, limit int64) (*budget, error) {
	if limit == 0 {
		var disk syscall.Statfs_t
		if err := syscall.Statfs(dir, &disk); err != nil {
			return nil, err
		}
		limit = min(max(int64(disk.Blocks)*int64(disk.Bsize)/diskParts, MinBytes), maxDefaultBytes)
	}
	b := &budget{limit: limit, sizes: map[string]int64{}}
	return b, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".log" {
			return nil // what cannot be listed cannot be deleted either
		}
		if info, err := entry.Info(); err == nil && info.Mode().IsRegular() {
			b.add(filepath.Dir(path), info.Size())
		}
		return nil
	})
}

func (b *budget) add(dir string, bytes int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.sizes[dir] += bytes
	b.total += bytes
}

func (b *budget) forget(dir string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.total -= b.sizes[dir]
	delete(b.sizes, dir)
}

// victim returns the directory of the largest log, or "" if all fit.
func (b *budget) victim() (largest string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.total <= b.limit {
		return ""
	}
	for dir, size := range b.sizes {
		if size > b.sizes[largest] {
			largest = dir
		}
	}
	return largest
}

// evict deletes old segments until the logs fit. Each comes from the log that is then the largest, so a
// function keeps all its lines while it uses less than an equal share (max-min fairness).
func (s *Store) evict() {
	if s.budget.victim() == "" {
		return
	}
	s.mu.Lock() // no log can be opened meanwhile
	defer s.mu.Unlock()
	for dir := s.budget.victim(); dir != ""; dir = s.budget.victim() {
		l := &functionLog{s: s, dir: dir}
		for _, open := range s.functions {
			if open.dir == dir {
				l = open
			}
		}
		if err := l.dropOldest(); err != nil {
			s.log.Warn().Str("path", dir).Err(err).Msg("cannot delete old function log")
			s.budget.forget(dir) // or every line would try again
		}
	}
}

// dropOldest deletes a segment. The gap in the numbers is what tells a reader that lines are gone.
func (l *functionLog) dropOldest() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	numbers, err := l.numbers()
	if err != nil || len(numbers) == 0 {
		l.s.budget.forget(l.dir)
		return err
	}
	oldest := l.path(numbers[0])
	info, err := os.Stat(oldest)
	if err != nil {
		return err
	}
	if len(numbers) == 1 {
		defer l.s.budget.forget(l.dir)
		if err := errors.Join(l.closeLocked(), os.WriteFile(l.path(numbers[0]+1), nil, 0o600)); err != nil {
			return err
		}
	}
	l.s.budget.add(l.dir, -info.Size())
	return os.Remove(oldest)
}
