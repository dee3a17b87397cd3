package blob

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"
)

// collectsPerGrace is how often a collection looks within Config.GCAfter.
const collectsPerGrace = 24

// collectLoop collects at intervals.
func (s *Store) collectLoop(ctx context.Context) {
	tick := time.NewTicker(max(s.cfg.GCAfter/collectsPerGrace, time.Second))
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if _, err := s.Collect(ctx); err != nil {
			s.log.Warn().Err(err).Msg("unnamed blobs not collected")
		}
		if _, err := s.PruneReplicas(ctx); err != nil && ctx.Err() == nil {
			s.log.Debug().Err(err).Msg("surplus blobs not all deleted")
		}
	}
}

// Collect deletes the blobs that nothing named for Config.GCAfter and returns how
// many. The time counts from the first collection of this daemon's life that
// found a blob unnamed; a restart or a Put of the same bytes begins it anew.
func (s *Store) Collect(ctx context.Context) (deleted int, err error) {
	referenced, err := s.cfg.Referenced(ctx)
	if err != nil {
		return 0, fmt.Errorf("collect blobs: %w", err)
	}
	named := map[Digest]bool{}
	for d := range referenced {
		named[d] = true
	}
	now := time.Now()
	var due []Digest
	s.mu.Lock()
	for d, e := range s.entries {
		switch {
		case named[d]:
			e.unnamed = time.Time{}
		case e.unnamed.IsZero():
			e.unnamed = now
		case now.Sub(e.unnamed) >= s.cfg.GCAfter:
			due = append(due, d)
		}
	}
	s.mu.Unlock()

	var errs []error
	for _, d := range due {
		ok, err := s.remove(d, now)
		if ok {
			deleted++
		}
		errs = append(errs, err)
	}
	if deleted > 0 {
		s.metrics.collected.Add(float64(deleted))
		s.log.Info().Int("count", deleted).Msg("unnamed blobs deleted")
	}
	return deleted, errors.Join(errs...)
}

// remove deletes d unless somebody asked for it since it was found due. The file
// goes under the mutex: between the look and the deletion no Put may decide to
// rely on this copy. It is one unlink a day at most per blob.
func (s *Store) remove(d Digest, now time.Time) (bool, error) {
	s.mu.Lock()
	e := s.entries[d]
	if e == nil || e.unnamed.IsZero() || now.Sub(e.unnamed) < s.cfg.GCAfter {
		s.mu.Unlock()
		return false, nil
	}
	err := s.fs.Remove(s.path(d))
	if err == nil {
		s.dropHandleLocked(e)
		delete(s.entries, d)
		delete(s.failing, d)
	}
	s.mu.Unlock()
	if err != nil {
		return false, fmt.Errorf("delete blob %s: %w", d, err)
	}
	return true, s.fs.SyncDir(filepath.Dir(s.path(d)))
}

// hasBatch bounds the digests of one question to a node.
const hasBatch = 1000

// PruneReplicas deletes copies that this node does not own and that all owners have, and
// returns how many: those that came through this node when they were put, and those that
// it owned before the members changed. What [Config.Everywhere] names stays. Run calls it
// with each collection.
func (s *Store) PruneReplicas(ctx context.Context) (dropped int, err error) {
	if s.cfg.Everywhere == nil {
		return 0, nil
	}
	named, err := s.cfg.Referenced(ctx)
	if err != nil {
		return 0, fmt.Errorf("drop surplus blobs: %w", err)
	}
	stays := map[Digest]bool{}
	for d := range s.cfg.Everywhere() {
		stays[d] = true
	}
	s.noteSilence(time.Now())
	asked := map[string][]Digest{} // by owner
	missing := map[Digest]int{}    // owners that have not said yet that they have it
	for d := range named {
		if stays[d] || !s.present(d) || s.owns(d) {
			continue
		}
		for _, node := range s.owners(d) {
			asked[node] = append(asked[node], d)
			missing[d]++
		}
	}
	var errs []error
	for node, digests := range asked {
		for len(digests) > 0 {
			batch := digests[:min(len(digests), hasBatch)]
			digests = digests[len(batch):]
			has, err := s.has(ctx, node, batch)
			if err != nil {
				errs = append(errs, fmt.Errorf("ask node %s: %w", node, err))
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
		s.log.Info().Int("count", dropped).Msg("surplus blobs deleted")
	}
	return dropped, errors.Join(errs...)
}

// has bounds one question to a node.
func (s *Store) has(ctx context.Context, node string, digests []Digest) ([]bool, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.ChunkTimeout)
	defer cancel()
	has, err := s.cfg.Transport.Has(ctx, node, digests)
	if err == nil && len(has) != len(digests) {
		err = fmt.Errorf("it answered for %d of %d digests", len(has), len(digests))
	}
	return has, err
}

// drop deletes a file that is here. Who reads it by a descriptor goes on.
func (s *Store) drop(d Digest) (bool, error) {
	s.mu.Lock()
	e := s.entries[d]
	if e == nil {
		s.mu.Unlock()
		return false, nil
	}
	err := s.fs.Remove(s.path(d))
	if err == nil {
		s.dropHandleLocked(e)
		delete(s.entries, d)
	}
	s.mu.Unlock()
	if err != nil {
		return false, fmt.Errorf("delete blob %s: %w", d, err)
	}
	return true, s.fs.SyncDir(filepath.Dir(s.path(d)))
}
