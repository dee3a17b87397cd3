package scheduler

import (
	"time"

	"github.com/covey-dev/covey/internal/capacity"
)

// coldCalls is how many calls for each CPU may always wait for a version's first instance on a node.
const coldCalls = 8

// ShouldTake reports whether a node should accept a forwarded call. It does if the
// sender forces it, or if the call would lose no more than [capacity.Delay]. A node without an
// instance needs a free CPU for the start that the sender expects. A refusal costs a
// round trip but updates the sender's load estimate.
func ShouldTake(l capacity.Load, cpus int, force bool) bool {
	if force {
		return true
	}
	cpus = max(cpus, 1)
	if l.Instances == 0 {
		return l.Busy < cpus && l.Queued < cpus*max(l.Concurrency, coldCalls)
	}
	b := backlogOf(&l, cpus)
	cost := assumed(l.Cost)
	return b.delay(&cost) <= capacity.Delay
}

// ShouldPrestart reports whether a node should follow Decision.Prestart. The instance must be
// needed, and starting it must not slow down other calls.
func ShouldPrestart(l capacity.Load, cpus int) bool {
	shares := l.Instances > 0 && l.Concurrency > 1 // whether another helps is for the scaling policy to say
	needed := l.Free == 0 && l.Starting == 0 && !shares
	return needed && l.Busy < max(cpus, 1) && !l.Full
}

// Outcome holds the measurements from one call.
type Outcome struct {
	// Load is the load that the node reported, or nil if it did not respond.
	Load *capacity.Load
	// Hop is what forwarding added to the call, or zero.
	Hop time.Duration
	// Refused means that the node did not start the call.
	Refused bool
	// Health counts towards ejecting the node or restoring it.
	Health Health
}

// fullFor is how long a node is assumed to stay full.
const fullFor = 50 * capacity.Delay

// estimate is one node's load for one version.
type estimate struct {
	// instances and slots are the last reported counts.
	instances, slots int32
	// starting means that the node's first instance is not known to be ready yet.
	starting bool
	// sent counts our calls in flight to the node. It is exact and does not decay.
	sent int32
	// full means that the node reported being full or refused a call.
	full bool
	// others is the last reported load minus our own calls.
	others float64
	at     int64
	// askAt is when the node may be asked for an instance again, or 0.
	askAt int64
}

// assumedFull reports whether the node is expected to refuse calls. This expires
// quickly, because nodes do not announce freed slots.
func (e *estimate) assumedFull(now int64) bool {
	return e != nil && e.full && now-e.at < int64(fullFor)
}
