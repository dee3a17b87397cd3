package scheduler

import (
	"cmp"
	"math"
	"time"

	"github.com/covey-dev/covey/internal/capacity"
)

const (
	// unknownCall and unknownStart are assumed until a node has measured them.
	unknownCall  = 5 * capacity.Delay
	unknownStart = 25 * capacity.Delay
)

// backlog is what lies ahead of a further call on one node. The node knows it exactly. Others estimate
// it from the node's latest answer, and from the calls that they have sent since.
type backlog struct {
	// These count the version's calls, running or queued, its slots, and its instances.
	calls, slots        float64
	instances, starting float64
	concurrency         float64
	// busy is how many of the cpus the calls and starts of all versions want.
	busy, cpus float64
	// capped means that a new instance may bring no slot, because of maxInstances or maxConcurrency.
	capped bool
}

// backlogOf returns the backlog that a node reports.
func backlogOf(l *capacity.Load, cpus int) backlog {
	running := l.InFlight - l.LongLived
	slots := running
	if l.Free > 0 {
		slots += l.Queued + l.Free
	}
	return backlog{
		calls: float64(running + l.Queued), slots: float64(slots), concurrency: float64(max(l.Concurrency, 1)),
		instances: float64(max(l.Instances, min(l.Free, 1))), starting: float64(l.Starting),
		busy: float64(l.Busy), cpus: float64(max(cpus, 1)), capped: l.Max > 0 || l.Entered > 0,
	}
}

// assumed fills in what has not been measured.
func assumed(c capacity.Cost) capacity.Cost {
	if c.Call == 0 {
		c.Call = unknownCall
		c.CPU = unknownCall
	}
	c.Start = cmp.Or(c.Start, unknownStart)
	return c
}

// delay estimates how much later the node answers a further call than an idle, warm node would.
func (b *backlog) delay(c *capacity.Cost) time.Duration {
	if b.instances == 0 {
		return b.forStart(c) + b.forCPU(c)
	}
	return max(b.forSlot(c), b.forCPU(c))
}

// forCPU returns what the call loses to others that compute. Calls that wait cost it nothing.
func (b *backlog) forCPU(c *capacity.Cost) time.Duration {
	own := b.calls * c.Weight
	busy := max(b.busy, own)
	// At low traffic, ignore one overlapping call, or it would keep a second node warm.
	if c.Trickle && math.Round(b.calls) == 1 {
		busy -= own
		own = 0
	}
	ahead := 0.0
	if takesAll(busy, b.cpus) {
		ahead = (busy + 1 - b.cpus) / b.cpus
	}
	if loops := max(b.instances, 1); c.Serial && takesAll(own, loops) {
		ahead = max(ahead, own/loops)
	}
	return scaled(c.CPU, ahead)
}

// forSlot returns the time until a running call frees a slot, or a new instance brings one.
func (b *backlog) forSlot(c *capacity.Cost) time.Duration {
	if !takesAll(b.calls, b.slots) {
		return 0
	}
	wait := scaled(c.Call, (b.calls+1-b.slots)/max(b.slots, 1))
	if b.capped {
		return wait
	}
	return min(wait, b.forStart(c))
}

// forStart returns the time until enough instances have started, which share the CPUs with all else.
func (b *backlog) forStart(c *capacity.Cost) time.Duration {
	starts := math.Ceil((b.calls + 1 - b.slots) / b.concurrency)
	others := max(b.busy-b.starting, 0)
	return scaled(c.Start, max((others+starts)/b.cpus, 1))
}

// takesAll reports whether an estimated demand, rounded, leaves nothing of the supply.
func takesAll(demand, supply float64) bool { return demand+0.5 >= supply }

func scaled(d time.Duration, factor float64) time.Duration {
	return time.Duration(min(float64(d)*factor, float64(time.Hour))) // a peer's figures cannot overflow it
}
