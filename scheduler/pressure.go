package scheduler

import (
	"math"
	"slices"
	"time"

	"github.com/covey-dev/covey/cluster/state"
)

// pressureFor is the age at which a node's reported CPU load counts half. A node's load
// changes about as fast as its calls finish.
const pressureFor = 250 * time.Millisecond

// cpus returns a node's CPU count.
func (p *placement) cpus(index int32) int {
	if int(index) < len(p.t.cpus) {
		return max(int(p.t.cpus[index]), 1)
	}
	return 1
}

// slowdown estimates the factor, at least 1, by which CPU contention slows a call on a
// node.
func (p *placement) slowdown(index int32, local bool) float64 {
	return max((p.busy(index, local)+1)/float64(p.cpus(index)), 1)
}

// busy estimates how many CPUs a node's calls and starts need.
func (p *placement) busy(index int32, local bool) float64 {
	if local {
		return float64(p.q.Local.Busy)
	}
	n := p.t.nodes[index]
	age := max(float64(p.now-n.reportedAt.Load()), 0)
	return float64(n.busy.Load()) * float64(pressureFor) / (float64(pressureFor) + age)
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

// allowRefusal reports whether an overloaded node should be allowed to refuse the call.
// That requires an alternative node, and a call long enough to make an extra hop
// negligible.
func (p *placement) allowRefusal(here bool) bool {
	const hops = 10
	if p.f.tookLocked() < hops*float64(hopCost) {
		return false
	}
	if len(p.f.order) > 2+len(p.q.Exclude)+len(p.q.Overloaded)+p.f.outliers.ejected {
		return true // assume that most nodes are up
	}
	places := 0
	if here {
		places++
	}
	for _, index := range p.f.order {
		if p.canForward(index) {
			places++
		}
		if places > 1 {
			return true
		}
	}
	return false
}

// placeRefused places a call that overloaded nodes have refused. While attempts remain,
// it tries the next warm node. It then weighs queueing on a node that has an instance
// against a cold start. It returns false if no node is available.
func (p *placement) placeRefused(here bool) (Decision, bool) {
	last := p.q.Hops >= maxForwards || len(p.q.Overloaded) >= maxRefusals
	if !last {
		if index, ok := p.nextWarm(); ok {
			return p.to(index, ReasonChoice), true
		}
	}
	var wait, start option
	if here && !p.q.Local.Full {
		if p.q.Local.Instances > 0 {
			p.offer(&wait, p.s.self.index, ReasonKept, true)
		} else {
			p.offer(&start, p.s.self.index, ReasonKept, true)
		}
	}
	for _, id := range p.q.Overloaded {
		index, ok := p.retryable(id)
		switch {
		case !ok:
		case p.f.warmSet.has(index):
			p.offer(&wait, index, ReasonLastHop, true)
		default:
			p.offer(&start, index, ReasonLastHop, true)
		}
	}
	// Start along the ring, where other entry nodes will also find the instance.
	window := max(p.spread, 1<<len(p.q.Overloaded))
	p.f.refreshLocked(p.s, p.t, p.q.Version, p.q.Assignment, window)
	window = min(window, len(p.f.order))
	first := p.f.pickLocked(window)
	for i := range min(startChoices, window) {
		if index := p.f.order[(first+i)%window]; !p.canForward(index) {
			continue
		} else if last && p.f.warmSet.has(index) {
			p.offer(&wait, index, ReasonWidened, last)
		} else {
			p.offer(&start, index, ReasonWidened, last)
		}
	}
	switch {
	case wait.Reason == 0:
		return start.Decision, start.Reason != 0
	case start.Reason == 0:
	case wait.cost < start.cost:
		// Later calls may gain from a start, but this one is better off without it.
		if p.worthStarting(&wait, &start, prestartWeight) {
			wait.Prestart = start.Node
		}
	case p.worthStarting(&wait, &start, startWeight):
		return start.Decision, true
	}
	return wait.Decision, true
}

// startChoices is how many nodes are compared for a start.
const startChoices = 4

// option is the best decision of its kind so far, with its expected cost.
type option struct {
	Decision
	cost float64
}

// offer replaces o if the given node is cheaper.
func (p *placement) offer(o *option, index int32, reason Reason, force bool) {
	cost, _, full := p.cost(index, index == p.s.self.index)
	if full || (o.Reason != 0 && cost >= o.cost) {
		return
	}
	*o = option{Decision: p.to(index, reason), cost: cost}
	o.Force = force
}

// startWeight is the cost of a start relative to waiting, on a node with a free CPU.
// prestartWeight is the same if no call waits for the start. busyPower is the exponent
// applied to the node's slowdown. All were tuned by simulation.
const startWeight, prestartWeight, busyPower = 0.7, 0.1, 3

// worthStarting reports whether a call that would wait should start an instance. Waiting
// is a recurring cost and a start is paid once. Starting with probability wait/start
// balances the two costs across all nodes without coordination. A start also takes CPU
// from running calls, so it costs more on a busy node.
func (p *placement) worthStarting(wait, start *option, weight float64) bool {
	chance := float64(p.f.nextLocked()>>11) / (1 << 53)
	slowdown := p.slowdown(start.index, start.Local)
	return chance*p.f.coldLocked(p.s)*weight*math.Pow(slowdown, busyPower) < wait.cost-p.f.tookLocked()
}

// nextWarm returns the cheapest of a sample of warm nodes that are neither tried nor
// assumed to be full.
func (p *placement) nextWarm() (int32, bool) {
	best, lowest := int32(-1), 0.0
	warm := p.f.warm
	for i := range min(len(warm), 2*warmChoices) {
		if len(warm) > 2*warmChoices {
			i = p.f.pickLocked(len(warm))
		}
		if !p.canForward(warm[i]) {
			continue
		}
		if cost, _, full := p.cost(warm[i], false); !full && (best < 0 || cost < lowest) {
			best, lowest = warm[i], cost
		}
	}
	return best, best >= 0
}
