package scale

import (
	"cmp"
	"math"
	"time"

	"github.com/covey-dev/covey/internal/capacity"
)

// Sample describes a version on a node.
type Sample struct {
	// Ready and Starting count instances. Ramping counts the ready ones whose Window is ramping.
	Ready, Starting, Ramping int
	// Min is the number of instances to keep, and Concurrency the most calls that each may run.
	Min, Concurrency int
	// WarmingUp is [Work.WarmingUp].
	WarmingUp bool
	// Running and Queued count calls. Arrivals is [Queue.Arrivals].
	Running, Queued int
	Arrivals        float64
	// Oldest is the age of the oldest queued call, and Warm how long there has been an instance that has had a call.
	Oldest, Warm time.Duration
	// Events is true if that call is an event, of which a node queues only a few.
	Events bool
	// Full is true if the newest call exceeds the queue's configured length.
	Full bool
	// Evicts is true if another instance would take the memory of one that is in use.
	Evicts bool
	// Call and Start are how long each takes, and CallCPU is a call's CPU time. They are zero while unknown.
	Call, Start, CallCPU time.Duration
	CPU                  CPU

	// [Work.Complete] sets the rest.
	headroom  int     // the instances that the calls need
	limited   bool    // they would need more than the CPUs allow
	crowded   bool    // a call has just left no instance idle
	contended bool    // its threads often wait for a CPU, so none is idle
	computing float64 // running calls that compute, or wait to
}

// firstRound is how many instances may start at once for each CPU. Beyond that, a round of starts at
// most doubles their number, because the queue that grows during a slow start overstates the need.
const firstRound = 16

// Starts returns how many more instances should start now, and why. The caller applies the hard limits:
// the version's maximum, the node's memory, and the backoff after failed starts.
func Starts(s Sample) (int, Reason) {
	have := s.Ready + s.Starting
	if n := min(s.Min-have, ceil(s.CPU.Share)-s.CPU.Starts); n > 0 {
		return n, ForMinimum
	}
	n, reason := s.forQueue()
	if n > 0 {
		return n, reason
	}
	lacksHeadroom := s.Ready > 0 && s.headroom > have && s.crowded
	if n := min(s.headroom-have, ceil(s.CPU.spare(0))-s.CPU.Starts); lacksHeadroom && !s.contended && n > 0 {
		return n, ForHeadroom
	}
	switch {
	case s.Starting > 0:
		return 0, Starting
	case lacksHeadroom, s.computing > s.CPU.Share:
		return 0, NoCPU
	case s.limited && reason == Enough:
		return 0, OnePerCPU
	}
	return 0, reason
}

// Spread returns among how many instances the calls are divided. The others get a call only when
// those are full, so that surplus instances go idle and stop.
func (s Sample) Spread() int {
	if s.Concurrency == 1 {
		return 1
	}
	return max(s.headroom, int(s.computing), s.Min, 1)
}

// forQueue returns how many instances should start for the queued calls.
func (s Sample) forQueue() (int, Reason) {
	round := max(s.Ready, int(firstRound*s.CPU.Share))
	switch {
	case s.Queued == 0:
		return 0, Enough
	case s.Ready+s.Starting == 0:
		return 1, ForQueue
	case s.Full && s.Starting < round && !s.CPU.Saturated(s.Running, s.Call):
		return 1, ForQueue // a cold start is better than a refusal
	}
	spare := s.CPU.spare(0)
	if min(s.Oldest, s.Warm) >= max(period, 8*s.drain()) { // one more lets short calls pass long ones that hold every CPU
		spare += 0.5
	}
	if spare <= 0 {
		return 0, NoCPU
	}
	lacking, reason := s.lacking()
	if lacking == 0 {
		return 0, reason
	}
	if s.Concurrency > 1 && s.Oldest < Target { // the few calls of a blocked instance understate what a new one takes
		round = s.Ready
	}
	wanted := min(lacking, round)
	// Each will want as much CPU as the others, which a single sample may have caught in a pause.
	if each := max(s.CPU.Each, s.CPU.usual); s.Ready > 0 && float64(wanted)*each > spare {
		wanted = ceil(spare / each)
	}
	if n := min(wanted-s.Starting, ceil(spare)-s.CPU.Starts); n > 0 {
		return n, ForQueue
	}
	return 0, Starting
}

// lacking returns how many instances, besides the ready ones, the queued calls could keep busy.
func (s Sample) lacking() (int, Reason) {
	switch {
	case s.Ready == 0 && (s.Concurrency > 1 || s.Evicts): // the first may be enough
		return 0, Starting
	case s.Evicts && max(s.drain(), min(s.Oldest, s.Warm)) < s.Start: // it would come too late, and make another function cold
		return 0, ShortWait
	case s.Ready == 0:
		return s.Queued, ForQueue
	case 4*s.Ramping >= s.Ready:
		return 0, Ramping
	}
	slots := float64(s.Queued)
	if s.Call > 0 {
		if max(s.drain(), min(s.Oldest, s.Warm)) < s.tolerable() {
			return 0, ShortWait
		}
		if !s.Events { // a slot serves several short calls in the time that a start takes
			slots *= min(1, float64(s.Call)/float64(s.Start))
		}
		if s.Arrivals > 0 && !s.Events { // by Little's law, and a third more to work off the queue
			slots = max(s.Arrivals*s.Call.Seconds()*4/3-float64(s.Running), 1)
		}
	}
	return ceil(slots / float64(s.perInstance())), ForQueue
}

// tolerable returns the wait that is not worth a start.
func (s Sample) tolerable() time.Duration {
	if s.Events { // more wait in their broker
		return capacity.Delay / 2
	}
	return min(s.Start, Interval)
}

// Slots returns how many calls placement may expect an instance to take. That is its concurrency, until
// a standing queue shows that it takes fewer.
func (s Sample) Slots() int {
	standing := min(s.Oldest, s.Warm) >= Target
	switch {
	case s.Ready == 0: // a start elsewhere would take as long
		standing = s.Oldest >= period
	case s.Ready == 1 && s.WarmingUp: // a few calls that were passed over make Oldest overstate its shortfall
		standing = min(s.Warm, cmp.Or(s.drain(), s.Oldest)) >= warmUpTime
	}
	if standing {
		return s.perInstance()
	}
	return s.Concurrency
}

// drain returns how long the queue would last without more slots.
func (s Sample) drain() time.Duration {
	return s.Call * time.Duration(s.Queued) / time.Duration(max(s.Running, 1))
}

func (s Sample) perInstance() int { return min(max(s.Running/max(s.Ready, 1), 1), s.Concurrency) }

func ceil(x float64) int { return int(math.Ceil(x)) }
