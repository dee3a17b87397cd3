package blob

import (
	"context"
	"maps"
	"slices"
	"sync"
)

// Missing returns those of some blobs that neither a reachable node nor the remote store has. If
// that store is down, it assumes that it has them. It blocks unless this node stores them all.
func (s *Store) Missing(ctx context.Context, digests []Digest) []Digest {
	missing := slices.Clone(digests)
	if !s.cfg.CacheOnly { // its cache may have the remains of a failed write, or what the owners have collected
		missing = slices.DeleteFunc(missing, s.onDisk)
	}
	if len(missing) > 0 {
		missing, _ = s.nowhere(ctx, missing)
	}
	if len(missing) > 0 && s.usesRemote() {
		missing, _ = s.notInRemote(ctx, missing)
	}
	return missing
}

// allAlive reports whether every member is believed to be up.
func (s *Store) allAlive() bool {
	return !slices.ContainsFunc(s.cfg.Owners(Digest{}), func(node string) bool { return s.liveRank(node) > 0 })
}

// nowhere asks the live members for some blobs, and returns those that none has. certain means
// that every member has answered.
func (s *Store) nowhere(ctx context.Context, digests []Digest) (absent []Digest, certain bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var mu sync.Mutex
	left := setOf(digests)
	certain = true
	var asking sync.WaitGroup
	for _, node := range s.cfg.Owners(Digest{}) {
		asking.Go(func() {
			answered := s.liveRank(node) == 0
			for batch := range slices.Chunk(digests, hasBatch) {
				var has []bool
				if answered {
					var err error
					has, err = s.has(ctx, node, batch)
					answered = err == nil
				}
				mu.Lock()
				for i := 0; answered && i < len(batch); i++ {
					if has[i] {
						delete(left, batch[i])
					}
				}
				certain = certain && answered
				if len(left) == 0 {
					cancel() // a slow node no longer matters
				}
				mu.Unlock()
			}
		})
	}
	asking.Wait()
	return slices.SortedFunc(maps.Keys(left), compare), certain
}

// notInRemote returns those of some blobs that the remote store lacks, in order.
func (s *Store) notInRemote(ctx context.Context, digests []Digest) ([]Digest, error) {
	left := setOf(digests)
	prefixes := []string{remoteDir}
	if len(digests) <= hasFew {
		prefixes = nil
		for _, d := range digests {
			prefixes = append(prefixes, remoteDir+d.hex())
		}
	}
	for _, prefix := range prefixes {
		remote, err := s.cfg.Remote(ctx)
		if err == nil {
			err = remote.List(ctx, prefix, func(name string, _ int64) bool {
				if d, _, ok := parseCopy(name); ok {
					delete(left, d)
				}
				return len(left) > 0
			})
		}
		if err != nil {
			return nil, s.remoteError(ctx, err)
		}
	}
	return slices.SortedFunc(maps.Keys(left), compare), nil
}

// hasFew is the number of blobs up to which a lookup for each replaces one listing.
const hasFew = 16

func setOf(digests []Digest) map[Digest]bool {
	set := make(map[Digest]bool, len(digests))
	for _, d := range digests {
		set[d] = true
	}
	return set
}

// Holders returns the nodes that should have d on their disks, without asking them. With a remote store, none should.
func (s *Store) Holders(d Digest) []string {
	if s.usesRemote() {
		return nil
	}
	ring := s.cfg.Owners(d)
	return ring[:min(len(ring), ownerCount)]
}
