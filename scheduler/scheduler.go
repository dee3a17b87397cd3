package scheduler

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/covey-dev/covey/cluster/state"
)

// shardCount shards the function map to reduce lock contention.
const shardCount = 64

// Scheduler holds one node's placement state.
type Scheduler struct {
	cfg      Config
	self     *node
	registry registry
	table    atomic.Pointer[table]
	shards   [shardCount]shard
	// base is the origin for converting times to monotonic integer offsets.
	base time.Time
}

type shard struct {
	mu        sync.RWMutex
	functions map[uint64]*function
}

// New returns a Scheduler with no nodes.
func New(cfg Config) (*Scheduler, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("configure scheduler: %w", err)
	}
	if cfg.Seed == 0 {
		cfg.Seed = xxhash.Sum64String(string(cfg.Self))
	}
	s := &Scheduler{cfg: cfg, base: time.Now(), registry: registry{byID: map[state.NodeID]*node{}}}
	for i := range s.shards {
		s.shards[i].functions = map[uint64]*function{}
	}
	s.self = s.registry.intern(cfg.Self)
	s.table.Store(s.newTable(nil))
	return s, nil
}

// SetWarm records whether the version with the given hash is warm on a node. Neither
// needs to be known yet.
func (s *Scheduler) SetWarm(id state.NodeID, hash uint64, warm bool) {
	n := s.registry.intern(id)
	f := s.function(hash)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.setWarmLocked(n.index, warm)
	if e := f.estimates[n.index]; e != nil {
		e.starting = false
	}
}

// IsWarm reports whether another node is known to have an instance of a version.
func (s *Scheduler) IsWarm(id state.NodeID, hash uint64) bool {
	n := s.registry.lookup(id)
	f := s.function(hash)
	f.mu.Lock()
	defer f.mu.Unlock()
	return n != nil && f.warmSet.has(n.index)
}

// Sent records that a call was sent as decided. Every Sent must be followed by one
// Done.
func (s *Scheduler) Sent(d Decision) {
	f := d.function
	f.mu.Lock()
	defer f.mu.Unlock()
	e := f.estimateLocked(d.index)
	e.sent++
	f.sent++
	d.node.sent.Add(d.weight)
	if d.Local {
		return
	}
	f.previous = d.index
	if !f.warmSet.has(d.index) {
		f.setWarmLocked(d.index, true)
		e.starting = true
	}
}

// Done records the outcome of a sent call.
func (s *Scheduler) Done(d Decision, out Outcome, now time.Time) {
	f := d.function
	at := s.nanos(now)
	f.mu.Lock()
	defer f.mu.Unlock()
	e := f.estimateLocked(d.index)
	e.sent--
	f.sent--
	d.node.sent.Add(-d.weight)
	if out.Hop > 0 {
		d.node.observeRoundTrip(int64(out.Hop))
	}
	if out.Refused {
		e.full = true
		e.at = at
	}
	switch out.Health {
	case Succeeded:
		f.outliers.Succeeded(d.index, d.probe, at)
	case Failed:
		f.failedLocked(&d, at)
	case Inconclusive:
	}
	l := out.Load
	if l == nil {
		if e.starting && e.sent == 0 {
			f.setWarmLocked(d.index, false)
		}
		return
	}
	f.learnLocked(l)
	if d.Local {
		return
	}
	d.node.observeLoad(l, at)
	f.setWarmLocked(d.index, l.Instances+l.Starting > 0) // fresher than gossip
	b := backlogOf(l, 0)
	*e = estimate{
		instances: int32(l.Instances), slots: int32(b.slots), starting: l.Instances == 0, full: l.Full,
		sent: e.sent, others: max(b.calls-float64(e.sent), 0), at: at, askAt: e.askAt,
	}
}

func (s *Scheduler) nanos(now time.Time) int64 { return int64(now.Sub(s.base)) }

// function returns a version's state, creating it if necessary.
func (s *Scheduler) function(hash uint64) *function {
	sh := &s.shards[hash%shardCount]
	sh.mu.RLock()
	f := sh.functions[hash]
	sh.mu.RUnlock()
	if f != nil {
		return f
	}
	sh.mu.Lock()
	defer sh.mu.Unlock()
	f = sh.functions[hash]
	if f == nil {
		if len(sh.functions) >= s.cfg.FunctionsMax/shardCount {
			sh.evictLocked()
		}
		f = &function{random: s.cfg.Seed ^ hash, estimates: map[int32]*estimate{}}
		sh.functions[hash] = f
	}
	return f
}

// ForgetDeleted drops the state of the versions that the view lacks, unless they have calls in flight.
func (s *Scheduler) ForgetDeleted(view *state.View) {
	stored := map[uint64]bool{}
	for _, f := range view.StoredFunctions("") {
		for _, v := range f.Versions {
			stored[v.Hash] = true
		}
	}
	for i := range s.shards {
		sh := &s.shards[i]
		sh.mu.Lock()
		maps.DeleteFunc(sh.functions, func(hash uint64, f *function) bool {
			f.mu.Lock()
			defer f.mu.Unlock()
			return !stored[hash] && f.sent == 0
		})
		sh.mu.Unlock()
	}
}

// forgetNode drops what each version knows about a node that is no longer a member.
func (s *Scheduler) forgetNode(index int32) {
	for i := range s.shards {
		sh := &s.shards[i]
		sh.mu.RLock()
		for _, f := range sh.functions {
			f.mu.Lock()
			f.setWarmLocked(index, false)
			f.outliers.Forget(index)
			if e := f.estimates[index]; e != nil && e.sent == 0 {
				delete(f.estimates, index)
			}
			f.mu.Unlock()
		}
		sh.mu.RUnlock()
	}
}

// evictLocked drops the least recently used quarter of the functions with no calls in
// flight. A caller that still holds one can safely keep using it.
func (sh *shard) evictLocked() {
	type aged struct {
		hash uint64
		last int64
	}
	var idle []aged
	for hash, f := range sh.functions {
		f.mu.Lock()
		if f.sent == 0 {
			idle = append(idle, aged{hash, f.last})
		}
		f.mu.Unlock()
	}
	slices.SortFunc(idle, func(a, b aged) int { return cmp.Compare(a.last, b.last) })
	for _, a := range idle[:(len(idle)+3)/4] {
		delete(sh.functions, a.hash)
	}
}
