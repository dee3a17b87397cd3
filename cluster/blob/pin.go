package blob

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
)

const (
	// lowDiskGrace replaces Config.GCAfter while the disk is low. Pins and leases protect
	// the reads and writes in progress.
	lowDiskGrace = 900 * time.Millisecond
	// leaseTime is how long a node keeps a replica for a pin on another node. If that
	// node cannot renew the lease, a writer's own replica still preserves the data; see also Orphaned.
	leaseTime = 15 * time.Second
	// leaseDelay is how soon a new pin is leased. Shorter reads need no lease. It must be well below lowDiskGrace.
	leaseDelay = 200 * time.Millisecond
)

// Pin protects all replicas of d from collection until [Store.Unpin].
func (s *Store) Pin(d Digest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pins[d]++
	if s.pins[d] == 1 {
		s.unleased[d] = true
	}
}

// Unpin ends the protection of one [Store.Pin] or [Store.PutPinned].
func (s *Store) Unpin(d Digest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pins[d]--
	if s.pins[d] == 0 {
		delete(s.pins, d)
		delete(s.unleased, d)
		delete(s.sentTo, d)
		delete(s.uploaded, d)
	}
	s.touchLocked(d)
}

// noteSent records that another node has acknowledged d.
func (s *Store) noteSent(d Digest, node string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pins[d] > 0 && !slices.Contains(s.sentTo[d], node) {
		s.sentTo[d] = append(s.sentTo[d], node)
	}
}

// noteUploaded records that the remote store has a new copy of d.
func (s *Store) noteUploaded(d Digest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pins[d] > 0 {
		s.uploaded[d] = time.Now().Round(0) // the monotonic clock stops while the machine is suspended
	}
}

// Uploading reports whether any pinned blob was sent to another node or the remote store. If not, none is [Store.Orphaned].
func (s *Store) Uploading() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.sentTo)+len(s.uploaded) > 0
}

// Orphaned reports whether a write in progress must fail, because no node that stays still has d. Repair moves only
// referenced blobs, and leases end while the writer is cut off or suspended. It asks the nodes that got d, which
// renews a lease, and returns an error if it cannot tell. It asks nobody if the writer has a replica that counts,
// which it lacks with Config.CacheOnly, or if its disk was full. It asks the remote store only about an old upload.
func (s *Store) Orphaned(ctx context.Context, d Digest) (bool, error) {
	s.mu.Lock()
	uploaded, remote := s.uploaded[d]
	s.mu.Unlock()
	if remote {
		return s.collectedRemote(ctx, d, uploaded)
	}
	nodes := s.receivers(d)
	if len(nodes) == 0 || (!s.cfg.CacheOnly && s.present(d)) {
		return false, nil
	}
	staying := s.staying(d)
	var errs []error
	for _, node := range s.aliveFirst(nodes) {
		if !slices.Contains(staying, node) {
			continue
		}
		has, err := s.has(ctx, node, []Digest{d})
		if err != nil {
			errs = append(errs, fmt.Errorf("ask node %s for blob %s: %w", node, d, err))
		} else if has[0] {
			return false, nil
		}
	}
	return errs == nil, errors.Join(errs...)
}

// lease keeps d for leaseTime on behalf of another node.
func (s *Store) lease(d Digest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leases[d] = time.Now()
}

// inUse reports whether d is pinned or leased. A long write's pieces are not garbage, so their grace period must not run.
func (s *Store) inUse(d Digest) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.pins[d] > 0 || time.Since(s.leases[d]) < leaseTime
}

// protectedLocked reports whether a write may have been about to reference d at a time.
func (s *Store) protectedLocked(d Digest, at time.Time) bool {
	return s.pins[d] > 0 || at.Sub(s.leases[d]) < leaseTime || at.Sub(s.started) < leaseTime
}

// renewLoop renews the leases on the remote replicas of pinned blobs.
func (s *Store) renewLoop(ctx context.Context) {
	var renewals sync.WaitGroup
	defer renewals.Wait()
	for renewed := time.Now(); backoff.Tick(ctx, leaseDelay); {
		s.mu.Lock()
		pinned := slices.Collect(maps.Keys(s.unleased))
		clear(s.unleased)
		if time.Since(renewed) >= leaseTime/3 {
			pinned = slices.Collect(maps.Keys(s.pins))
			renewed = time.Now()
		}
		s.mu.Unlock()
		byNode := map[string][]Digest{}
		for _, d := range pinned {
			for _, node := range s.leasedOn(d) {
				byNode[node] = append(byNode[node], d)
			}
		}
		if len(pinned) > 0 && s.usesRemote() { // the owners still matter until they have migrated
			byNode[s.collector()] = pinned
			delete(byNode, s.cfg.Self)
		}
		for node, digests := range byNode {
			renewals.Go(func() {
				round, cancel := context.WithTimeout(ctx, leaseTime/3)
				defer cancel()
				for batch := range slices.Chunk(digests, hasBatch) {
					_, _ = s.has(round, node, batch) // repair replaces a lost replica
				}
			})
		}
	}
}

// leasedOn returns the nodes that must keep a pinned blob. A write may have gone to others than
// its present owners, because those were full, down or not yet members.
func (s *Store) leasedOn(d Digest) []string {
	ring := s.others(d)
	owners := min(len(ring), ownerCount)
	sent := s.receivers(d)
	others := slices.DeleteFunc(ring[owners:], func(node string) bool { return !slices.Contains(sent, node) })
	return slices.Concat(ring[:owners], others)
}

// receivers returns the other nodes that have acknowledged a pinned blob, in order.
func (s *Store) receivers(d Digest) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.sentTo[d])
}

// Spare returns the free disk space above Config.Watermark, or 0 if it is unknown.
func (s *Store) Spare() int64 {
	free, _ := s.fs.Free(s.cfg.Dir)
	return max(free-s.watermark(), 0)
}

// LowOnSpace reports whether the disk is approaching Config.Watermark.
func (s *Store) LowOnSpace() bool {
	free, err := s.fs.Free(s.cfg.Dir)
	return err == nil && free < 2*s.watermark()
}

// watermark returns the free space that new blobs must leave now.
func (s *Store) watermark() int64 {
	if s.cfg.Reserved == nil {
		return s.cfg.Watermark
	}
	return max(s.cfg.Watermark, s.cfg.Reserved())
}
