package builder

import (
	"crypto/rand"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// This file keeps the archives of parts for [Options.KeepParts]. Each is named after the stamp of its files.

// maxKeptParts limits all those archives together, and maxKeptPart limits one.
const maxKeptParts, maxKeptPart = 2 << 30, 256 << 20

// packedDir returns their directory, or "" if there is no build cache.
func packedDir() string {
	records := recordsDir()
	if records == "" {
		return ""
	}
	return filepath.Join(filepath.Dir(records), "packed")
}

// restore takes the part's archive from the cache into dir, and reports whether it was there and complete.
func (p *packer) restore(dir string, size uint64) bool {
	to := filepath.Join(dir, p.stamp+".zip")
	_ = os.Remove(to) // another platform may have the same part
	if !restore(packedDir(), p.stamp, to) {
		return false
	}
	if info, err := os.Stat(to); err != nil || uint64(info.Size()) != size {
		return false
	}
	_ = os.Chtimes(filepath.Join(packedDir(), p.stamp), time.Time{}, time.Now()) // otherwise it is evicted early
	p.spool = to
	return true
}

// keep puts the part's archive into the cache, if its stamp can be trusted. If that fails, the next run packs it again.
func (p *packer) keep() {
	dir := packedDir()
	if p.record == "" || p.spool == "" || os.MkdirAll(dir, 0o700) != nil {
		return
	}
	if partial := filepath.Join(dir, rand.Text()); linkOrCopy(p.spool, partial) == nil {
		_ = os.Rename(partial, filepath.Join(dir, p.stamp))
	}
}

// prunePacked deletes the archives that have expired, and the least recently used ones beyond a limit.
func prunePacked(dir string, limit int64) {
	entries, _ := os.ReadDir(dir) // pruning is best effort
	var files []fs.FileInfo
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			files = append(files, info)
		}
	}
	slices.SortFunc(files, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	var total int64
	for _, f := range files {
		total += f.Size()
		if total > limit || time.Since(f.ModTime()) > cacheTTL {
			_ = os.Remove(filepath.Join(dir, f.Name()))
		}
	}
}
