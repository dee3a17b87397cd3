package scheduler

import (
	"cmp"
	"time"

	"github.com/covey-dev/covey/internal/capacity"
)

// steadyCalls is the number of calls in a rateWindow from which traffic is steady. A version with
// fewer stays on its warm nodes.
const steadyCalls = 8

// saturatedAfter is the wait, beyond one call's time, from which the warm nodes count as saturated, as
// in executor/scale. The rules for queues then apply. Without them, the workload "JVM, five nodes" recovers too slowly.
const saturatedAfter = 250 * time.Millisecond

// computesLocked reports whether the version's calls share instances, and compute long enough to
// delay each other there. A free slot then says nothing about how soon a call is answered.
func (f *function) computesLocked() bool {
	return f.shared && f.finished >= steadyCalls && f.cpu >= f.finished*float64(capacity.Delay)
}

// weightLocked returns the fraction of a CPU that one of the version's calls in flight takes.
func (f *function) weightLocked() float64 {
	if f.finished == 0 {
		return 0
	}
	return min(f.cpu/f.finished/f.tookLocked(), 1)
}

// soonest chooses the warm node that should answer first, by its calls in flight and its round
// trip. If the call must wait even there, it may ask another node for an instance. It returns false
// if no warm node can take the call soon.
func (p *placement) soonest(here bool) (Decision, bool) {
	var best option
	consider := func(index int32, calls float64, instances int) {
		cost := p.delay(index, calls, instances) + p.hop(index)
		if best.Reason == 0 || cost < best.cost {
			best = option{Decision: p.to(index, ReasonSoonest), cost: cost}
		}
	}
	if local := &p.q.Local; here && local.Instances > 0 && !local.Full {
		consider(p.s.self.index, float64(local.InFlight+local.Queued), local.Instances)
	}
	warm := p.f.warm
	for i := range min(len(warm), warmChoices) {
		if len(warm) > warmChoices {
			i = p.f.pickLocked(len(warm))
		}
		calls, e := p.f.loadLocked(warm[i], p.now)
		if !p.canForward(warm[i]) || e.assumedFull(p.now) {
			continue
		}
		instances := 1
		if e != nil {
			instances = max(int(e.instances), 1)
		}
		consider(warm[i], calls, instances)
	}
	if best.Reason == 0 || best.cost > float64(saturatedAfter)+p.f.tookLocked() {
		return Decision{}, false
	}
	best.Force = true
	delay := best.cost - p.hop(best.index)
	if index, ok := p.nextCold(here); ok && delay > p.hop(index)+float64(capacity.Delay) {
		best.cost = delay + p.f.tookLocked()
		start := option{Decision: p.to(index, ReasonSoonest)}
		if p.worthStarting(&best, &start, prestartWeight) {
			best.Prestart = start.Node
		}
	}
	return best.Decision, true
}

// delay estimates how long a further call waits on a node, for a CPU or for a slot, in nanoseconds.
func (p *placement) delay(index int32, calls float64, instances int) float64 {
	weight := p.f.weightLocked()
	// This node knows its own calls of all versions exactly, and the rest from the latest answer.
	ours := 0.0
	if e := p.f.estimates[index]; e != nil {
		ours = float64(e.sent)
	}
	demand := float64(p.t.nodes[index].sent.Load())/milliCPU + weight*max(calls-ours, 0)
	demand = max(demand, p.busy(index, index == p.s.self.index)-1)
	cpus := p.slotsOf(index) / float64(p.f.concurrency)
	forCPU := weight * max(demand+1-cpus, 0) / cpus
	slots := float64(instances * p.f.concurrency)
	forSlot := (1 - weight) * max(calls+1-slots, 0) / slots
	return p.f.tookLocked() * (forCPU + forSlot)
}

// nextCold returns a node for the version's next instance: this one, or else one of the first on
// the ring, where other entry nodes will also find it.
func (p *placement) nextCold(here bool) (int32, bool) {
	if here && p.q.Local.Instances+p.q.Local.Starting == 0 {
		return p.s.self.index, true
	}
	window := 2 * (len(p.f.warm) + 1)
	p.f.refreshLocked(p.s, p.t, p.q.Version, p.q.Assignment, window)
	if len(p.f.order) == 0 {
		return 0, false
	}
	index := p.f.order[p.f.pickLocked(min(window, len(p.f.order)))]
	return index, p.canForward(index) && !p.f.warmSet.has(index)
}

// hop returns the round trip to a node in nanoseconds.
func (p *placement) hop(index int32) float64 {
	if index == p.s.self.index {
		return 0
	}
	return float64(cmp.Or(p.t.nodes[index].roundTrip.Load(), int64(hopCost)))
}

// bringNear asks for an instance on this node if steady traffic keeps going to a distant one.
func (p *placement) bringNear(d *Decision) {
	cold := p.q.Local.Instances+p.q.Local.Starting == 0
	steady := p.f.finished >= steadyCalls && d.Reason != ReasonKey
	distant := p.hop(d.index) > float64(capacity.Delay)
	if wanted := cold && steady && distant; wanted && p.here() {
		d.Prestart = p.s.self.id
	}
}

// observeRoundTrip follows a lower sample at once, and a higher one slowly, because that may include
// a large body or a busy moment. A lost update does not matter.
func (n *node) observeRoundTrip(sample int64) {
	known := cmp.Or(n.roundTrip.Load(), sample)
	n.roundTrip.Store(min(sample, known+known/16))
}
