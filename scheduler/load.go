package scheduler

import (
	"time"

	"github.com/covey-dev/covey/internal/capacity"
)

// ShouldTake reports whether a node that was sent a call keeps it: its processors
// and its instances have room, or it has no instance, which the sender will have
// known, or the sender's decision says that it must. A refusal costs the call
// a round trip, and tells the sender what is going on here.
func ShouldTake(l capacity.Load, cpus int, must bool) bool {
	return must || (l.Busy < max(cpus, 1) && (l.Free > 0 || l.Instances == 0))
}

// Outcome is what a call taught.
type Outcome struct {
	// Load of the node that answered, nil when it did not.
	Load *capacity.Load
	// Took is the time the function ran; zero when it did not.
	Took time.Duration
	// Cold is what the start cost, zero for a warm call.
	Cold time.Duration
	// Refused says that the call did not start there.
	Refused bool
}

// ShouldStart reports whether another instance is worth its start: without one, calls
// have waited and will wait longer altogether than a start takes. So short waits that
// come again and again are ended by an instance too, and never cost more than twice what
// knowing the future would. Starting instances count as capacity, so that a burst
// starts what it needs and no more. It is a pure function.
func ShouldStart(in capacity.ScaleInput) bool {
	concurrency := max(in.Concurrency, 1)
	if in.Queued <= 0 || (in.Max > 0 && in.Instances+in.Starting >= in.Max) {
		return false
	}
	uncovered := in.Queued - in.Starting*concurrency
	if uncovered <= 0 {
		return false // each waiting call has a starting slot coming
	}
	slots := in.Instances * concurrency
	if slots == 0 {
		return true
	}
	if in.Overloaded {
		return false
	}
	if in.Service == 0 {
		return true // nothing has finished yet: waiting has no known end
	}
	// Running calls are on average half done. The calls before each waiting one leave at
	// the rate of the slots.
	n := time.Duration(uncovered)
	waits := n*in.Service/2 + in.Service*n*(n-1)/2/time.Duration(slots)
	return in.Lost+waits > in.Cold*time.Duration(1+in.Starting)
}

// fullFor is how long a node is taken for full.
const fullFor = 100 * time.Millisecond

// estimate is the load of one node as far as one version goes.
type estimate struct {
	// tag is the node's index plus one; zero is an empty slot.
	tag int32
	// instances were reported there.
	instances int32
	// sent is what this node has under way there: exact, so it does not fade.
	sent int32
	// full was reported or shown by a refusal.
	full bool
	// others is the load reported at that time less our own part of it.
	others float64
	at     int64
}

// believedFull reports whether the node is thought to refuse. The belief is
// short: nobody announces that a slot came free.
func (e *estimate) believedFull(now int64) bool {
	return e != nil && e.full && now-e.at < int64(fullFor)
}

// estimates is a small hash table of estimates by node: one block of memory, of
// which a look-up touches one line. It only grows, and never beyond twice the
// nodes that were sent calls.
type estimates struct {
	slots []estimate // a power of two of them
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

// add returns the node's estimate, making one when there is none. It is valid
// until the next add.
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
	// Indexes are dense, so they spread by themselves but for strides.
	for i := uint32(tag) * 0x9e3779b1 >> 8 & mask; ; i = (i + 1) & mask {
		if e := &t.slots[i]; e.tag == tag || e.tag == 0 {
			return e
		}
	}
}

// grow doubles the table, which invalidates what get and add returned.
func (t *estimates) grow() {
	old := t.slots
	t.slots = make([]estimate, max(4, 2*len(old)))
	for i := range old {
		if old[i].tag != 0 {
			*t.probe(old[i].tag) = old[i]
		}
	}
}
