package blob

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
)

const (
	// lowDiskGrace replaces Config.GCAfter while the disk is low. Pins and leases protect
	// the writes in progress.
	lowDiskGrace = 900 * time.Millisecond
	// leaseTime is how long a node keeps a replica for a write on another node. If that
	// node cannot renew the lease, its own pinned replica still preserves the data.
	leaseTime = 15 * time.Second
)

func (s *Store) pin(d Digest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pins[d]++
}

// Unpin ends the protection of one [Store.PutPinned].
func (s *Store) Unpin(d Digest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pins[d]--; s.pins[d] == 0 {
		delete(s.pins, d)
	}
	s.touchLocked(d)
}

// lease keeps d for leaseTime on behalf of another node.
func (s *Store) lease(d Digest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leases[d] = time.Now()
}

// protectedLocked reports whether a write may have been about to reference d at a time.
func (s *Store) protectedLocked(d Digest, at time.Time) bool {
	return s.pins[d] > 0 || at.Sub(s.leases[d]) < leaseTime || at.Sub(s.started) < leaseTime
}

// renewLoop renews the leases on the remote replicas of pinned blobs.
func (s *Store) renewLoop(ctx context.Context) {
	for backoff.Sleep(ctx, leaseTime/3) {
		s.mu.Lock()
		pinned := slices.Collect(maps.Keys(s.pins))
		s.mu.Unlock()
		byNode := map[string][]Digest{}
		for _, d := range pinned {
			ring := s.others(d)
			for _, node := range ring[:min(len(ring), ownerCount)] {
				byNode[node] = append(byNode[node], d)
			}
		}
		round, cancel := context.WithTimeout(ctx, leaseTime/3)
		var renewals sync.WaitGroup
		for node, digests := range byNode {
			renewals.Go(func() { _, _ = s.has(round, node, digests) }) // repair replaces a lost replica
		}
		renewals.Wait()
		cancel()
	}
}

// LowOnSpace reports whether the disk is approaching Config.Watermark.
func (s *Store) LowOnSpace() bool {
	free, err := s.fs.Free(s.cfg.Dir)
	return err == nil && free < 2*s.cfg.Watermark
}
