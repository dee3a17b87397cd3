package scale

import (
	"cmp"
	"math"
	"slices"
	"time"
)

const (
	// firstRound is how many instances may start at once for each CPU. Beyond that, a round of starts at
	// most doubles their number, as TCP's slow start does. It is the only constant here that the simulator chose.
	firstRound = 16
	// safety is the β of the square-root staffing rule. At 2, one call in 37 finds every slot taken
	// (Halfin and Whitt, "Heavy-Traffic Limits for Queues with Many Exponential Servers", 1981).
	safety = 2
	// overdue is how many times their mean make calls long. One in 55 exponential durations exceeds that.
	overdue = 4
	// busyEngine is how many calls each instance with Limits.Leases must run before their number can
	// exceed that of the CPUs by more than one.
	busyEngine = 64
)

// sample describes a pool to the controllers.
type sample struct {
	// ready and starting count instances. ramping counts the ready ones whose Window is ramping.
	ready, starting, ramping int
	min, concurrency         int
	evicts, warmingUp        bool
	// running and queued count calls, and arrivals is their recent rate for each second.
	running, queued int
	arrivals        float64
	// longLived counts the WebSockets and event streams among the running calls.
	longLived int
	// oldest is the age of the first queued call, and warm how long there has been an instance that has had a call.
	oldest, warm time.Duration
	// events is true if that call is an event, and full if the queue exceeds its configured length.
	events, full bool
	// call and start are the mean duration of each, and callCPU is the CPU time of a call. They are zero while unknown.
	call, callCPU, start time.Duration
	// stalled is how long calls have been running without one of them ending.
	stalled time.Duration
	cpu     CPU

	// Work.complete sets the rest.
	headroom  int     // the instances that the calls need
	limited   bool    // they would need more than the CPUs allow
	crowded   bool    // a call has just left no instance idle
	computing float64 // running calls that compute, or wait to
}

func (p *Pool) sample(now time.Time) sample {
	s := sample{
		ready: p.instances.ready, starting: p.instances.starting, min: p.limits.Min, concurrency: p.limits.Concurrency,
		evicts: p.limits.Evicts, warmingUp: p.work.WarmingUp(), running: p.instances.running, queued: p.queue.len(),
		warm: now.Sub(p.firstReady), call: p.meanRun, start: p.meanCold, callCPU: p.work.Cost().CPU, cpu: p.cpu,
		longLived: p.instances.longLived,
	}
	if s.queued > 0 {
		s.arrivals = p.arrivals.perSecond(now)
		s.oldest = now.Sub(p.queue.first().since)
		s.events = p.queue.first().Class == Event
		s.full = s.queued > p.queueLimit()
	}
	if p.computing() > 0 {
		s.stalled = now.Sub(p.progress)
	}
	return s
}

// decideStarts returns how many more instances should start now, and why. It also divides the calls anew.
func (p *Pool) decideStarts(now time.Time) (int, Reason) {
	s := p.sample(now)
	if clients := p.queue.clients.Len(); clients > 0 && p.events.running > 0 { // a backlog's CPUs count as free for them
		s.queued = clients
		s.cpu.Busy = s.cpu.Busy * (s.running - p.events.running) / s.running
	}
	p.work.complete(&s, now, p.computing())
	if s.queued > 0 && s.concurrency > 1 {
		s.ramping = p.ramping(now, p.queue.next())
	}
	p.spread = s.spread()
	n, reason := s.starts()
	if n > 0 && reason != ForMinimum && slices.ContainsFunc(p.instances.all, p.suffices) {
		return 0, Enough
	}
	return n, reason
}

// suffices reports whether an instance has a worker for every call that the concurrency limit allows, and one to lend.
// A second instance would only double the memory and the database connections that the limit is meant to bound.
func (p *Pool) suffices(in *Instance) bool {
	serves := in.state == StateReady && !in.Unhealthy && !in.window.short
	limit := p.limits.Reserved
	hasWorkers := in.forks && in.window.ceiling > limit
	return limit > 0 && serves && hasWorkers
}

// Limit returns the setting that forbids another instance, or "".
func (p *Pool) Limit() Reason {
	l := &p.limits
	count := p.instances.ready + p.instances.starting
	// Up to Max draining instances may finish their calls beside their replacements.
	if l.Max > 0 && max(count, len(p.instances.all)/2) >= l.Max {
		return AtMaximum
	}
	// On an overloaded machine, engines lag as if they were blocked. But each new one renews a lease in
	// the bucket, so dozens would delay each other until all have lost their leases.
	surplus := count > l.CPUs && count >= l.Min
	if l.Leases && surplus && p.instances.running < count*min(busyEngine, l.Concurrency/2) {
		return OnePerCPU
	}
	return ""
}

// starts returns how many more instances should start, within the spare CPU.
func (s sample) starts() (int, Reason) {
	have := s.ready + s.starting
	if n := min(s.min-have, ceil(s.cpu.Share)-s.cpu.Starts); n > 0 {
		return n, ForMinimum
	}
	n, reason := s.forQueue()
	if n > 0 {
		return n, reason
	}
	lacksHeadroom := s.ready > 0 && s.headroom > have && s.crowded
	if n := min(s.headroom-have, ceil(s.cpu.spare(0))-s.cpu.Starts); lacksHeadroom && n > 0 {
		return n, ForHeadroom
	}
	switch {
	case s.starting > 0:
		return 0, Starting
	case lacksHeadroom, s.computing > s.cpu.Share:
		return 0, NoCPU
	case s.limited && reason == Enough:
		return 0, OnePerCPU
	}
	return 0, reason
}

// forQueue returns how many instances should start for the queued calls.
func (s sample) forQueue() (int, Reason) {
	round := max(s.ready, int(firstRound*s.cpu.Share))
	switch {
	case s.queued == 0:
		return 0, Enough
	case s.ready+s.starting == 0:
		return 1, ForQueue
	case s.full && s.starting < round && !s.cpu.Saturated(s.running, s.call):
		return 1, ForQueue // a cold start is better than a refusal
	case s.ready == 0 && (s.concurrency > 1 || s.evicts): // the first may be enough
		return 0, Starting
	case s.ramping > 0 && 4*s.ramping >= s.ready:
		return 0, Ramping
	}
	spare := s.cpu.spare(0)
	if s.oldest >= period && s.stalled >= max(period, overdue*s.call) { // one more lets short calls pass long ones that hold every CPU
		spare += 0.5
	}
	if spare <= 0 {
		return 0, NoCPU
	}
	wanted := min(ceil(s.lackingSlots()/float64(s.perInstance())), round)
	if wanted <= 0 {
		return 0, ShortWait
	}
	if s.concurrency > 1 && s.oldest < Target { // the few calls of a blocked instance understate what a new one takes
		wanted = min(wanted, s.ready)
	}
	// Each will want as much CPU as the others, which a single sample may have caught in a pause.
	if each := max(s.cpu.Each, s.cpu.usual); s.ready > 0 && float64(wanted)*each > spare {
		wanted = ceil(spare / each)
	}
	if n := min(wanted-s.starting, ceil(spare)-s.cpu.Starts); n > 0 {
		return n, ForQueue
	}
	return 0, Starting
}

// lackingSlots returns how many calls should run besides the running ones. By Little's law, the load is the
// duration of a call times the rate that serves the arrivals, and works off the queue in about the time of a start.
func (s sample) lackingSlots() float64 {
	queued := float64(s.queued)
	if s.call == 0 || s.ready == 0 || s.events { // Backlog has admitted the events in order to run them
		return queued
	}
	drain := max(s.start, Target)
	load := (s.arrivals + queued/drain.Seconds()) * max(s.call, s.stalled).Seconds()
	if !s.evicts { // spare slots would make another function cold
		load += safety * math.Sqrt(load)
	}
	serving := s.running - s.longLived // a WebSocket frees no slot for the queue
	return min(load-float64(serving), queued)
}

// catchingUp reports whether instances are starting, and the CPUs could carry the arrivals. Calls then
// wait within their deadline, however long the queue is.
func (s sample) catchingUp() bool {
	return s.starting > 0 && s.arrivals*s.callCPU.Seconds() < s.cpu.Share
}

// spread returns among how many instances the calls are divided. The others get a call only when
// those are full, so that surplus instances go idle and stop.
func (s sample) spread() int {
	if s.concurrency == 1 {
		return 1
	}
	return max(s.headroom, int(s.computing), s.min, 1)
}

// slots returns how many calls placement may expect an instance to take. That is its concurrency, until
// a standing queue shows that it takes fewer.
func (s sample) slots() int {
	standing := min(s.oldest, s.warm) >= Target
	switch {
	case s.ready == 0: // a start elsewhere would take as long
		standing = s.oldest >= period
	case s.ready == 1 && s.warmingUp: // a few calls that were passed over make oldest overstate its shortfall
		drain := s.call * time.Duration(s.queued) / time.Duration(max(s.running, 1))
		standing = min(s.warm, cmp.Or(drain, s.oldest)) >= warmUpTime
	}
	if standing {
		return s.perInstance()
	}
	return s.concurrency
}

func (s sample) perInstance() int { return min(max(s.running/max(s.ready, 1), 1), s.concurrency) }

// rate is a moving average of events for each second, over about one period.
type rate struct {
	at    time.Time
	value float64
}

func (r *rate) add(now time.Time) {
	r.value = r.perSecond(now) + 1/period.Seconds()
	r.at = now
}

func (r *rate) perSecond(now time.Time) float64 {
	return r.value * math.Exp(-float64(now.Sub(r.at))/float64(period))
}

func ceil(x float64) int { return int(math.Ceil(x)) }
