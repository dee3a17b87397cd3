// Package keepalive is the policy for idle instances: which one to evict when memory is
// needed, and when to start one ahead of an expected call.
//
// The package only makes decisions and has no clock, goroutines or locks. Callers pass
// in the time, so the executor and the simulator can run the same code.
package keepalive

import (
	"slices"
	"time"
)

const (
	// historySize is the number of idle times kept. It is large enough to tolerate an
	// outlier or two, and small enough to adapt quickly to a new schedule.
	historySize = 16
	// minSamples is the number of idle times needed for a prediction.
	minSamples = 4
	// ShortestGap is the minimum idle time recorded. Calls that arrive sooner find a
	// warm instance anyway, and bursts must not hide a schedule's period.
	ShortestGap = time.Second
	// spread is the fraction by which the longest idle time may exceed the shortest for
	// arrivals to count as regular. A prewarmed instance waits about this long for its
	// call.
	spread = 0.25
	// margin widens the predicted window on both sides, as a fraction of the idle time.
	margin = 0.1
)

// Arrivals detects periodic calls from a version's idle times. The zero value is ready
// to use, and its methods do not allocate.
//
// Shahrad et al. ("Serverless in the Wild", ATC 2020) keep a four-hour histogram per
// function, whose head determines when to prewarm an instance and whose tail determines
// how long to keep it. Arrivals uses the last 16 idle times instead. Regular traffic
// nearly always comes from a timer or poller with one period, which a few samples
// reveal. A new schedule is learned in four calls, whereas a histogram remembers the
// old one for hours. And periods from seconds to days work without choosing a range.
//
// Patterns with several periods are not detected. They fall back to the fixed
// keep-alive, as in the paper.
type Arrivals struct {
	gaps [historySize]time.Duration
	n    int // total gaps observed
}

// Observe records the idle time between the end of one call and the arrival of the
// next.
func (a *Arrivals) Observe(idle time.Duration) {
	if idle < ShortestGap {
		return
	}
	a.gaps[a.n%historySize] = idle
	a.n++
}

// Window is when the next call is expected, relative to the end of the last one.
type Window struct {
	// An instance should be ready at From and kept until To.
	From, To time.Duration
}

// Expect predicts the window of the next call. It returns false unless arrivals are
// known to be regular.
func (a *Arrivals) Expect() (Window, bool) {
	n := min(a.n, historySize)
	if n < minSamples {
		return Window{}, false
	}
	sorted := a.gaps
	known := sorted[:n]
	slices.Sort(known)
	// Trim an eighth at each end as outliers. A manual call shortens a gap, and a
	// missed run lengthens one.
	head, tail := known[n/8], known[n-1-n/8]
	if float64(tail) > float64(head)*(1+spread) {
		return Window{}, false
	}
	return Window{
		From: head - time.Duration(margin*float64(head)),
		To:   tail + time.Duration(margin*float64(tail)),
	}, true
}

// Clock is the logical clock of the greedy-dual-size-frequency policy (Cherkasova,
// 1998), as applied to functions by Fuerst and Sharma ("FaasCache: Keeping Serverless
// Computing Alive with Greedy-Dual Caching", ASPLOS 2021). It advances to the priority
// of each evicted instance, so that recent use outweighs old popularity. The zero value
// is ready to use.
type Clock float64

// Evicted advances the clock after an instance with the given priority is evicted. The
// clock never moves backward.
func (c *Clock) Evicted(priority float64) { *c = max(*c, Clock(priority)) }

// Priority returns the value of keeping an instance. The lowest is evicted first. used
// is the clock at its last use, cold is the cost of a start (0 if unknown), and memory
// is its size in bytes. frequency counts the calls to this instance rather than to its
// version, because an extra instance is worth only the calls it serves.
func Priority(used Clock, frequency uint64, cold time.Duration, memory int64) float64 {
	mebibytes := float64(max(memory, 1)) / (1 << 20)
	return float64(used) + float64(frequency)*cold.Seconds()*1e3/mebibytes
}
