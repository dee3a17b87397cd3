package blob

import (
	"cmp"
	"context"
	"io"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/internal/backoff"
)

const (
	// migrateEvery is the interval at which a node looks for blobs that the remote store may lack.
	migrateEvery = 5 * time.Second
	// uploadErrorTime is how long Usage reports a failed upload that no other has followed.
	uploadErrorTime = time.Minute
	// listAllAbove is the number of blobs above which one listing replaces a lookup for each.
	listAllAbove = 100
	// An eviction frees an extra 1/evictFraction of the cache, so that few writes pay for one.
	evictFraction = 10
)

// Usage describes the blobs on one node.
type Usage struct {
	// Bytes is the size of all of them.
	Bytes int64
	// Pending counts those that are not known to be in the remote store, and PendingBytes is their size.
	Pending, PendingBytes int64
	// Err is why the last migration or a recent last upload failed, or nil.
	Err error
}

// Usage returns the cache's size and the migration's progress.
func (s *Store) Usage() Usage {
	remote := s.usesRemote()
	s.mu.Lock()
	defer s.mu.Unlock()
	u := Usage{Err: s.migrateErr}
	if u.Err == nil && time.Since(s.uploadTime) < uploadErrorTime {
		u.Err = s.uploadErr
	}
	for _, e := range s.entries {
		u.Bytes += e.size
		if remote && !s.dispensableLocked(e) {
			u.Pending = u.Pending + 1
			u.PendingBytes = u.PendingBytes + e.size
		}
	}
	return u
}

// hold keeps d in the cache until release is called. Unlike a pin, which may cover more
// than the cache holds, it lasts only until a file is open.
func (s *Store) hold(d Digest) (release func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held[d]++
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.held[d]--
		if s.held[d] == 0 {
			delete(s.held, d)
		}
		if e := s.entries[d]; e != nil {
			e.used = time.Now().UnixNano()
		}
	}
}

// cache commits a staged blob that the remote store has.
func (s *Store) cache(ctx context.Context, st *tempBlob, d Digest) error {
	defer s.hold(d)()
	if err := st.commit(ctx, d); err != nil {
		return err
	}
	s.markRemote(d, st.size)
	return nil
}

// makeRoom accounts for a blob that was just cached, and evicts others if the cache is full.
func (s *Store) makeRoom(d Digest, size int64) {
	defer s.hold(d)()
	if s.room.Add(-size) < 0 {
		s.evict(0)
	}
}

// diskIsCache reports whether writes are durable without this node's disk.
func (s *Store) diskIsCache() bool { return s.cfg.CacheOnly || s.usesRemote() }

// dispensableLocked reports whether nothing depends on a local blob.
func (s *Store) dispensableLocked(e *entry) bool { return s.cfg.CacheOnly || e.remote }

// markRemote records that the remote store has a copy of d, and reports whether its size is right.
func (s *Store) markRemote(d Digest, size int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.entries[d]
	if e == nil || e.size != size {
		return false
	}
	e.remote = true
	return true
}

// unmarkRemote makes the migration look at d again, and keeps it from eviction until then.
func (s *Store) unmarkRemote(d Digest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.entries[d]; e != nil {
		e.remote = false
	}
}

// evict deletes the least recently used blobs until the cache fits Config.CacheMax and has shrunk
// by at least need bytes. It spares Config.Keep, and every blob that is not dispensable.
func (s *Store) evict(need int64) {
	if !s.diskIsCache() {
		return
	}
	s.evicting.Lock()
	defer s.evicting.Unlock()
	_, total := s.Len()
	slack := s.cfg.CacheMax / evictFraction
	if total > s.cfg.CacheMax {
		need = max(need, total-s.cfg.CacheMax+slack)
	}
	for _, d := range s.evictable(need) {
		if need <= 0 {
			break
		}
		// As in remove, unlink under the mutex. A file that returns after a crash does no harm.
		s.mu.Lock()
		e := s.entries[d]
		cached := e != nil && s.dispensableLocked(e)
		if cached && s.held[d] == 0 && s.fs.Remove(s.path(d)) == nil {
			delete(s.entries, d)
			need = need - e.size
			total = total - e.size
			s.metrics.evicted.Inc()
		}
		s.mu.Unlock()
	}
	if total > s.cfg.CacheMax {
		s.room.Store(slack) // trying again at once would be futile
	} else {
		s.room.Store(s.cfg.CacheMax - total)
	}
}

// evictable returns the candidates for freeing need bytes, the least recently used first.
func (s *Store) evictable(need int64) (order []Digest) {
	if need <= 0 {
		return nil
	}
	used := map[Digest]int64{}
	s.mu.Lock()
	for d, e := range s.entries {
		if s.dispensableLocked(e) {
			used[d] = e.used
		}
	}
	s.mu.Unlock()
	for d := range s.cfg.Keep() {
		delete(used, d)
	}
	for d := range used {
		order = append(order, d)
	}
	slices.SortFunc(order, func(a, b Digest) int { return cmp.Compare(used[a], used[b]) })
	return order
}

func (s *Store) migrateLoop(ctx context.Context) {
	for ok := true; ok; ok = backoff.Sleep(ctx, migrateEvery) {
		if !s.diskIsCache() {
			continue
		}
		err := s.Migrate(ctx)
		s.mu.Lock()
		before := s.migrateErr
		s.migrateErr = err
		s.mu.Unlock()
		if err != nil && before == nil && ctx.Err() == nil {
			s.log.Warn().Err(err).Msg("failed to move blobs to the blob store")
		}
	}
}

// Migrate uploads the local blobs that the remote store lacks, and trims the cache. It keeps no
// record of its progress: after a restart, the store's listing says what is left. Run calls it.
func (s *Store) Migrate(ctx context.Context) error {
	defer func() {
		free, err := s.fs.Free(s.cfg.Dir)
		if err != nil {
			free = 2 * s.watermark()
		}
		s.evict(2*s.watermark() - free)
	}()
	pending := s.pending()
	if len(pending) == 0 {
		return nil
	}
	remote, err := s.cfg.Remote(ctx)
	if err == nil && len(pending) > listAllAbove {
		_, err = s.markListed(ctx, remote, remoteDir)
		pending = s.pending()
	}
	if err != nil {
		return s.remoteError(ctx, err)
	}
	uploads, running := errgroup.WithContext(ctx)
	uploads.SetLimit(remoteConcurrency)
	for _, d := range pending {
		if running.Err() != nil {
			break
		}
		uploads.Go(func() error {
			// The other replicas' nodes migrate too, each in its own random order.
			if found, err := s.markListed(running, remote, remoteDir+d.hex()); found || err != nil {
				return s.remoteError(running, err)
			}
			if err := s.uploadLocal(running, d); !unusable(err) {
				return err
			}
			return nil
		})
	}
	return uploads.Wait()
}

// pending returns the local blobs that await migration, in random order.
func (s *Store) pending() []Digest {
	return s.digests(func(_ Digest, e *entry) bool { return !s.dispensableLocked(e) })
}

// markListed marks the local blobs that the remote store lists under prefix.
func (s *Store) markListed(ctx context.Context, remote Remote, prefix string) (found bool, err error) {
	err = remote.List(ctx, prefix, func(name string, size int64) bool {
		d, _, ok := parseCopy(name)
		found = ok && s.markRemote(d, size) || found
		return true
	})
	return found, err
}

// uploadLocal verifies this node's replica of d and uploads it.
func (s *Store) uploadLocal(ctx context.Context, d Digest) error {
	f, err := s.openWhole(ctx, d)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	size, err := f.Seek(0, io.SeekEnd)
	if err == nil {
		err = s.upload(ctx, d, f, size)
	}
	if err == nil {
		s.markRemote(d, size)
	}
	return err
}
