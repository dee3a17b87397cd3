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
