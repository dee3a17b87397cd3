package blob

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

// repairLoop runs Repair periodically and after each Wake.
func (s *Store) repairLoop(ctx context.Context) {
	tick := time.NewTicker(s.cfg.RepairEvery)
	defer tick.Stop()
	for {
		s.expireUploads(time.Now())
		if err := s.Repair(ctx); err != nil && ctx.Err() == nil {
			s.log.Debug().Err(err).Msg("repair incomplete")
		}
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
		case <-tick.C:
		}
	}
}

// Repair fetches every referenced blob that this node owns but lacks, and returns the
// failures. A blob's owners are the first three nodes in its ring, skipping any that
// have been unreachable for Config.ReplaceAfter, so a flapping owner is not replaced.
// Run calls it periodically. With a remote store, blobs have no owners and it does nothing.
func (s *Store) Repair(ctx context.Context) error {
	if s.usesRemote() {
		return nil
	}
	named, err := s.cfg.Referenced(ctx)
	if err != nil {
		// A stale list would be harmless, but a node that cannot reach the cluster
		// cannot fetch blobs either.
		return fmt.Errorf("repair blobs: %w", err)
	}
	s.trackUnreachable(time.Now())
	var errs []error
	for d := range named {
		if ctx.Err() != nil || s.usesRemote() { // a node that was behind has only just learned of it
			return ctx.Err()
		}
		if s.present(d) || !s.owns(d) {
			continue
		}
		errs = append(errs, s.heal(ctx, d))
	}
	return errors.Join(errs...)
}

// heal fetches d. It logs only the first of consecutive failures.
func (s *Store) heal(ctx context.Context, d Digest) error {
	f, err := s.Open(ctx, d)
	if err == nil {
		err = f.Close()
	}
	s.mu.Lock()
	failedBefore := s.failing[d]
	if err != nil {
		s.failing[d] = true
	} else {
		delete(s.failing, d)
	}
	s.mu.Unlock()
	switch {
	case ctx.Err() != nil:
	case err != nil && !failedBefore:
		s.log.Warn().Err(err).Stringer("digest", d).Msg("failed to repair blob")
	case err == nil:
		s.metrics.repaired.Inc()
		s.log.Info().Stringer("digest", d).Msg("blob repaired")
	}
	return err
}

// present reports whether d is stored locally, verified or not.
func (s *Store) present(d Digest) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.entries[d] != nil
}

// trackUnreachable records when each member became unreachable, using the local
// monotonic clock.
func (s *Store) trackUnreachable(now time.Time) {
	members := s.cfg.Owners(Digest{}) // every ring contains all members
	away := make(map[string]time.Time, len(s.unreachable))
	for _, node := range members {
		if s.liveRank(node) == 0 {
			continue
		}
		away[node] = now
		if since, ok := s.unreachableSince(node); ok {
			away[node] = since
		}
	}
	s.mu.Lock()
	s.unreachable = away
	s.mu.Unlock()
}

// unreachableSince returns when a node became unreachable, if it is.
func (s *Store) unreachableSince(node string) (time.Time, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	since, ok := s.unreachable[node]
	return since, ok
}

// owns reports whether this node currently owns d.
func (s *Store) owns(d Digest) bool { return slices.Contains(s.owners(d), s.cfg.Self) }

// owners returns d's current owners.
func (s *Store) owners(d Digest) []string {
	ring := s.cfg.Owners(d)
	owners := make([]string, 0, ownerCount)
	now := time.Now()
	for _, node := range ring {
		if since, away := s.unreachableSince(node); away && now.Sub(since) >= s.cfg.ReplaceAfter {
			continue
		}
		if owners = append(owners, node); len(owners) == ownerCount {
			break
		}
	}
	return owners
}

// SoleCopies counts the referenced blobs that would be lost with a node: no other node and no
// remote store confirms a copy, and the node has one or does not respond. It blocks while it
// asks the nodes. It fails if it cannot list the references or the remote store.
func (s *Store) SoleCopies(ctx context.Context, node string) (int, error) {
	named, err := s.cfg.Referenced(ctx)
	if err != nil {
		return 0, fmt.Errorf("list the referenced blobs: %w", err)
	}
	unconfirmed := map[Digest]bool{}
	for d := range named {
		unconfirmed[d] = true
	}
	// forget asks a node about the unconfirmed blobs, and drops those for which it answers want.
	forget := func(node string, want bool) {
		for batch := range slices.Chunk(slices.Collect(maps.Keys(unconfirmed)), hasBatch) {
			has, err := s.has(ctx, node, batch)
			if err != nil {
				return
			}
			for i, d := range batch {
				if has[i] == want {
					delete(unconfirmed, d)
				}
			}
		}
	}
	for _, other := range s.cfg.Owners(Digest{}) { // every ring contains all members
		if s.liveRank(other) == 0 {
			forget(other, other != node)
		}
	}
	if len(unconfirmed) > 0 && s.usesRemote() {
		remote, err := s.cfg.Remote(ctx)
		if err == nil {
			err = remote.List(ctx, remoteDir, func(name string, _ int64) bool {
				if d, _, ok := parseCopy(name); ok {
					delete(unconfirmed, d)
				}
				return len(unconfirmed) > 0
			})
		}
		if err != nil {
			return 0, s.remoteError(ctx, err)
		}
	}
	return len(unconfirmed), ctx.Err()
}
