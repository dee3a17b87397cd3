package scheduler

import (
	"slices"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/capacity"
)

const (
	// choices is how many nodes are compared at a time.
	choices = 4
	// steadyCalls is the number of calls in a rateWindow from which traffic is steady.
	steadyCalls = 8
	// askAgainAfter spares calls the round trips to a node that will not start an instance.
	askAgainAfter = 250 * capacity.Delay
	// prestartShare is the part of a start's time that calls lose before they get a further instance.
	prestartShare = 0.1
)

// option is a node that could run the call.
type option struct {
	found bool
	index int32
	backlog
	taken int // CPUs, by other programs
	// lost is the call's delay there. Options are compared by rank, which adds the round trip.
	lost, rank time.Duration
}

// soonest chooses the node that should answer first. It returns false if it finds none that has room.
func (p *placement) soonest(here bool) (Decision, bool) {
	best := p.bestWarm(here)
	if best.found && best.lost <= capacity.Delay {
		return p.send(&best, here), true
	}
	next := p.bestOnRing(here, &best)
	sooner := next.rank+capacity.Delay < best.rank && (next.instances == 0 || !p.lastTry())
	if next.found && (!best.found || sooner) {
		return p.send(&next, here), true
	}
	if !best.found {
		return Decision{}, false
	}
	d := p.send(&best, here)
	if next.found && p.worthStarting(&best, &next) {
		d.Prestart = p.t.nodes[next.index].id
		p.f.estimateLocked(next.index).askAt = p.now + int64(askAgainAfter)
	}
	return d, true
}

// bestWarm compares a few nodes that have an instance or are starting one, and those that have declined the call.
func (p *placement) bestWarm(here bool) (best option) {
	if here && p.q.Local.Instances+p.q.Local.Starting > 0 {
		p.compare(&best, p.s.self.index)
	}
	for _, id := range p.q.Overloaded {
		if index, ok := p.retryable(id); ok {
			p.compare(&best, index)
		}
	}
	if best.found && p.lastTry() { // it must not rest on a guess
		return best
	}
	// The previous node wins a tie, so that instances that are no longer needed get no calls.
	if p.f.warmSet.has(p.f.previous) && p.canForward(p.f.previous) {
		p.compare(&best, p.f.previous)
	}
	if warm := p.f.warm; len(warm) > 0 {
		first := p.f.pickLocked(len(warm))
		for i := range min(len(warm), choices+len(p.q.Overloaded)+len(p.q.Exclude)+p.f.outliers.Ejections()) {
			if index := warm[(first+i)%len(warm)]; p.canForward(index) {
				p.compare(&best, index)
			}
		}
	}
	return best
}

// bestOnRing returns a node for the version's next instance. It is among the first on the ring,
// where other entry nodes also look, and it is the very first if the version has no node yet.
func (p *placement) bestOnRing(here bool, best *option) (next option) {
	window := 2*(len(p.f.warm)+1) + len(p.q.Exclude) + 1<<len(p.q.Overloaded)
	p.f.refreshLocked(p.s, p.t, p.q.Version, p.q.Assignment, window)
	window = min(window, len(p.f.order))
	first := 0
	if best.found && window > choices {
		first = p.f.pickLocked(window)
	}
	for i, compared := 0, 0; i < window && compared < choices; i++ {
		index := p.f.order[(first+i)%window]
		usable := p.canForward(index) || here && index == p.s.self.index
		if !usable || best.found && p.scalesItself(index) {
			continue
		}
		p.compare(&next, index)
		if next.found && !takesAll(next.busy, next.cpus) {
			break
		}
		compared++
	}
	return next
}

// scalesItself reports whether a node has shared instances. It then starts more by its own scaling policy.
func (p *placement) scalesItself(index int32) bool {
	warm := p.f.warmSet.has(index)
	if index == p.s.self.index {
		warm = p.q.Local.Instances+p.q.Local.Starting > 0
	}
	return warm && p.f.concurrency > 1
}

// compare replaces best if the given node should answer sooner.
func (p *placement) compare(best *option, index int32) {
	if o := p.option(index); o.found && (!best.found || o.rank < best.rank) {
		*best = o
	}
}

// option estimates the call's delay on a node. It finds nothing if the node is full.
func (p *placement) option(index int32) option {
	n := p.t.nodes[index]
	o := option{index: index, taken: p.q.Local.Taken}
	if n == p.s.self {
		o.found = !p.q.Local.Full
		o.backlog = backlogOf(&p.q.Local, int(p.t.cpus[index]))
	} else {
		o.found = !p.f.estimates[index].assumedFull(p.now)
		o.backlog = p.f.backlogLocked(index, p.now)
		o.capped = p.q.Version.Config.GetMaxInstances() > 0 || p.q.Version.Config.GetMaxConcurrency() > 0
		o.cpus = float64(p.t.cpus[index])
		o.busy, o.taken = n.cpuLoad(p.now)
	}
	if o.instances+o.starting == 0 {
		o.concurrency = float64(p.f.concurrency)
	}
	beside := o.backlog
	beside.busy = max(o.busy, o.calls*p.cost.Weight) + float64(o.taken)
	o.lost = beside.delay(&p.cost)
	o.rank = o.lost + p.hop(index)
	return o
}

// send returns the decision for an option. The node may decline the call, because the estimate lacks what
// other entry nodes have sent since its latest answer. That is pointless if the node is known to be busy.
func (p *placement) send(o *option, here bool) Decision {
	d := p.to(o.index, ReasonSoonest)
	if o.instances == 0 {
		d.Reason = ReasonStart
		// The first instance of large code starts sooner on a busy node that has its parts.
		d.Force = len(p.f.warm) == 0 && state.IsLarge(p.q.Version.Config)
	} else if e := p.f.estimates[o.index]; e != nil && o.delay(&p.cost) > capacity.Delay {
		d.Force = e.others < 1 || p.now-e.at < int64(max(p.cost.CPU, p.cost.Call/8))
	}
	if p.lastTry() || slices.Contains(p.q.Overloaded, d.Node) || !p.hasOther(o.index, here) {
		d.Force = true
	}
	return d
}

// lastTry reports whether the call has been declined often enough. If shared calls also wait, their number
// does not show whether a CPU is free, so a long search finds nothing.
func (p *placement) lastTry() bool {
	most := maxRefusals
	if p.f.concurrency > 1 && p.f.cost.Call > 2*p.f.cost.CPU {
		most = 2
	}
	return p.q.Hops >= maxForwards || len(p.q.Overloaded) >= most
}

// hasOther reports whether any but the given node could run the call.
func (p *placement) hasOther(index int32, here bool) bool {
	another := func(other int32) bool { return other != index && p.canForward(other) }
	return here || len(p.q.Overloaded) > 0 || slices.ContainsFunc(p.f.order, another)
}

// worthStarting reports whether a call that must wait should ask next for an instance. The chance is its
// share of the time that justifies a start, so entry nodes need no coordination (as in the ski rental problem).
func (p *placement) worthStarting(best, next *option) bool {
	rare := best.calls < 1 && !p.steady()
	if rare || best.instances == 0 || takesAll(next.busy+float64(next.taken), next.cpus) {
		return false
	}
	if mostlyWaits := p.cost.Weight < 0.5; mostlyWaits && best.delay(&p.cost) <= capacity.Delay {
		return false // other programs alone are no reason for a second pool of connections
	}
	if e := p.f.estimates[next.index]; e != nil && e.askAt != 0 && p.now < e.askAt {
		return false
	}
	chance := float64(p.f.nextLocked()>>11) / (1 << 53)
	return scaled(p.cost.Start, chance*prestartShare) < best.lost-p.hop(next.index)
}

func (p *placement) steady() bool { return p.f.arrivals >= steadyCalls }

// hop returns the round trip to a node. Differences below capacity.Delay are noise.
func (p *placement) hop(index int32) time.Duration {
	if index == p.s.self.index {
		return 0
	}
	return hopCost + p.t.nodes[index].distance().Truncate(capacity.Delay)
}

// bringNear asks for an instance on this node if steady traffic keeps going to a distant one.
func (p *placement) bringNear(d *Decision) {
	if d.Reason == ReasonKey || p.q.Local.Instances+p.q.Local.Starting > 0 {
		return
	}
	if distant := p.hop(d.index) > capacity.Delay; distant && p.steady() && p.here() {
		d.Prestart = p.s.self.id
	}
}
