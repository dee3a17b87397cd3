package blob

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
)

const (
	// minShared is the size from which a blob is worth a search among the caches.
	minShared = 1 << 20
	// cachesAsked is how many nodes a search asks. All searches for a blob ask the same ones.
	cachesAsked = 16
	// surveys is how often it asks before it turns to the owners. Another node may begin its search during the first.
	surveys = 2
	// findTimeout limits the wait for a cache's answer.
	findTimeout = time.Second
	// A cache is near if its round trip takes half of the owners' time to answer, and is shorter by at least nearMargin.
	nearMargin = 5 * time.Millisecond
	// followEvery is how often a node asks the cache that it waits for.
	followEvery = 100 * time.Millisecond
	// minCacheRate, in bytes per second, limits the time spent on caches. One that trickles or lies cannot stop a fetch.
	minCacheRate = 128 << 10
	// minPullRate does the same for the read from a cache that has the blob. All its readers share that rate.
	minPullRate = 2 << 20
	// maxWaits limits how often a search waits for one that goes before it.
	maxWaits = 50
)

// Holding is what a node has of a blob.
type Holding struct {
	State HoldingState
	// Bytes counts what it has so far.
	Bytes int64
}

// HoldingState is how far a node has come with a blob. Later states are greater.
type HoldingState int32

// A node is Searching while it wants a blob, but reads it from no node yet.
const (
	Absent HoldingState = iota
	Searching
	Arriving
	Complete
)

// ServeFind is the server side of Transport.Find.
func (s *Store) ServeFind(d Digest) Holding {
	in, arriving := s.arrivals.get(d) // first, because it ends after the entry is made
	s.mu.Lock()
	defer s.mu.Unlock()
	switch e := s.entries[d]; {
	case e != nil:
		return Holding{State: Complete, Bytes: e.size}
	case !arriving:
		return Holding{}
	case in.searching.Load():
		return Holding{State: Searching}
	}
	return Holding{State: Arriving, Bytes: in.bytes.Load()}
}

// search looks for a blob in the caches that are nearer than its owners. Of the nodes that want
// it at the same time, one reads it from an owner, and the others wait for that one.
type search struct {
	store *Store
	in    *arrival
	// caches has the nodes to ask, and this one if it is among them. An earlier one goes first.
	caches []string
	// far is the shortest time in which an owner has answered.
	far time.Duration
}

// fetchNearby reports whether it has copied a blob from a cache. The digest makes any source safe.
func fetchNearby(ctx context.Context, s *Store, in *arrival) bool {
	owners := s.Holders(in.digest)
	if s.cfg.Nodes == nil || slices.Contains(owners, s.cfg.Self) {
		return false
	}
	caches := Rank(in.digest, slices.DeleteFunc(s.cfg.Nodes(), func(node string) bool { return slices.Contains(owners, node) }))
	if len(caches) < 2 {
		return false
	}
	in.searching.Store(true)
	defer in.searching.Store(false)
	q := &search{store: s, in: in, caches: caches[:min(len(caches), cachesAsked)], far: findTimeout}
	for range 2 { // the first time may include connecting
		if q.askOwners(ctx, owners); in.size < minShared || q.far < nearMargin {
			return false
		}
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.StallTimeout+time.Duration(in.size/minCacheRate)*time.Second)
	defer cancel()
	for vain, waits := 0, 0; vain < surveys && waits < maxWaits && ctx.Err() == nil; {
		switch node, has := q.best(q.survey(ctx)); {
		case node == "":
			vain++
		case has.State == Searching: // it is about to turn to the owners, or waits for a cache that the next survey finds
			waits++
			backoff.Sleep(ctx, followEvery)
		case q.follow(ctx, node, has) && q.pull(ctx, node):
			return true
		default:
			q.caches = slices.DeleteFunc(q.caches, func(other string) bool { return other == node })
		}
	}
	return false
}

// pull reports whether it has read the blob from a cache.
func (q *search) pull(ctx context.Context, node string) bool {
	readers := int64(max(len(q.caches)-1, 1)) // the other near nodes may all read from it at once
	ctx, cancel := context.WithTimeout(ctx, q.store.cfg.StallTimeout+time.Duration(readers*q.in.size/minPullRate)*time.Second)
	defer cancel()
	q.in.searching.Store(false)
	err := q.store.pull(ctx, q.in, []string{node})
	q.in.searching.Store(err != nil)
	return err == nil
}

func (q *search) find(ctx context.Context, node string) (Holding, error) {
	ctx, cancel := context.WithTimeout(ctx, findTimeout)
	defer cancel()
	return q.store.cfg.Transport.Find(ctx, node, q.in.digest)
}

// askOwners learns the blob's size from the first owner that has it, and how far that is. It waits as long
// as a download would, because the owners answer latest when their line is full, and sharing matters most then.
func (q *search) askOwners(ctx context.Context, owners []string) {
	ctx, cancel := context.WithTimeout(ctx, q.store.cfg.StallTimeout)
	defer cancel()
	began := time.Now()
	var first sync.Once
	var asking sync.WaitGroup
	for _, node := range owners {
		asking.Go(func() {
			if has, _ := q.store.cfg.Transport.Find(ctx, node, q.in.digest); has.State == Complete {
				first.Do(func() {
					q.in.size = has.Bytes
					q.far = min(q.far, time.Since(began))
					cancel()
				})
			}
		})
	}
	asking.Wait()
}

// survey returns what the caches have. It forgets those that are far, or do not answer.
func (q *search) survey(ctx context.Context) map[string]Holding {
	cfg := &q.store.cfg
	var mu sync.Mutex
	found := map[string]Holding{cfg.Self: {}}
	var asking sync.WaitGroup
	for _, node := range q.caches {
		if node == cfg.Self || !cfg.Member(node).Alive && !cfg.Member(node).Since.IsZero() { // a new node is not yet known to be up
			continue
		}
		asking.Go(func() {
			if has, err := q.find(ctx, node); err == nil && 2*cfg.Distance(node)+nearMargin <= q.far {
				mu.Lock()
				defer mu.Unlock()
				found[node] = has
			}
		})
	}
	asking.Wait()
	q.caches = slices.DeleteFunc(q.caches, func(node string) bool { _, near := found[node]; return !near })
	return found
}

// best returns the cache that has come furthest, or "". One that only searches counts if it goes before this node.
func (q *search) best(found map[string]Holding) (best string, most Holding) {
	self := slices.Index(q.caches, q.store.cfg.Self)
	for _, i := range rand.Perm(len(q.caches)) {
		node := q.caches[i]
		has := found[node]
		follows := has.State == Searching && self >= 0 && self < i
		if !follows && has.State > most.State {
			best = node
			most = has
		}
	}
	return best, most
}

// follow waits until a cache has the whole blob. It returns false if that cache gives up, or stands still.
func (q *search) follow(ctx context.Context, node string, has Holding) bool {
	for moved := time.Now(); has.State != Complete; {
		stalled := time.Since(moved) > q.store.cfg.StallTimeout
		if has.State != Arriving || stalled || !backoff.Sleep(ctx, followEvery) {
			return false
		}
		now, _ := q.find(ctx, node) // an error counts as Absent
		if now != has {
			moved = time.Now()
		}
		has = now
	}
	return true
}
