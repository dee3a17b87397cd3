package runtimes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/etxtbsy"
)

// maxUnusedBytes bounds the unpacked code that no instance is using. A lower value
// means more unpacking; a higher one takes disk space from the blob store.
const maxUnusedBytes = 2 << 30

const (
	// keepFree is the disk space that unpacked code leaves to Raft and the blob store.
	keepFree = 224 << 20
	// minRoom lets small functions start even on a low disk.
	minRoom = 8 << 20
)

// codeCache holds directories of unpacked code. It is cleared at startup, so earlier
// corruption on disk does not matter; archives are verified when opened.
type codeCache struct {
	dir  string
	code func(ctx context.Context, digest string) (*os.File, error)
	log  zerolog.Logger
	// limit is Config.MaxCode.
	limit int64

	work  sync.WaitGroup // unpacking; bounded by unpackTimeout
	mu    sync.Mutex
	all   map[string]*codeDir // by digest
	clock uint64              // counts releases
}

// unpackTimeout bounds fetching and unpacking an archive. Only a hung disk or
// unreachable peers should exceed it.
const unpackTimeout = 5 * time.Minute

// codeDir is an unpacked archive.
type codeDir struct {
	digest string
	path   string
	ready  chan struct{} // closed when size and err are set

	size int64
	err  error

	// Guarded by codeCache.mu.
	refs     int
	used     uint64                   // clock at the last release
	caches   map[string]string        // prepared directories, by runtime
	prepared map[string]chan struct{} // by runtime; closed when preparation finishes
}

// newCodeCache clears dir and returns an empty cache.
func newCodeCache(dir string, code func(context.Context, string) (*os.File, error), log zerolog.Logger) (*codeCache, error) {
	if err := removeAll(dir); err != nil {
		return nil, fmt.Errorf("clear code directory: %w", err)
	}
	if err := os.MkdirAll(dir, 0o711); err != nil {
		return nil, fmt.Errorf("create code directory: %w", err)
	}
	return &codeCache{dir: dir, code: code, log: log, all: map[string]*codeDir{}}, nil
}

// removeAll deletes dir, including read-only subdirectories.
func removeAll(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, e := range entries {
		if err := archive.Remove(filepath.Join(dir, e.Name())); err != nil {
			return err
		}
	}
	return os.RemoveAll(dir)
}

// acquire returns the unpacked code for a digest, with that of its dependencies. The caller must release it.
// Concurrent callers share one unpacking, which continues if they cancel.
func (c *codeCache) acquire(ctx context.Context, digest string, dependencies ...string) (*codeDir, error) {
	if digest = strings.Join(append([]string{digest}, dependencies...), "+"); digest == "" || strings.ContainsAny(digest, "/.") {
		return nil, fmt.Errorf("invalid digest %q", digest)
	}
	c.mu.Lock()
	t := c.all[digest]
	if t == nil {
		t = &codeDir{
			// A colon would split the path in lists such as PYTHONPATH.
			digest: digest, path: filepath.Join(c.dir, strings.ReplaceAll(digest, ":", "-")), ready: make(chan struct{}),
			caches: map[string]string{}, prepared: map[string]chan struct{}{},
		}
		c.all[digest] = t
		t.refs++ // fill holds its own reference, because callers may cancel
		c.work.Go(func() { c.fill(context.WithoutCancel(ctx), t) })
	}
	t.refs++
	c.mu.Unlock()
	select {
	case <-t.ready:
	case <-ctx.Done():
		c.release(t)
		return nil, fmt.Errorf("wait for code: %w", context.Cause(ctx))
	}
	if t.err != nil {
		c.release(t)
		return nil, t.err
	}
	return t, nil
}

// fill unpacks t and drops its reference. An error goes to all current waiters and is
// not cached.
func (c *codeCache) fill(ctx context.Context, t *codeDir) {
	ctx, cancel := context.WithTimeout(ctx, unpackTimeout)
	defer cancel()
	t.size, t.err = c.unpack(ctx, t)
	c.mu.Lock()
	if t.err != nil {
		delete(c.all, t.digest)
	}
	c.releaseLocked(t) // before the waiters wake, so that their releases decide the LRU order
	close(t.ready)
	c.mu.Unlock()
	c.trim()
}

func (c *codeCache) unpack(ctx context.Context, t *codeDir) (int64, error) {
	var parts []*io.SectionReader
	for digest := range strings.SplitSeq(t.digest, "+") {
		code, err := c.code(ctx, digest)
		if err != nil {
			return 0, fmt.Errorf("open code: %w", err)
		}
		defer code.Close() // read only
		info, err := code.Stat()
		if err != nil {
			return 0, fmt.Errorf("open code: %w", err)
		}
		parts = append(parts, io.NewSectionReader(code, 0, info.Size()))
	}
	limits, allowed := archive.DefaultLimits(), cmp.Or(c.limit, archive.MaxBytes)
	limits.Bytes = min(allowed, c.room(0))
	err := archive.Unpack(ctx, parts[0], parts[0].Size(), t.path, limits, parts[1:]...)
	switch {
	case errors.Is(err, errdefs.ErrTooLarge) && limits.Bytes < allowed:
		return 0, fmt.Errorf("unpack code: %w; free some disk space for %s", err, c.dir)
	case errors.Is(err, errdefs.ErrTooLarge):
		return 0, fmt.Errorf("%w: %w; leave files out with .coveyignore, or raise the nodes' --max-code", ErrCode, err)
	case errors.Is(err, archive.ErrNotZip), errors.Is(err, archive.ErrRefused):
		return 0, fmt.Errorf("%w: %w", ErrCode, err)
	case err != nil:
		return 0, fmt.Errorf("unpack code: %w", err)
	}
	size, programs, err := scanDir(t.path)
	etxtbsy.Settle(programs...)
	return size, err
}

// room returns half of the disk space that is spare once reclaimable bytes are deleted.
func (c *codeCache) room(reclaimable int64) int64 {
	var st syscall.Statfs_t
	if syscall.Statfs(c.dir, &st) != nil {
		return maxUnusedBytes
	}
	return max((int64(st.Bavail*uint64(st.Bsize))+reclaimable-keepFree)/2, minRoom)
}

// scanDir returns the total size of the files under dir and the paths of the
// executables.
func scanDir(dir string) (size int64, programs []string, err error) {
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		size += info.Size()
		if info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
			programs = append(programs, path)
		}
		return nil
	})
	if err != nil {
		return 0, nil, fmt.Errorf("measure code: %w", err)
	}
	return size, programs, nil
}

// release drops a reference from acquire.
func (c *codeCache) release(t *codeDir) {
	c.mu.Lock()
	c.releaseLocked(t)
	c.mu.Unlock()
	c.trim()
}

func (c *codeCache) releaseLocked(t *codeDir) {
	c.clock++
	t.refs--
	t.used = c.clock
}

// trim deletes unused directories in LRU order until the rest fit in maxUnusedBytes
// and on the disk.
func (c *codeCache) trim() {
	c.mu.Lock()
	var idle []*codeDir
	var kept int64
	for _, t := range c.all {
		if t.refs == 0 {
			idle = append(idle, t)
			kept += t.size
		}
	}
	slices.SortFunc(idle, func(a, b *codeDir) int { return int(int64(a.used) - int64(b.used)) })
	var gone []string
	allowed := min(maxUnusedBytes, c.room(kept))
	for _, t := range idle {
		if kept <= allowed {
			break
		}
		kept -= t.size
		delete(c.all, t.digest)
		// Rename under the lock, so that the same code can be unpacked again
		// immediately.
		old := t.path + ".old"
		if err := os.Rename(t.path, old); err != nil {
			c.log.Warn().Str("digest", t.digest).Err(err).Msg("cannot rename unpacked code")
			continue
		}
		gone = append(gone, old)
		for _, cache := range t.caches {
			gone = append(gone, cache)
		}
	}
	c.mu.Unlock()
	for _, path := range gone {
		if err := archive.Remove(path); err != nil {
			c.log.Warn().Str("path", path).Err(err).Msg("cannot remove unpacked code")
		}
	}
}

// cache returns the directory prepared for a runtime, or "".
func (c *codeCache) cache(t *codeDir, runtime string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return t.caches[runtime]
}

// beginPrepare reports whether the caller is the first to prepare t for a runtime. If
// so, the caller holds a reference and must call finishPrepare, which closes done.
func (c *codeCache) beginPrepare(t *codeDir, runtime string) (mine bool, done <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if claim := t.prepared[runtime]; claim != nil {
		return false, claim
	}
	claim := make(chan struct{})
	t.prepared[runtime] = claim
	t.refs++
	return true, claim
}

// finishPrepare records the result of a preparation. An empty path means that it
// failed; unless retry is set, it is not attempted again.
func (c *codeCache) finishPrepare(t *codeDir, runtime, path string, retry bool) {
	c.mu.Lock()
	if path != "" {
		t.caches[runtime] = path
	}
	close(t.prepared[runtime])
	if retry {
		delete(t.prepared, runtime)
	}
	c.mu.Unlock()
	c.release(t)
}
