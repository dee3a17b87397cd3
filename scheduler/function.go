package scheduler

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster/state"
)

const (
	// rateWindow is the decay time of the arrival rate estimate.
	rateWindow = 10 * time.Second
	// durationWeight is the weight of a new sample in the moving averages.
	durationWeight = 1.0 / 8
	// orderFirst is the initial number of ring nodes cached per version.
	orderFirst = 16
	// minHalfLife is the minimum time for a reported load to lose half its weight.
	minHalfLife = 50 * time.Millisecond
	// unknownTook and unknownCold are used until there is a measurement.
	unknownTook = 10 * time.Millisecond
	unknownCold = 5 * time.Millisecond
)

// function holds this node's scheduling state for one version.
type function struct {
	mu sync.Mutex
	// The inputs of the cached order. It is stale if any of them changes.
	table      *table
	version    *state.Version
	assignment *state.Assignment
	// allowed is the set of nodes that may run the version. It may be shared and is
	// read-only.
	allowed bits
	// order lists the first allowed nodes in ring order. complete means that it lists
	// them all.
	order    []int32
	complete bool
	// concurrency is the version's per-instance concurrency, at least 1. Load reports
	// update it.
	concurrency int

	// warm lists the nodes announced as warm. warmSet holds the same.
	warm    []int32
	warmSet bits

	// estimates holds the load of each node that was sent a call.
	estimates map[int32]*estimate
	// sent is the total number of calls in flight.
	sent int

	// arrivals is a call counter that decays with rateWindow. last is when it was
	// updated.
	arrivals float64
	last     int64
	// finished counts answered calls, and cpu sums their CPU time in nanoseconds. Both decay like arrivals.
	finished, cpu float64
	// shared is set once a node has reported that calls share an instance.
	shared bool
	// took and cold are the average run and cold start times in nanoseconds, or 0 if
	// unknown.
	took, cold float64

	outliers outliers

	random uint64
}

// setWarmLocked updates both the warm list and its index.
func (f *function) setWarmLocked(index int32, warm bool) {
	if f.warmSet.has(index) == warm {
		return
	}
	if !warm {
		f.warmSet.clear(index)
		at, last := slices.Index(f.warm, index), len(f.warm)-1
		f.warm[at] = f.warm[last]
		f.warm = f.warm[:last]
		if e := f.estimates[index]; e != nil {
			e.instances = 0
		}
		return
	}
	f.warm = append(f.warm, index)
	f.warmSet = f.warmSet.grown(index)
	f.warmSet.set(index)
}

// refreshLocked rebuilds the fields derived from the membership and assignment.
func (f *function) refreshLocked(s *Scheduler, t *table, v *state.Version, a *state.Assignment, want int) {
	current := f.table == t && f.version == v && f.assignment == a
	if current && (f.complete || len(f.order) >= want) {
		return
	}
	f.table, f.version, f.assignment = t, v, a
	f.allowed = t.runners(&s.registry, v, a)
	f.concurrency = cmp.Or(int(v.Config.GetConcurrency()), f.concurrency, 1)
	limit := max(orderFirst, 2*want)
	f.order = f.order[:0]
	f.complete = true
	t.ring.walk(v.PlacementHash(), len(t.nodes), func(index int32) bool {
		if t.places != nil {
			index = t.places[index]
		}
		if !f.allowed.has(index) {
			return true
		}
		if len(f.order) == limit {
			f.complete = false
			return false
		}
		f.order = append(f.order, index)
		return true
	})
}

// decayLocked decays the counters up to now.
func (f *function) decayLocked(now int64) {
	if dt := now - f.last; dt > 0 {
		kept := math.Exp(-float64(dt) / float64(rateWindow))
		f.arrivals *= kept
		f.finished *= kept
		f.cpu *= kept
		f.last = now
	}
}

// demandLocked estimates the concurrency of this node's calls as arrival rate ×
// duration, but at least the number in flight.
func (f *function) demandLocked() float64 {
	rate := f.arrivals / rateWindow.Seconds()
	return max(rate*f.tookLocked()/1e9, float64(f.sent))
}

// tookLocked returns the mean run time in nanoseconds, or a default before the first
// call.
func (f *function) tookLocked() float64 {
	if f.took == 0 {
		return float64(unknownTook)
	}
	return f.took
}

// coldLocked returns the mean cold start time in nanoseconds, falling back to the mean
// over all versions. Most nodes see few starts of any one version, and underestimating
// the cost would cause needless starts.
func (f *function) coldLocked(s *Scheduler) float64 {
	if f.cold != 0 {
		return f.cold
	}
	if all := s.cold.Load(); all != 0 {
		return float64(all)
	}
	return float64(unknownCold)
}

// spreadLocked returns k, the number of ring nodes needed to meet the demand.
func (f *function) spreadLocked(slots float64) int {
	return max(1, int(math.Ceil(f.demandLocked()*(1+epsilon)/slots)))
}

// estimateLocked returns a node's estimate, creating it if necessary.
func (f *function) estimateLocked(index int32) *estimate {
	if f.estimates[index] == nil {
		f.estimates[index] = &estimate{}
	}
	return f.estimates[index]
}

// loadLocked returns a node's estimated load at time now.
func (f *function) loadLocked(index int32, now int64) (load float64, e *estimate) {
	e = f.estimates[index]
	if e == nil {
		return 0, nil
	}
	halfLife := max(f.tookLocked(), float64(minHalfLife))
	age := max(float64(now-e.at), 0)
	return float64(e.sent) + e.others*halfLife/(halfLife+age), e
}

// nextLocked returns the next splitmix64 random number.
func (f *function) nextLocked() uint64 {
	f.random += 0x9e3779b97f4a7c15
	return mix64(f.random)
}

// mix64 is the splitmix64 finalizer. It determines where affinity keys are routed, so
// it must never change.
func mix64(z uint64) uint64 {
	z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9
	z = (z ^ (z >> 27)) * 0x94d049bb133111eb
	return z ^ (z >> 31)
}

// pickLocked returns a random number in [0, n).
func (f *function) pickLocked(n int) int { return int((f.nextLocked() >> 33) * uint64(n) >> 31) }
