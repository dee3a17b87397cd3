package workerd

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
)

const (
	cacheFolder = "cache"
	// maxCache bounds the cache of one instance, and with that the time that a trim takes.
	maxCache = 64 << 20
	// cacheParts keeps the cache to this fraction of the instance's memory, and of its scratch disk.
	cacheParts = 8
	// cachePage is the unit in which files take space. cache.js counts it too.
	cachePage = 4096
	// trimInterval can be long, because only the entries of other instances cause a trim.
	trimInterval = 5 * time.Second
)

// cache is the folder in which the engine keeps the entries of the Cache API. The engine never evicts one, so
// cache.js evicts what its instance has stored. In a cluster of the engine, entries live on any instance and outlast
// the one that stored them. The trim removes those as a last resort, because the engine logs each file that it misses.
type cache struct {
	dir   string
	limit int64
	// folders holds the modification times that the last trim saw.
	folders map[string]time.Time
}

// newCache creates the folder. memory is the instance's limit, or 0.
func newCache(dir string, memory uint64) (*cache, error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	var disk syscall.Statfs_t
	if err := syscall.Statfs(dir, &disk); err != nil {
		return nil, err
	}
	c := &cache{dir: dir, limit: maxCache}
	for _, room := range []uint64{memory, disk.Blocks * uint64(disk.Bsize)} {
		if room > 0 {
			c.limit = min(c.limit, int64(room/cacheParts))
		}
	}
	return c, nil
}

// allowance is how many bytes cache.js keeps. The rest of the limit is for an uneven share of a cluster's entries.
func (c *cache) allowance() int64 { return c.limit / 2 }

// run keeps the cache within its limit until ctx ends.
func (c *cache) run(ctx context.Context) {
	for backoff.Tick(ctx, trimInterval) {
		if c.changed() {
			c.trim()
		}
	}
}

// changed spares an idle instance a look at each entry.
func (c *cache) changed() bool {
	for path, seen := range c.folders {
		if info, err := os.Lstat(path); err != nil || !info.ModTime().Equal(seen) {
			return true
		}
	}
	return len(c.folders) == 0
}

// trim removes the oldest entries until the rest fits. The engine changes the folder meanwhile, so errors are expected.
func (c *cache) trim() {
	type entry struct {
		path     string
		size     int64
		modified time.Time
	}
	var entries []entry
	var total int64
	c.folders = map[string]time.Time{}
	_ = filepath.WalkDir(c.dir, func(path string, _ fs.DirEntry, _ error) error {
		info, _ := os.Lstat(path) // WalkDir lists a folder afterwards, so the next trim sees what this one misses
		if info == nil {
			return nil
		}
		if info.IsDir() {
			c.folders[path] = info.ModTime()
		}
		// The engine needs its locks, and all folders but those of caches.open, which have a digest as their name.
		lasting := info.IsDir() && len(info.Name()) != hex.EncodedLen(sha256.Size)
		if lasting || strings.HasSuffix(path, "lock") {
			return nil
		}
		size := (info.Size()/cachePage + 1) * cachePage
		entries = append(entries, entry{path, size, info.ModTime()})
		total += size
		return nil
	})
	slices.SortFunc(entries, func(a, b entry) int { return a.modified.Compare(b.modified) })
	for _, e := range entries {
		if total > c.limit && os.Remove(e.path) == nil {
			total -= e.size
		}
	}
}
