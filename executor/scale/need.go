package scale

import (
	"cmp"
	"math"
	"time"

	"github.com/covey-dev/covey/internal/capacity"
)

// Need follows how many calls would have run at once if none had waited. The queue itself would overstate
// that after a slow start, so Need counts the arrivals within about one call's duration.
//
// The zero value has seen no calls.
type Need struct {
	at     time.Time
	recent float64 // arrivals, which decay with the duration of a call
	// These are the highest values since the latest Take.
	calls, busy int
}

// Arrive records a client's call. present counts the calls that run or wait, with this one, and call
// is their mean duration, or 0 if that is unknown.
func (n *Need) Arrive(now time.Time, present int, call time.Duration) {
	if present == 1 {
		n.recent = 0
	} else {
		n.recent *= math.Exp(-float64(now.Sub(n.at)) / float64(cmp.Or(call, MaxLag)))
	}
	n.recent++
	n.at = now
	n.calls = max(n.calls, min(ceil(n.recent), present))
}

// Busy records how many instances have calls of clients.
func (n *Need) Busy(instances int) { n.busy = max(n.busy, instances) }

// Take returns the most instances that the calls have needed since the previous Take. Until a call has
// finished, it returns at most 1, and keeps the rest for later.
func (n *Need) Take(s sample, cost capacity.Cost, cpus int) int {
	if s.call == 0 {
		return min(n.calls, 1)
	}
	calls := ceil(float64(n.calls) / float64(1+Interval/s.call)) // a wait that short is not worth a start
	instances := ceil(float64(calls) / float64(s.concurrency))
	if s.concurrency > 1 { // an event loop needs company long before it is full
		instances = max(instances, n.busy)
	}
	instances = min(instances, max(2*s.ready, firstRound*cpus)) // one huge burst must not fill the node
	if cost.CPU > 0 {                                           // by Little's law, more would only wait for a CPU
		alone := float64(cost.Call)*(1-cost.Weight) + float64(cost.CPU)
		instances = min(instances, ceil(float64(cpus)*alone/float64(cost.CPU))+1)
	}
	n.calls = 0
	n.busy = 0
	return instances
}
