package scheduler

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/internal/outlier"
)

const (
	// rateWindow is the decay time of the arrival rate estimate.
	rateWindow = 10 * time.Second
	// orderFirst is the initial number of ring nodes cached per version.
	orderFirst = 16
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

	// warm lists the nodes that have an instance or are starting one. warmSet holds the same.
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
	// cost is the latest that a node has reported.
	cost capacity.Cost
	// previous is the node that got the latest forwarded call.
	previous int32

	// outliers knows nodes by their index. unprobed counts the calls since the last ejection or probe.
	outliers outlier.Detector[int32]
	unprobed int

	random uint64
}

// setWarmLocked updates both the warm list and its index.
func (f *function) setWarmLocked(index int32, warm bool) {
	if f.warmSet.has(index) == warm {
		return
	}
	if !warm {
		f.warmSet.clear(index)
		at := slices.Index(f.warm, index)
		last := len(f.warm) - 1
		f.warm[at] = f.warm[last]
		f.warm = f.warm[:last]
		if e := f.estimates[index]; e != nil {
			e.instances = 0
			e.slots = 0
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
	f.table = t
	f.version = v
	f.assignment = a
	f.allowed = t.runners(&s.registry, v, a)
	f.concurrency = cmp.Or(f.concurrency, int(v.Config.GetConcurrency()), state.SharedConcurrency)
	limit := max(orderFirst, 2*want)
	f.order = f.order[:0]
	f.complete = true
	t.ring.walk(v.RingHash(), len(t.nodes), func(index int32) bool {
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
		f.last = now
	}
}

// learnLocked takes from a node's load what holds for the version everywhere.
func (f *function) learnLocked(l *capacity.Load) {
	f.concurrency = cmp.Or(l.Concurrency, f.concurrency)
	start := cmp.Or(l.Cost.Start, f.cost.Start)
	if l.Cost.Call > 0 {
		f.cost = l.Cost
	}
	f.cost.Start = start
}

// estimateLocked returns a node's estimate, creating it if necessary.
func (f *function) estimateLocked(index int32) *estimate {
	if f.estimates[index] == nil {
		f.estimates[index] = &estimate{}
	}
	return f.estimates[index]
}

// backlogLocked estimates the version's part of another node's backlog.
func (f *function) backlogLocked(index int32, now int64) backlog {
	b := backlog{concurrency: float64(f.concurrency)}
	e := cmp.Or(f.estimates[index], &estimate{})
	b.calls = float64(e.sent) + faded(e.others, now-e.at, assumed(f.cost).Call)
	switch {
	case !f.warmSet.has(index):
	case e.starting && (e.sent > 0 || now-e.at < int64(askAgainAfter+f.cost.Start)):
		b.starting = 1
	case e.instances == 0: // only gossip has told of it, or its start should have ended; an answer will tell
		b.instances = 1
		b.slots = b.concurrency
	default:
		b.instances = float64(e.instances)
		b.slots = float64(max(e.slots, 1))
	}
	return b
}

// faded returns what is left of the load that a node reported age nanoseconds ago. A long queue
// lasts longer than a single call.
func faded(load float64, age int64, call time.Duration) float64 {
	halfLife := float64(max(call, capacity.Delay))
	return load * halfLife / (halfLife + float64(max(age, 0)))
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
