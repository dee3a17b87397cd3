package scheduler

import (
	"cmp"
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
	// Start is how long the function is estimated to take to start, or 0. It applies until a node has reported that.
	Start time.Duration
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
	// Shed means that an overloaded node has dropped the call from its queue. It is late already, so
	// it does not join another queue, where it would make newer calls late too.
	Shed bool
	// Now is the current time. It must be roughly monotonic.
	Now time.Time
}

// Reason explains why a node was chosen.
type Reason uint8

// The reasons, as `covey invocation show` shows them.
const (
	// ReasonWarm means that this node has an instance that can run the call without delay.
	ReasonWarm Reason = iota + 1
	// ReasonSoonest means that, of the warm nodes, this one should answer first.
	ReasonSoonest
	// ReasonStart means that no warm node should answer sooner than a new instance on this one.
	ReasonStart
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
	// ReasonLeased means that the call is an event or a job, which runs on the node that leased it. The
	// invocation path sets it too.
	ReasonLeased
	// ReasonProbe means that the call tests whether an ejected node has recovered.
	ReasonProbe
	// ReasonSession means that the client named an instance on the node.
	ReasonSession
	// ReasonStopping means that only a stopping node can run a nested call. The invocation path sets it.
	ReasonStopping

	reasonEnd
)

// String returns the reason as one word.
func (r Reason) String() string {
	names := [reasonEnd]string{"unknown", "warm", "soonest", "start", "kept", "last-hop", "only", "key", "wait", "leased", "probe", "session", "stopping"}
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
	if q.Hops+len(q.Overloaded) == 0 {
		f.arrivals++
	}
	f.refreshLocked(s, t, q.Version, q.Assignment, 1)
	if q.Local.InFlight+q.Local.Queued > 0 { // fresher than the latest response
		f.learnLocked(&q.Local)
	}
	f.cost.Start = cmp.Or(f.cost.Start, q.Start)
	p := placement{s: s, t: t, f: f, q: q, now: now, cost: assumed(f.cost)}
	// A node with few calls may have reported the cost, while others get many.
	p.cost.Trickle = p.cost.Trickle && p.cost.IsTrickle(f.arrivals*float64(p.cost.CPU)/float64(rateWindow))
	if q.Pinned != "" {
		index, ok := p.retryable(q.Pinned)
		if q.Pinned == s.self.id {
			index = s.self.index
			ok = p.here()
		}
		if ok {
			d := p.to(index, ReasonSession)
			d.Force = true
			return d, nil
		}
	}
	var d Decision
	var err error
	if f.outliers.Ejections() > 0 || q.Avoid != "" {
		d, err = p.decideAround()
	} else {
		d, err = p.decide()
	}
	if err != nil {
		return d, err
	}
	if q.Shed {
		if o := p.option(d.index); o.calls >= min(o.cpus, max(o.slots, 1)) && o.lost > capacity.Delay {
			return Decision{}, ErrNoNode
		}
	}
	p.bringNear(&d)
	return d, nil
}

// Runners returns the live nodes that may run a version, in ring order, which is the
// order of preference.
func (s *Scheduler) Runners(v *state.Version, a *state.Assignment) []state.NodeID {
	t := s.table.Load()
	allowed := t.runners(&s.registry, v, a)
	var ids []state.NodeID
	t.ring.walk(v.RingHash(), len(t.nodes), func(index int32) bool {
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
	s    *Scheduler
	t    *table
	f    *function
	q    *Query
	now  int64
	cost capacity.Cost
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
	self := p.s.self
	here := p.here()
	if p.keyed() {
		if index, ok := p.home(here); ok {
			d := p.to(index, ReasonKey)
			d.Force = true // affinity overrides load
			return d, nil
		}
	}
	if here && p.q.Local.Free > 0 && p.option(self.index).lost <= capacity.Delay {
		return p.to(self.index, ReasonWarm), nil
	}
	forwardedHere := here && p.q.Hops > 0
	switch {
	case len(p.q.Overloaded) > 0:
	case here && p.q.Hops >= maxForwards:
		return p.to(self.index, ReasonLastHop), nil
	case p.q.Hops >= maxForwards:
		return Decision{}, ErrHops
	case p.q.Shed:
	case forwardedHere && !p.q.Local.Full && !p.warmOnlyElsewhere():
		return p.to(self.index, ReasonKept), nil
	}
	if d, ok := p.soonest(here); ok {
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

// warmOnlyElsewhere reports whether this node has no instance, but another that may get the call has.
func (p *placement) warmOnlyElsewhere() bool {
	return p.q.Local.Instances == 0 && slices.ContainsFunc(p.f.warm, p.canForward)
}

func (p *placement) to(index int32, reason Reason) Decision {
	n := p.t.nodes[index]
	return Decision{Node: n.id, Local: n == p.s.self, Reason: reason, function: p.f, node: n, index: index, weight: int64(p.cost.Weight * milliCPU)}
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

// retryable returns the index of a node that refused with ErrOverloaded, if the call
// can still be forced on it.
func (p *placement) retryable(id state.NodeID) (int32, bool) {
	n := p.s.registry.lookup(id)
	unknown := n == nil || int(n.index) >= len(p.t.nodes)
	barred := unknown || !p.f.allowed.has(n.index) || n == p.s.self
	unusable := barred || !n.routable()
	if unusable || slices.Contains(p.q.Exclude, id) || p.shuns(n) {
		return 0, false
	}
	return n.index, true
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
