package scheduler

import (
	"math"
	"slices"
	"time"

	"github.com/covey-dev/covey/cluster/state"
)

// pressureFor is how long what a node said of its processors is believed fully;
// after that it counts for half, and so on. Load of a whole node changes about
// as fast as its calls end.
const pressureFor = 250 * time.Millisecond

// at returns the node with an index, or nil when it came after the table.
func (t *table) at(index int32) *node {
	if int(index) >= len(t.nodes) {
		return nil
	}
	return t.nodes[index]
}

// cpus is the number of a node's processors.
func (p *placement) cpus(index int32) int {
	if int(index) < len(p.t.cpus) {
		return max(int(p.t.cpus[index]), 1)
	}
	return 1
}

// stretch is how much longer a call is thought to run on a node because of its
// other calls, 1 when not at all.
func (p *placement) stretch(index int32, local bool) float64 {
	busy := float64(p.q.Local.Busy)
	if !local {
		n := p.t.nodes[index]
		heard := n.heard.Load()
		if heard == 0 {
			return 1
		}
		age := max(float64(p.now-heard), 0)
		busy = float64(n.busy.Load()) * float64(pressureFor) / (float64(pressureFor) + age)
	}
	return max((busy+1)/float64(p.cpus(index)), 1)
}

// returnable returns a node that refused the call because it was crowded, and may still
// keep it.
func (p *placement) returnable(id state.NodeID) (int32, bool) {
	n := p.s.registry.lookup(id)
	if n == nil || int(n.index) >= len(p.t.nodes) || !p.f.may.has(n.index) || n == p.s.self || !n.routable() ||
		slices.Contains(p.q.Exclude, id) {
		return 0, false
	}
	return n.index, true
}

// worthAsking tells whether a crowded node should rather refuse the call: it has somewhere
// else to go, and takes so long that the way there does not matter.
func (p *placement) worthAsking(here bool) bool {
	const hops = 10
	if p.f.tookLocked() < hops*float64(p.s.cfg.HopCost) {
		return false
	}
	if len(p.f.order) > 2+len(p.q.Exclude)+len(p.q.Overloaded) {
		return true // most are up
	}
	places := 0
	if here {
		places++
	}
	for _, index := range p.f.order {
		if p.open(index) {
			places++
		}
		if places > 1 {
			return true
		}
	}
	return false
}

// settle decides about a call that crowded nodes refused. As long as it may be sent on,
// the next warm node is asked. Then waiting at one that has an instance, which will keep
// the call, is weighed against a start. It reports false when nobody may have the call any
// more.
func (p *placement) settle(here bool) (Decision, bool) {
	last := p.q.Hops >= p.s.cfg.Forwards || len(p.q.Overloaded) >= p.s.cfg.Asks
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
		index, ok := p.returnable(id)
		switch {
		case !ok:
		case p.f.isWarmLocked(index):
			p.offer(&wait, index, ReasonLastHop, true)
		default:
			p.offer(&start, index, ReasonLastHop, true)
		}
	}
	// The others know the ring too, so that what is started there will be found.
	window := max(p.spread, 1<<len(p.q.Overloaded))
	p.f.refreshLocked(p.s, p.t, p.q.Version, p.q.Assignment, window)
	window = min(window, len(p.f.order))
	for range min(choices, window) {
		if index := p.f.order[p.f.pickLocked(window)]; !p.open(index) {
			continue
		} else if last && p.f.isWarmLocked(index) {
			p.offer(&wait, index, ReasonWidened, last)
		} else {
			p.offer(&start, index, ReasonWidened, last)
		}
	}
	if wait.Reason == 0 || (start.Reason != 0 && p.pays(&wait, &start)) {
		return start.Decision, start.Reason != 0
	}
	return wait.Decision, true
}

// option is the best decision of its kind so far, with its expected cost.
type option struct {
	Decision
	cost float64
}

// offer replaces the option by a node that is better.
func (p *placement) offer(o *option, index int32, reason Reason, must bool) {
	cost, _, full := p.cost(index, index == p.s.self.index)
	if full || (o.Reason != 0 && cost >= o.cost) {
		return
	}
	*o = option{Decision: p.to(index, reason), cost: cost}
	o.Force = must
}

// startWeight and busyPower say what a start counts against waiting: the first on a node with
// a free processor, the second how that grows with the stretch of what runs there. They were
// found by simulation.
const startWeight, busyPower = 0.7, 3

// pays tells whether a call should start an instance rather than wait. Waiting is paid
// again by the next call, a start is not. When each call starts one with the chance of
// what its waiting costs of a start, those on all nodes together pay both alike, without
// knowing of each other. A start takes processors from the calls of its node, so it counts
// for more on a busy one.
func (p *placement) pays(wait, start *option) bool {
	chance := float64(p.f.nextLocked()>>11) / (1 << 53)
	stretch := p.stretch(start.index, start.Local)
	return chance*p.f.coldLocked(p.s)*startWeight*math.Pow(stretch, busyPower) < wait.cost-p.f.tookLocked()
}

// nextWarm returns the best of some warm nodes that were not asked and are not known
// to be crowded.
func (p *placement) nextWarm() (int32, bool) {
	best, lowest := int32(-1), 0.0
	warm := p.f.warm
	for i := range min(len(warm), 2*warmChoices) {
		if len(warm) > 2*warmChoices {
			i = p.f.pickLocked(len(warm))
		}
		if !p.open(warm[i]) {
			continue
		}
		if cost, _, full := p.cost(warm[i], false); !full && (best < 0 || cost < lowest) {
			best, lowest = warm[i], cost
		}
	}
	return best, best >= 0
}
