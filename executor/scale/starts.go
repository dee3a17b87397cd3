package scale

import (
	"cmp"
	"math"
	"time"
)

// Sample describes a version on a node.
type Sample struct {
	// Ready and Starting count instances. Ramping counts the ready ones whose Window is ramping.
	Ready, Starting, Ramping int
	// Min is the number of instances to keep, and Concurrency the most calls that each may run.
	Min, Concurrency int
	// Headroom is [Headroom.Instances].
	Headroom int
	// Running and Queued count calls. Arrivals is [Queue.Arrivals].
	Running, Queued int
	Arrivals        float64
	// Oldest is the age of the oldest queued call, and Warm how long there has been an instance that has had a call.
	Oldest, Warm time.Duration
	// Events is true if that call is an event, of which a node queues only a few.
	Events bool
	// Full is true if the newest call exceeds the queue's configured length.
	Full bool
	// Call and Start are how long each takes, or zero if that is unknown.
	Call, Start time.Duration
	CPU         CPU
}

// firstRound is how many instances may start at once for each CPU. Beyond that, a round of starts at
// most doubles their number, because the queue that grows during a slow start overstates the need.
const firstRound = 16

// warmUp is about how long a JIT compiler needs under load.
const warmUp = 10 * time.Second

// Starts returns how many more instances should start now. The caller applies the hard limits:
// the version's maximum, the node's memory, and the backoff after failed starts.
func Starts(s Sample) int {
	round := max(s.Ready, int(firstRound*s.CPU.Share))
	if s.Full && s.Starting < round && !s.CPU.Saturated(s.Running, s.Call) {
		return 1 // a cold start is better than a refusal
	}
	spare := s.CPU.spare(0)
	if min(s.Oldest, s.Warm) >= max(period, 8*s.drain()) { // one more lets short calls pass long ones that hold every CPU
		spare += 0.5
	}
	if s.Concurrency > 1 && s.Oldest < Target { // the few calls of a blocked instance understate what a new one takes
		round = s.Ready
	}
	wanted := min(s.lacking(), round)
	// Each will want as much CPU as the others, which a single sample may have caught in a pause.
	if each := max(s.CPU.Each, s.CPU.usual); s.Ready > 0 && float64(wanted)*each > spare {
		wanted = ceil(spare / each)
	}
	forCalls := min(wanted-s.Starting, ceil(spare)-s.CPU.Starts)
	least := max(s.Min, min(s.Queued, 1))
	forMin := min(least-s.Ready-s.Starting, ceil(s.CPU.Share)-s.CPU.Starts)
	forHeadroom := min(s.Headroom-s.Ready-s.Starting, ceil(spare)-s.CPU.Starts)
	return max(forCalls, forMin, forHeadroom, 0)
}

// lacking returns how many instances, besides the ready ones, the calls could keep busy.
func (s Sample) lacking() int {
	switch {
	case s.Ready == 0 && s.Concurrency > 1: // the first may be enough
		return 0
	case s.Ready == 0:
		return s.Queued
	case 4*s.Ramping >= s.Ready:
		return 0
	}
	slots := float64(s.Queued)
	if s.Call > 0 {
		if max(s.drain(), min(s.Oldest, s.Warm)) < s.tolerable() {
			return 0
		}
		if !s.Events { // a slot serves several short calls in the time that a start takes
			slots *= min(1, float64(s.Call)/float64(s.Start))
		}
		if s.Arrivals > 0 && !s.Events { // by Little's law, and a third more to work off the queue
			slots = max(s.Arrivals*s.Call.Seconds()*4/3-float64(s.Running), 1)
		}
	}
	return ceil(slots / float64(s.perInstance()))
}

// tolerable returns the wait that is not worth a start.
func (s Sample) tolerable() time.Duration {
	switch {
	case s.Events: // more wait in their broker
		return time.Millisecond
	case s.Running < s.Ready*s.Concurrency: // a window may open
		return min(s.Start, MaxLag)
	}
	return min(s.Start, Interval)
}

// Offer returns how many calls placement may expect an instance to take, and the demand that it
// should ignore. An instance that is about to catch up must not send calls to other nodes, where they
// would start more.
func (s Sample) Offer() (slots int, ignored float64) {
	demand := float64(s.CPU.Busy) * s.CPU.Each
	computing := 2*demand >= float64(s.Running)
	warming := s.Ready == 1 && s.Warm < warmUp
	standing := s.Oldest >= Target
	switch {
	case s.Ready == 0:
		standing = s.Oldest >= period
	case warming: // a few calls that were passed over make Oldest overstate its shortfall
		standing = min(s.Warm, cmp.Or(s.drain(), s.Oldest)) >= warmUpTime
	}
	switch {
	case standing, computing && s.drain() >= MaxLag:
		return s.perInstance(), 0
	case computing && !warming, s.Concurrency == 1:
		return s.Concurrency, 0
	}
	return s.Concurrency, demand
}

// drain returns how long the queue would last without more slots.
func (s Sample) drain() time.Duration {
	return s.Call * time.Duration(s.Queued) / time.Duration(max(s.Running, 1))
}

func (s Sample) perInstance() int { return min(max(s.Running/max(s.Ready, 1), 1), s.Concurrency) }

func ceil(x float64) int { return int(math.Ceil(x)) }
