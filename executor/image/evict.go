package image

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/covey-dev/covey/internal/filetree"
)

const (
	// keepFree and keepInodes are what unpacked layers leave to Raft and the blob store.
	keepFree   = 224 << 20
	keepInodes = 10_000
	// smallCode is how much code the store unpacks at once, and keeps unused, even on a low disk.
	smallCode = 8 << 20
	// maxUnusedImages bounds the parsed configs that no instance is using.
	maxUnusedImages = 64
	// maxUnusedLinks bounds the hard links in unused directories. Each old version of a function
	// with PyTorch has 50,000, whose directories take 30 MiB and are quickly made again.
	maxUnusedLinks = 100_000
	// collectEvery is how soon the store notices that something else has filled the disk.
	collectEvery = 30 * time.Second
)

// Run evicts unused layers until ctx is done or the store is closed.
func (s *Store) Run(ctx context.Context) {
	tick := time.NewTicker(collectEvery)
	defer tick.Stop()
	for {
		select {
		case <-s.released:
		case <-tick.C:
		case <-ctx.Done():
			return
		case <-s.ctx.Done():
			return
		}
		s.trim(Space{})
	}
}

// trim deletes unused layers in LRU order, until the rest fit in their limit and in half
// of the disk space that is spare after setting aside what is wanted.
func (s *Store) trim(wanted Space) {
	free, inodes := s.free()
	s.mu.Lock()
	unused := maps.Clone(s.layers)
	var idle []string
	for key, e := range s.images {
		switch {
		case e.refs > 0:
			for _, name := range e.names {
				delete(unused, name)
			}
		case s.layers[key] != nil: // a Dir, which has no config to remember
			delete(s.images, key)
		default:
			idle = append(idle, key)
		}
	}
	var kept, code, links int64
	for _, l := range unused {
		kept += l.Bytes
		if l.Height > 0 {
			code += l.Bytes
			links += l.Entries - l.Inodes
		}
	}
	allowed := min(s.limits.unusedBytes, (free+kept-keepFree-wanted.Bytes)/2)
	var trash []string
	count := len(unused)
	older := func(a, b string) int { // a restart forgets the uses, except in a cache
		return cmp.Or(cmp.Compare(unused[a].used, unused[b].used), unused[b].Height-unused[a].Height)
	}
	for _, name := range slices.SortedFunc(maps.Keys(unused), older) {
		fits := kept <= allowed && inodes >= 2*keepInodes+wanted.Inodes
		fits = fits && (s.limits.unusedLayers == 0 || count <= s.limits.unusedLayers)
		if fits && links <= maxUnusedLinks {
			break
		}
		linked := unused[name].Height > 0 && unused[name].Entries > unused[name].Inodes
		if fits && !linked {
			continue
		}
		if unused[name].Height > 0 {
			if code <= smallCode {
				continue
			}
			code -= unused[name].Bytes
			links -= unused[name].Entries - unused[name].Inodes
		}
		count--
		kept = kept - unused[name].Bytes
		inodes = inodes + unused[name].Inodes
		delete(s.layers, name)
		// Rename under the lock, so that the layer can be unpacked again immediately.
		trash = append(trash, s.discard(name), s.discard(name+".json"))
	}
	slices.SortFunc(idle, func(a, b string) int { return cmp.Compare(s.images[b].used, s.images[a].used) })
	for i, key := range idle {
		evicted := func(name string) bool { return unused[name] != nil && s.layers[name] == nil }
		if i >= maxUnusedImages || slices.ContainsFunc(s.images[key].names, evicted) {
			delete(s.images, key)
		}
	}
	s.mu.Unlock()
	s.remove(trash...)
}

// Spare returns the bytes that the disk would have for new layers after evicting the unused ones.
func (s *Store) Spare() uint64 {
	free, _ := s.free()
	s.mu.Lock()
	defer s.mu.Unlock()
	unused := maps.Clone(s.layers)
	for _, e := range s.images {
		if e.refs > 0 {
			for _, name := range e.names {
				delete(unused, name)
			}
		}
	}
	for _, l := range unused {
		free += l.Bytes
	}
	return uint64(max(free-keepFree, 0))
}

// reserve checks that a layer that has taken some space may take more, and evicts unused
// layers if necessary. An app's layers together get at most half of the spare bytes and inodes, because
// a quota can be larger than this node's disk. An image must have the app's turn.
func (s *Store) reserve(l *layer, taken, more Space) error {
	var wanted Space // the new files, and as much again as the app will have
	fits := func() bool {
		bytes, inodes := s.free()
		wanted = taken.Plus(more).Plus(more).Plus(s.restOfApp(l))
		return wanted.Within(Space{Bytes: bytes - keepFree, Inodes: inodes - keepInodes})
	}
	if fits() {
		return nil
	}
	s.trim(wanted)
	if fits() {
		return nil
	}
	return fmt.Errorf("%w: an app's unpacked images or code may take half of the spare space and inodes; delete old versions, or free some disk space for %s", syscall.ENOSPC, s.cfg.Dir)
}

// admitsSmallCode reports whether code of that size may use what the store keeps free, so that functions
// still start on a low disk. Once half of that is gone, only an app with little code in all may.
func (s *Store) admitsSmallCode(l *layer, size Space) bool {
	if size.Bytes > smallCode {
		return false
	}
	bytes, inodes := s.free()
	if bytes >= keepFree/2 && inodes >= keepInodes/2 {
		return true
	}
	return size.Plus(s.restOfApp(l)).Within(Space{Bytes: smallCode, Inodes: inodes})
}

// restOfApp returns the space of the other layers of l's app.
func (s *Store) restOfApp(l *layer) (sum Space) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, other := range s.layers {
		if other != l && other.App == l.App {
			sum = sum.Plus(other.space())
		}
	}
	return sum
}

// diskFree returns what is available on the file system of dir, or plenty if it is unknown.
func diskFree(dir string) (bytes, inodes int64) {
	const plenty = math.MaxInt64 / 4
	var st syscall.Statfs_t
	if syscall.Statfs(dir, &st) != nil {
		return plenty, plenty
	}
	if st.Files == 0 { // btrfs has no fixed number
		st.Ffree = plenty
	}
	return int64(st.Bavail * uint64(st.Bsize)), int64(min(st.Ffree, plenty))
}

// discard moves a file of the store out of the way, and returns the path to remove.
func (s *Store) discard(name string) string {
	path := s.path("trash-" + rand.Text())
	if err := os.Rename(s.path(name), path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		// A full disk may have no room for the new name. Without its record, a layer that
		// is half deleted is never used again.
		s.remove(s.path(name+".json"), s.path(name))
	}
	return path
}

func (s *Store) remove(paths ...string) {
	for _, path := range paths {
		if err := filetree.Remove(path); err != nil {
			s.cfg.Logger.Warn().Str("path", path).Err(err).Msg("cannot remove unpacked layer")
		}
	}
}
