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

// at returns the node with the given index, or nil if it is newer than the table.
func (t *table) at(index int32) *node {
	if int(index) >= len(t.nodes) {
		return nil
	}
	return t.nodes[index]
}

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
	busy := float64(p.q.Local.Busy)
	if !local {
		n := p.t.nodes[index]
		reportedAt := n.reportedAt.Load()
		if reportedAt == 0 {
			return 1
		}
		age := max(float64(p.now-reportedAt), 0)
		busy = float64(n.busy.Load()) * float64(pressureFor) / (float64(pressureFor) + age)
	}
	return max((busy+1)/float64(p.cpus(index)), 1)
}

// retryable returns the index of a node that refused with ErrOverloaded, if the call
// can still be forced on it.
func (p *placement) retryable(id state.NodeID) (int32, bool) {
	n := p.s.registry.lookup(id)
	if n == nil || int(n.index) >= len(p.t.nodes) || !p.f.allowed.has(n.index) || n == p.s.self || !n.routable() ||
		slices.Contains(p.q.Exclude, id) || p.shuns(n) {
		return 0, false
	}
	return n.index, true
}

// allowRefusal reports whether an overloaded node should be allowed to refuse the call.
// That requires an alternative node, and a call long enough to make an extra hop
// negligible.
func (p *placement) allowRefusal(here bool) bool {
	const hops = 10
	if p.f.tookLocked() < hops*float64(p.s.cfg.HopCost) {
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
	last := p.q.Hops >= p.s.cfg.Forwards || len(p.q.Overloaded) >= p.s.cfg.MaxRefusals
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
		case p.f.isWarmLocked(index):
			p.offer(&wait, index, ReasonLastHop, true)
		default:
			p.offer(&start, index, ReasonLastHop, true)
		}
	}
	// Start along the ring, where other entry nodes will also find the instance.
	window := max(p.spread, 1<<len(p.q.Overloaded))
	p.f.refreshLocked(p.s, p.t, p.q.Version, p.q.Assignment, window)
	window = min(window, len(p.f.order))
	for range min(choices, window) {
		if index := p.f.order[p.f.pickLocked(window)]; !p.canForward(index) {
			continue
		} else if last && p.f.isWarmLocked(index) {
			p.offer(&wait, index, ReasonWidened, last)
		} else {
			p.offer(&start, index, ReasonWidened, last)
		}
	}
	if wait.Reason == 0 || (start.Reason != 0 && p.preferStart(&wait, &start)) {
		return start.Decision, start.Reason != 0
	}
	return wait.Decision, true
}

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
// busyPower is the exponent applied to the node's slowdown. Both were tuned by
// simulation.
const startWeight, busyPower = 0.7, 3

// preferStart reports whether a call should start an instance rather than wait. Waiting
// is a recurring cost and a start is paid once. Starting with probability wait/start
// balances the two costs across all nodes without coordination. A start also takes CPU
// from running calls, so it costs more on a busy node.
func (p *placement) preferStart(wait, start *option) bool {
	chance := float64(p.f.nextLocked()>>11) / (1 << 53)
	slowdown := p.slowdown(start.index, start.Local)
	return chance*p.f.coldLocked(p.s)*startWeight*math.Pow(slowdown, busyPower) < wait.cost-p.f.tookLocked()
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
