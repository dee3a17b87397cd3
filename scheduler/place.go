package scheduler

import (
	"fmt"
	"slices"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/capacity"
)

// Query describes a call to place.
type Query struct {
	// Version and Assignment must come from the same view. Assignment may be nil.
	Version    *state.Version
	Assignment *state.Assignment
	// Local is this node's exact load for the version.
	Local capacity.Load
	// Hops is how often the call has been forwarded, including refusals other than
	// ErrOverloaded. Zero means that this is the entry node.
	Hops int
	// Key is the hash of the call's affinity key, or 0. If the version uses affinity,
	// calls with the same key go to the same node.
	Key uint64
	// Pinned is the node that has the client's instance, if any. It gets the call if it can run it.
	Pinned state.NodeID
	// Exclude lists the nodes that were tried and cannot run the call. It includes this
	// node if the local executor refused.
	Exclude []state.NodeID
	// Overloaded lists the nodes that refused with ErrOverloaded. The call may be sent
	// to one of them again with Force.
	Overloaded []state.NodeID
	// Avoid is the node on which an earlier delivery of the event failed, if any. The call
	// goes there only if no other node can run it.
	Avoid state.NodeID
	// Saturated means that a node can run the event, and has refused it only because enough
	// calls are waiting there. The event then waits rather than go to an ejected or avoided node.
	Saturated bool
	// Now is the current time. It must be roughly monotonic.
	Now time.Time
}

// Reason explains why a node was chosen.
type Reason uint8

// The reasons, as `covey invocation show` shows them.
const (
	// ReasonWarm means that this node has a free warm slot.
	ReasonWarm Reason = iota + 1
	// ReasonChoice means that the node was the cheapest of a few candidates.
	ReasonChoice
	// ReasonWidened means that the first candidates were too loaded, so the search
	// widened.
	ReasonWidened
	// ReasonKept means that this node kept the call because it has room.
	ReasonKept
	// ReasonLastHop means that the call cannot be forwarded further.
	ReasonLastHop
	// ReasonOnly means that no other node was left.
	ReasonOnly
	// ReasonKey means that the node owns the call's affinity key.
	ReasonKey
	// ReasonWait means that no node had enough memory, so the call waits here. The
	// invocation path sets it; Place never returns it.
	ReasonWait
	// ReasonJob means that the call is a job, which runs on the node that leased it. The
	// invocation path sets it too.
	ReasonJob
	// ReasonProbe means that the call tests whether an ejected node has recovered.
	ReasonProbe
	// ReasonSession means that the client named an instance on the node.
	ReasonSession
	// ReasonStopping means that only a stopping node can run a nested call. The invocation path sets it.
	ReasonStopping
	// ReasonSoonest means that the version's calls compute, and that the node should answer first.
	ReasonSoonest

	reasonEnd
)

// String returns the reason as one word.
func (r Reason) String() string {
	names := [reasonEnd]string{"unknown", "warm", "choice", "widened", "kept", "last-hop", "only", "key", "wait", "job", "probe", "session", "stopping", "soonest"}
	if r >= reasonEnd {
		return fmt.Sprintf("reason(%d)", uint8(r))
	}
	return names[r]
}

// Decision is the result of placing a call.
type Decision struct {
	// Node should run the call. Local is true if it is this node.
	Node   state.NodeID
	Local  bool
	Reason Reason
	// Force tells the node to accept the call even if its CPUs are busy, because the
	// alternatives are worse.
	Force bool
	// Prestart, if set, is a node to ask for another instance first. The call does not wait for it.
	Prestart state.NodeID

	function *function
	node     *node
	index    int32
	weight   int64 // what the call adds to node.sent
	// probe means that the node is ejected, so a success restores it.
	probe bool
}

// Place chooses a node for a call. It does no I/O, and does not allocate once the
// version is known. The error wraps ErrNoNode or ErrHops.
func (s *Scheduler) Place(q *Query) (Decision, error) {
	t := s.table.Load()
	f := s.function(q.Version.Hash)
	now := s.nanos(q.Now)
	f.mu.Lock()
	defer f.mu.Unlock()

	f.decayLocked(now)
	if q.Hops == 0 {
		f.arrivals++
	}
	f.refreshLocked(s, t, q.Version, q.Assignment, 1)
	if q.Local.Queued > 0 { // fresher than the latest response
		f.concurrency = max(q.Local.Concurrency, 1)
	}
	p := placement{s: s, t: t, f: f, q: q, now: now}
	p.slots = p.slotsOf(s.self.index)
	p.spread = f.spreadLocked(p.slots)
	if p.spread > len(f.order) {
		f.refreshLocked(s, t, q.Version, q.Assignment, p.spread)
		p.spread = min(p.spread, len(f.order))
	}
	if q.Pinned != "" {
		index, ok := p.retryable(q.Pinned)
		if q.Pinned == s.self.id {
			index, ok = s.self.index, p.here()
		}
		if ok {
			d := p.to(index, ReasonSession)
			d.Force = true
			return d, nil
		}
	}
	if f.outliers.ejected > 0 || q.Avoid != "" {
		return p.decideAround()
	}
	d, err := p.decide()
	if err == nil {
		p.bringNear(&d)
	}
	return d, err
}

// Runners returns the live nodes that may run a version, in ring order, which is the
// order of preference.
func (s *Scheduler) Runners(v *state.Version, a *state.Assignment) []state.NodeID {
	t := s.table.Load()
	allowed := t.runners(&s.registry, v, a)
	var ids []state.NodeID
	t.ring.walk(v.PlacementHash(), len(t.nodes), func(index int32) bool {
		n := t.nodes[index]
		reachable := n == s.self || n.routable()
		if allowed.has(index) && n.usable.Load() && reachable {
			ids = append(ids, n.id)
		}
		return true
	})
	return ids
}

// placement is the state of one decision. Its methods require function.mu.
type placement struct {
	s      *Scheduler
	t      *table
	f      *function
	q      *Query
	now    int64
	slots  float64
	spread int
	// With skipEjected, the call goes neither to an ejected node nor to avoid.
	skipEjected bool
	avoid       state.NodeID
}

// here reports whether this node may run the call.
func (p *placement) here() bool {
	self := p.s.self
	able := p.f.allowed.has(self.index) && self.usable.Load()
	return able && !slices.Contains(p.q.Exclude, self.id) && !p.shuns(self)
}

// keyed reports whether the call's affinity key decides its node.
func (p *placement) keyed() bool {
	return p.q.Key != 0 && p.q.Hops < maxForwards && p.q.Version.Config.GetAffinity()
}

// decide implements the steps in the package comment.
func (p *placement) decide() (Decision, error) {
	self, here := p.s.self, p.here()
	if p.keyed() {
		if index, ok := p.home(here); ok {
			d := p.to(index, ReasonKey)
			d.Force = true // affinity overrides load
			return d, nil
		}
	}
	if firstTry := p.q.Hops == 0 && len(p.q.Overloaded) == 0; firstTry && p.f.computesLocked() {
		if d, ok := p.soonest(here); ok {
			return d, nil
		}
	}
	if here && p.q.Local.Free > 0 && p.q.Local.Busy < p.cpus(self.index) {
		return p.to(self.index, ReasonWarm), nil
	}
	if len(p.q.Overloaded) > 0 {
		if d, ok := p.placeRefused(here); ok {
			return d, nil
		}
	}
	switch {
	case here && p.q.Hops >= maxForwards:
		return p.to(self.index, ReasonLastHop), nil
	case p.q.Hops >= maxForwards:
		return Decision{}, ErrHops
	case here && p.q.Hops > 0 && !p.q.Local.Full:
		return p.to(self.index, ReasonKept), nil
	}
	if index, reason, ok := p.choose(here); ok {
		if index == self.index && p.q.Local.Instances > 0 && p.allowRefusal(here) {
			// This node has no free slot or CPU, and would not refuse its own call.
			if other, ok := p.nextWarm(); ok {
				return p.to(other, ReasonChoice), nil
			}
		}
		d := p.to(index, reason)
		// The first instance of an image starts sooner on a busy node that has its layers.
		firstOfImage := len(p.f.warm) == 0 && p.q.Local.Instances == 0 && state.IsImage(p.q.Version.Config)
		d.Force = !p.allowRefusal(here) || firstOfImage
		return d, nil
	}
	index, full, ok := p.any()
	if here && (!ok || full) {
		// All nodes appear to be full. Let the local executor reject the call and save
		// a hop.
		return p.to(self.index, ReasonOnly), nil
	}
	if ok {
		d := p.to(index, ReasonOnly)
		d.Force = true
		return d, nil
	}
	// Only nodes that already refused are left. They may have room by now.
	for _, id := range p.q.Overloaded {
		if index, ok := p.retryable(id); ok {
			d := p.to(index, ReasonLastHop)
			d.Force = true
			return d, nil
		}
	}
	return Decision{}, ErrNoNode
}

func (p *placement) to(index int32, reason Reason) Decision {
	n := p.t.nodes[index]
	return Decision{Node: n.id, Local: n == p.s.self, Reason: reason, function: p.f, node: n, index: index, weight: int64(p.f.weightLocked() * milliCPU)}
}

// home returns the first node after the key's ring position that may run the call and
// has not refused it. Membership changes move only the affected node's keys, and keys
// stay put across versions. The search is longer if few nodes may run the version.
func (p *placement) home(here bool) (int32, bool) {
	r := p.t.ring
	start := r.from(mix64(p.q.Key))
	for i := range r {
		at := start + i
		if at >= len(r) {
			at -= len(r)
		}
		index := r[at].node
		if (index == p.s.self.index && here) || p.canForward(index) {
			return index, true
		}
	}
	return 0, false
}

// canForward reports whether the call may be forwarded to the given node.
func (p *placement) canForward(index int32) bool {
	if !p.f.allowed.has(index) || index == p.s.self.index {
		return false
	}
	n := p.t.nodes[index]
	untried := !slices.Contains(p.q.Exclude, n.id) && !slices.Contains(p.q.Overloaded, n.id)
	return n.routable() && untried && !p.shuns(n)
}

// choices is how many candidates are compared at a time.
const choices = 2

// choose compares random candidates. It tries warm nodes first and widens the search
// along the ring if they are too loaded. This node is an ordinary candidate unless it
// is full.
func (p *placement) choose(here bool) (int32, Reason, bool) {
	here = here && !p.q.Local.Full
	best, bestCost, bestLoad := int32(-1), 0.0, 0.0
	consider := func(index int32) {
		local := index == p.s.self.index
		if (local && !here) || (!local && !p.canForward(index)) || index == best {
			return
		}
		cost, load, full := p.cost(index, local)
		if !full && (best < 0 || cost < bestCost) {
			best, bestCost, bestLoad = index, cost, load
		}
	}
	within := func() bool {
		// A shared instance can have free slots long after its node has run out of CPUs.
		return best >= 0 && bestLoad <= (1+epsilon)*p.slots && p.slowdown(best, best == p.s.self.index) <= maxSlowdown
	}
	if warm := p.f.warm; len(warm) > 0 {
		for i := range min(len(warm), warmChoices) {
			if len(warm) > warmChoices {
				i = p.f.pickLocked(len(warm))
			}
			consider(warm[i])
		}
		if within() {
			return best, ReasonChoice, true
		}
	}
	reason := ReasonChoice
	spread := p.spread
	for range 3 {
		for range choices {
			if index, ok := p.sample(spread); ok {
				consider(index)
			}
		}
		if within() {
			return best, reason, true
		}
		reason = ReasonWidened
		spread = min(2*spread+1, len(p.f.order))
	}
	return best, reason, best >= 0
}

// maxSlowdown is the CPU contention on the best candidate above which the search widens.
const maxSlowdown = 2

// warmChoices is how many warm nodes are compared.
const warmChoices = 4

// sample draws from the first k ring nodes and the warm nodes. A node in both is
// deliberately twice as likely.
func (p *placement) sample(spread int) (int32, bool) {
	n := spread + len(p.f.warm)
	if n == 0 {
		return 0, false
	}
	i := p.f.pickLocked(n)
	if i < spread {
		return p.f.order[i], true
	}
	return p.f.warm[i-spread], true
}

// cost estimates the call's latency on a node, in nanoseconds. It adds the cold start
// or queueing time to the run time, scales both by CPU contention, and adds the network
// hop.
func (p *placement) cost(index int32, local bool) (cost, load float64, full bool) {
	took, cold := p.f.tookLocked(), p.f.coldLocked(p.s)
	warm := p.f.warmSet.has(index)
	instances := 0
	if local {
		instances = p.q.Local.Instances
		load = float64(p.q.Local.InFlight + p.q.Local.Queued)
		warm = p.q.Local.Instances > 0
	} else {
		var e *estimate
		load, e = p.f.loadLocked(index, p.now)
		warm = warm || (e != nil && e.instances > 0)
		full = e.assumedFull(p.now)
		if e != nil {
			instances = int(e.instances)
		}
		cost = p.hop(index)
	}
	x := (load + 1) / p.slotsOf(index)
	slowdown := max(x, p.slowdown(index, local))
	slots := float64(max(instances, 1) * p.f.concurrency)
	wait := 0.0
	switch {
	case !warm:
		wait = cold
	case instances > 0 && load >= slots:
		// Running calls are half done on average. A cold start may be faster than
		// waiting.
		wait = min(took*(0.5+(load-slots)/slots), cold)
	}
	// Between nodes with a free CPU, prefer the one that keeps more free for other calls.
	cost += (took+wait)*slowdown + took*x/8 + took/2*min(p.busy(index, local)/float64(p.cpus(index)), 1)
	noise := float64(p.f.nextLocked()>>11) / (1 << 53)
	return cost * (1 + jitter*noise), load, full
}

// slotsOf returns how many calls a node can run without slowing down: the smaller of
// its CPU count and its share, times the per-instance concurrency.
func (p *placement) slotsOf(index int32) float64 {
	slots := 1
	if int(index) < len(p.t.cpus) {
		slots = int(p.t.cpus[index])
	}
	if a := p.q.Assignment; a != nil && int(index) < len(p.t.nodes) {
		if place, ok := a.Of(p.t.nodes[index].id); ok && place.Max > 0 {
			slots = min(slots, place.Max)
		}
	}
	return float64(slots * p.f.concurrency)
}

// any returns another node that may run the call, in ring order. Nodes assumed to be
// full are a last resort, since the assumption may be stale.
func (p *placement) any() (index int32, full, ok bool) {
	for _, index := range p.f.order {
		if !p.canForward(index) {
			continue
		}
		if !p.f.estimates[index].assumedFull(p.now) {
			return index, false, true
		}
		full = true
	}
	if full {
		for _, index := range p.f.order {
			if p.canForward(index) {
				return index, true, true
			}
		}
	}
	if !p.f.complete {
		for index := range int32(len(p.t.nodes)) {
			if p.canForward(index) {
				return index, false, true
			}
		}
	}
	return 0, false, false
}
