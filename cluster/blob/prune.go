package blob

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"
)

// collectsPerGrace is the number of collections per Config.GCAfter.
const collectsPerGrace = 24

// collectLoop runs garbage collection periodically, and up to every second while the disk is low or many bytes are new.
func (s *Store) collectLoop(ctx context.Context) {
	tick := time.NewTicker(max(s.cfg.GCAfter/collectsPerGrace, time.Second))
	defer tick.Stop()
	urgent := time.NewTimer(time.Second)
	defer urgent.Stop()
	for {
		select {
		case begun := <-urgent.C:
			if s.collectsEarly() {
				_, _ = s.Collect(ctx) // the periodic run reports lasting errors
			}
			urgent.Reset(min(max(time.Second, 4*time.Since(begun)), time.Minute))
			continue
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if _, err := s.Collect(ctx); err != nil {
			s.log.Warn().Err(err).Msg("failed to collect unreferenced blobs")
		}
		if _, err := s.PruneReplicas(ctx); err != nil && ctx.Err() == nil {
			s.log.Debug().Err(err).Msg("failed to delete some extra replicas")
		}
		if s.usesRemote() && s.collector() == s.cfg.Self {
			if _, err := s.CollectRemote(ctx, s.cfg.GCAfter); err != nil && ctx.Err() == nil {
				s.log.Warn().Err(err).Msg("failed to collect garbage in the blob store")
			}
		}
	}
}

// Collect deletes blobs that have been unreferenced for Config.GCAfter and returns
// their number. The period starts when a collection first finds a blob unreferenced. A
// restart or another Put of the blob resets it. It lasts only seconds while the disk is low, or there is much garbage.
func (s *Store) Collect(ctx context.Context) (deleted int, err error) {
	// The references are only known to be as recent as the start of the query.
	begun := time.Now()
	var deleting time.Duration
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.turnover.ended = time.Now()
		if err == nil { // a wait for a leader says nothing about the cost
			s.turnover.took = s.turnover.ended.Sub(begun) - deleting
		}
	}()
	named, err := s.referenced(ctx)
	if err != nil {
		return 0, err
	}
	garbage, much := s.markGarbage(named, begun)
	grace := s.cfg.GCAfter
	if s.LowOnSpace() {
		grace = lowDiskGrace
	} else if much {
		grace = min(grace, promptGrace)
	}
	marked := time.Now()
	defer func() { deleting = time.Since(marked) }()
	var errs []error
	for _, d := range garbage {
		ok, err := s.remove(d, begun, grace)
		if ok {
			deleted++
		}
		errs = append(errs, err)
	}
	if deleted > 0 {
		s.metrics.collected.Add(float64(deleted))
		s.log.Info().Int("count", deleted).Msg("deleted unreferenced blobs")
	}
	return deleted, errors.Join(errs...)
}

// markGarbage notes which blobs a listing that began at begun lacks, and returns those that an earlier one
// lacked too. much reports whether the unreferenced blobs are large enough for promptGrace.
func (s *Store) markGarbage(named map[Digest]bool, begun time.Time) (garbage []Digest, much bool) {
	now := time.Now()
	var unreferenced, recent int64
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.leases, func(_ Digest, at time.Time) bool { return begun.Sub(at) >= leaseTime })
	for d, e := range s.entries {
		if named[d] {
			// A deploy can name an old digest without uploading it, after the remote copies are collected.
			e.remote = e.remote && e.unreferenced.IsZero()
			e.unreferenced = time.Time{}
			if now.Sub(e.stored) < newFor {
				recent += e.size
			}
			continue
		}
		unreferenced += e.size
		if e.unreferenced.IsZero() {
			e.unreferenced = now
		} else {
			garbage = append(garbage, d)
		}
	}
	much = unreferenced >= s.muchGarbage
	s.turnover.suspect = recent + unreferenced
	s.turnover.references = len(named)
	if much {
		s.turnover.changed = now
	}
	return garbage, much
}

// remove deletes d unless it was requested after it became due. It unlinks under the
// mutex, so that a Put cannot start relying on this replica between the check and the
// deletion. That is rare enough not to cause contention.
func (s *Store) remove(d Digest, now time.Time, grace time.Duration) (bool, error) {
	s.mu.Lock()
	e := s.entries[d]
	needed := e == nil || e.unreferenced.IsZero() || now.Sub(e.unreferenced) < grace
	if needed || s.protectedLocked(d, now) {
		s.mu.Unlock()
		return false, nil
	}
	err := s.fs.Remove(s.path(d))
	if err == nil {
		delete(s.entries, d)
	}
	s.mu.Unlock()
	if err != nil {
		return false, fmt.Errorf("delete blob %s: %w", d, err)
	}
	return true, s.fs.SyncDir(filepath.Dir(s.path(d)))
}

// hasBatch limits the digests in one Has request.
const hasBatch = 1000

// PruneReplicas deletes local replicas that this node does not own, once the owners
// have theirs, and returns their number. Such replicas are left by uploads through this
// node and by membership changes. Blobs in [Config.Everywhere] are kept. Run calls it
// after each collection.
func (s *Store) PruneReplicas(ctx context.Context) (dropped int, err error) {
	if s.cfg.Everywhere == nil || s.usesRemote() {
		return 0, nil
	}
	named, err := s.cfg.Referenced(ctx)
	if err != nil {
		return 0, fmt.Errorf("prune replicas: %w", err)
	}
	stays := map[Digest]bool{}
	for d := range s.cfg.Everywhere() {
		stays[d] = true
	}
	asked := map[string][]Digest{} // by owner
	missing := map[Digest]int{}    // owners that have not confirmed their replica
	for d, transient := range named {
		if stays[d] || !s.present(d) {
			continue
		}
		ring := s.staying(d)
		owners := ring[:min(len(ring), ownerCount)]
		extra := len(owners) == ownerCount && !slices.Contains(owners, s.cfg.Self)
		if !extra && !s.cfg.CacheOnly {
			continue
		}
		for _, node := range owners {
			asked[node] = append(asked[node], d)
			missing[d]++
		}
		if transient {
			missing[d] -= len(owners) - s.durable(len(owners))
		}
	}
	var errs []error
	for node, digests := range asked {
		for len(digests) > 0 {
			batch := digests[:min(len(digests), hasBatch)]
			digests = digests[len(batch):]
			has, err := s.has(ctx, node, batch)
			if err != nil {
				errs = append(errs, fmt.Errorf("query node %s: %w", node, err))
				break
			}
			for i, d := range batch {
				if has[i] {
					missing[d]--
				}
			}
		}
	}
	for d, n := range missing {
		if n > 0 {
			continue
		}
		ok, err := s.drop(d)
		errs = append(errs, err)
		if ok {
			dropped++
		}
	}
	if dropped > 0 {
		s.log.Info().Int("count", dropped).Msg("deleted extra replicas")
	}
	return dropped, errors.Join(errs...)
}

// has asks a node, with a timeout, which of the blobs it has.
func (s *Store) has(ctx context.Context, node string, digests []Digest) ([]bool, error) {
	if node == s.cfg.Self {
		return s.ServeHas(digests), nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.StallTimeout)
	defer cancel()
	has, err := s.cfg.Transport.Has(ctx, node, digests)
	if err == nil && len(has) != len(digests) {
		err = fmt.Errorf("got %d results for %d digests", len(has), len(digests))
	}
	return has, err
}

// drop deletes a local blob. Open descriptors remain readable.
func (s *Store) drop(d Digest) (bool, error) {
	s.mu.Lock()
	e := s.entries[d]
	if e == nil || s.pins[d] > 0 {
		s.mu.Unlock()
		return false, nil
	}
	err := s.fs.Remove(s.path(d))
	if err == nil {
		delete(s.entries, d)
	}
	s.mu.Unlock()
	if err != nil {
		return false, fmt.Errorf("delete blob %s: %w", d, err)
	}
	return true, s.fs.SyncDir(filepath.Dir(s.path(d)))
}
