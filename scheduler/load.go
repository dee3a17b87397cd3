package scheduler

import (
	"time"

	"github.com/covey-dev/covey/internal/capacity"
)

// coldCalls is how many calls for each CPU may always wait for a version's first instance on a node.
const coldCalls = 8

// ShouldTake reports whether a node should accept a forwarded call. It does if the
// sender forces it. Otherwise it needs a free CPU and either a free slot or no
// instances at all, in which case the sender expects a cold start. A refusal costs a
// round trip but updates the sender's load estimate.
func ShouldTake(l capacity.Load, cpus int, force bool) bool {
	cpus = max(cpus, 1)
	cold := l.Instances == 0 && l.Queued < cpus*max(l.Concurrency, coldCalls)
	hasRoom := l.Free > 0 || cold
	return force || l.Busy < cpus && hasRoom
}

// ShouldPrestart reports whether a node should follow Decision.Prestart. The instance must be
// needed, and starting it must not slow down other calls.
func ShouldPrestart(l capacity.Load, cpus int) bool {
	shares := l.Instances > 0 && l.Concurrency > 1 // whether another helps is for the scaling policy to say
	needed := l.Free == 0 && l.Starting == 0 && !shares
	return needed && l.Busy < max(cpus, 1) && !l.Full
}

// coldEvents is how many events may wait for a version's first instance on a node.
const coldEvents = 4

// ShouldTakeEvent reports whether a node should accept a call that can wait in its broker
// instead. Events keep the node's queue long enough to start instances, and short enough that
// a synchronous call waits for no more than about one run.
func ShouldTakeEvent(l capacity.Load) bool {
	if l.Instances == 0 {
		return l.Queued < coldEvents
	}
	return l.Queued < max(l.InFlight/2, 1)
}

// Outcome holds the measurements from one call.
type Outcome struct {
	// Load is the load that the node reported, or nil if it did not respond.
	Load *capacity.Load
	// Took is the function's run time, or zero if it did not run.
	Took time.Duration
	// Cold is the cold start time, or zero for a warm call.
	Cold time.Duration
	// Refused means that the node did not start the call.
	Refused bool
	// Health counts towards ejecting the node or restoring it.
	Health Health
}

// fullFor is how long a node is assumed to stay full.
const fullFor = 100 * time.Millisecond

// estimate is one node's load for one version.
type estimate struct {
	// tag is the node's index plus one; zero is an empty slot.
	tag int32
	// instances is the last reported instance count.
	instances int32
	// sent counts our calls in flight to the node. It is exact and does not decay.
	sent int32
	// full means that the node reported being full or refused a call.
	full bool
	// others is the last reported load minus our own calls.
	others float64
	at     int64
}

// assumedFull reports whether the node is expected to refuse calls. This expires
// quickly, because nodes do not announce freed slots.
func (e *estimate) assumedFull(now int64) bool {
	return e != nil && e.full && now-e.at < int64(fullFor)
}

// estimates is an open-addressing hash table keyed by node, so a lookup touches one
// cache line. It grows with the number of nodes called and never shrinks.
type estimates struct {
	slots []estimate // length is a power of two
	count int
}

// get returns the node's estimate or nil. It is valid until the next add.
func (t *estimates) get(index int32) *estimate {
	if t.count == 0 {
		return nil
	}
	e := t.probe(index + 1)
	if e.tag == 0 {
		return nil
	}
	return e
}

// add returns the node's estimate, creating it if necessary. It is valid until the next
// add.
func (t *estimates) add(index int32) *estimate {
	if 4*(t.count+1) > 3*len(t.slots) {
		t.grow()
	}
	e := t.probe(index + 1)
	if e.tag == 0 {
		e.tag = index + 1
		t.count++
	}
	return e
}

// probe finds the slot that has the tag, or the empty one where it belongs.
func (t *estimates) probe(tag int32) *estimate {
	mask := uint32(len(t.slots) - 1)
	// Multiplicative hashing avoids collisions between evenly spaced indexes.
	for i := uint32(tag) * 0x9e3779b1 >> 8 & mask; ; i = (i + 1) & mask {
		if e := &t.slots[i]; e.tag == tag || e.tag == 0 {
			return e
		}
	}
}

// grow doubles the table, invalidating pointers returned by get and add.
func (t *estimates) grow() {
	old := t.slots
	t.slots = make([]estimate, max(4, 2*len(old)))
	for i := range old {
		if old[i].tag != 0 {
			*t.probe(old[i].tag) = old[i]
		}
	}
}
