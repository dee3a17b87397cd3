package scale

import (
	"cmp"
	"math"
	"time"

	"github.com/covey-dev/covey/internal/capacity"
)

const (
	// margin is how much faster calls may begin than the CPUs can finish them.
	margin = 1.25
	// spread is how many standard deviations of the waiting calls run besides their mean. One time in 18, more are waiting.
	spread = 1.6
	// minWait is the part of a call's wait that does not count. Its runtime may need that long for a pipe or a lock.
	minWait = capacity.Delay / 2
	// busyHandover is how long a node that lacks CPU may take to pass on a call and read its result. The leader
	// of a cluster was seen to take 10 to 20 ms on average, on one CPU.
	busyHandover = MaxLag / 4
	// maxEarly is how much work may begin ahead of that pace. Calls that began together would also wait
	// together and then compute together, which leaves the CPUs idle in between.
	maxEarly = 3 * time.Second
	// overdueAfter is added to three calls' time. If no call has begun or ended for that long, the cost is outdated.
	overdueAfter = 6 * time.Second
	// Calls that share an instance also share its writes and wake-ups, which cost more than a quick call itself.
	// So each CPU gets as many further calls as it finishes within burstTime, up to maxBurst.
	burstTime, maxBurst = time.Millisecond, 16
	// forgetAfter is the pause after which a pool forgets its backlog, because the next one's inputs may differ.
	forgetAfter = time.Minute
	// While their cost is unknown, a CPU gets blindCalls once it has been idle for blindRamp. A new window has the same numbers.
	blindCalls, blindRamp = 5, 6 * time.Second
)

// Backlog decides how many events a version runs at once on a node. An event has no caller who
// waits for it, and it can stay in its queue. A sample would show only one phase of a call, such as the
// fetch before the work, so Backlog goes by what whole calls have cost. It ramps up only until it knows that cost.
//
// The zero value has seen no calls.
type Backlog struct {
	// These sum up the readings, in seconds, and halve at the end of each epoch. took covers the finished calls.
	finished, took, ran, waited float64
	// shortest is the duration of the quickest call that has not timed itself, or 0. It doubles then.
	shortest time.Duration
	// epoch is when they last halved. It lasts about as long as one call.
	epoch time.Time

	// quickest is the lowest that Cost.Call has been.
	quickest time.Duration
	// unread is set from the end of a call until a reading includes it.
	unread bool
	// wait is the part of a call's duration for which it needs no CPU. Calls also wait for each other where the
	// kernel cannot see it, as goroutines do. So this rises only by the time for which a CPU is seen idle.
	wait time.Duration

	// ceiling follows crowding. 0 means none.
	ceiling   float64
	heldUntil time.Time

	// nested is the most calls of the same version that an event has needed at once, besides itself.
	nested int

	// outdated is set once the calls have taken far longer than their cost. Node.Known no longer applies then.
	outdated bool

	// blindSince is when calls of unknown cost were first seen to leave a CPU idle, or zero. ranBefore is what ran was then.
	blindSince time.Time
	ranBefore  float64

	// progress is when a call last began or finished.
	asked, progress time.Time
	// early counts the calls that have begun ahead of the pace at which the CPUs can finish them.
	early float64
}

// Node describes a version's calls on its node.
type Node struct {
	// Running counts the backlog's calls that run or wait for an instance.
	Running int
	// Events counts those of them that are not nested calls.
	Events int
	// Slots is the most calls that the version's limits allow here, or 0 if it has none.
	Slots int
	// Shared means that an instance runs several calls at once.
	Shared bool
	// CPU is the version's. Its Share is what the calls can use.
	CPU CPU
	// Timeout is the version's.
	Timeout time.Duration
	// Known is what calls have cost elsewhere or before. It applies until one has finished here.
	Known Cost
}

// Cost is the duration of a finished call on an idle node, and its CPU time. Call is 0 while they are unknown.
type Cost struct{ Call, CPU time.Duration }

// Add includes a reading of an instance that has run a backlog's calls.
func (b *Backlog) Add(now time.Time, r Reading) {
	if r.finished > 0 {
		b.progress = now
		b.unread = false
	}
	b.finished += float64(r.finished)
	b.took += r.took.Seconds()
	b.ran += r.ran.Seconds()
	b.waited += r.waited.Seconds()
	if b.ceiling > 0 && now.After(b.heldUntil) {
		b.ceiling += float64(r.finished) / 2
	}
	if r.finished == 0 || now.Sub(b.epoch) < max(period, seconds(b.took/b.finished)) {
		return
	}
	b.epoch = now
	b.finished /= 2
	b.took /= 2
	b.ran /= 2
	b.waited /= 2
	b.shortest *= 2
}

// Cost returns what the finished calls have cost. Its CPU time includes that of the unfinished ones, which errs on
// the safe side. Its duration includes the waits for a CPU that the kernel cannot see, as of goroutines.
func (b *Backlog) Cost() Cost {
	if b.finished == 0 {
		return Cost{}
	}
	cpu := max(seconds(b.ran/b.finished), time.Microsecond)
	return Cost{Call: max(seconds((b.took-b.waited)/b.finished), cpu), CPU: cpu}
}

// Room returns how many further events may begin.
func (b *Backlog) Room(now time.Time, n Node) int {
	paused := max(now.Sub(b.asked), 0) // callers read the clock before they get the lock; a negative wait would make the limit NaN
	b.forget(now, n)
	b.asked = now
	var idle time.Duration
	if n.leavesCPU() {
		idle = min(paused, MaxLag)
	}
	cost := b.costOr(n.Known)
	b.wait += idle
	b.quickest = min(cmp.Or(b.quickest, cost.Call), cost.Call)
	if cost.Call > 0 {
		b.wait = min(b.wait, 2*cost.wait()) // unfinished calls make that too small for a while
	}
	pace := margin * cost.rate(n.CPU.Share)
	b.early = max(b.early-pace*paused.Seconds(), 0)

	running := float64(n.Running)
	limit := running + math.Floor(pace*maxEarly.Seconds()-b.early) + 1
	switch {
	case cost.Call > 0:
		limit = min(limit, b.limit(cost, n))
	case b.unread || !n.leavesCPU(): // until a call has shown its cost, only an idle CPU is a reason to begin more
		limit = 0
	case !b.outdated: // calls that have outlasted their cost by far have shown that they wait
		limit = min(limit, b.blindLimit(now, n))
	}
	limit = max(limit, math.Round(n.CPU.Share))
	if b.ceiling > 0 {
		limit = min(limit, math.Floor(b.ceiling))
	}
	return max(min(int(limit)-n.Running, b.slots(n)-n.Events), 0)
}

// Admit records that an event has got a place.
func (b *Backlog) Admit(now time.Time) {
	b.early++
	b.progress = now
}

// Nested records that so many nested calls of the version are running or waiting beside its events.
func (b *Backlog) Nested(calls, events int) {
	if events > 0 {
		b.nested = max(b.nested, (calls+events-1)/events)
	}
}

// slots returns how many events fit into the version's slots. If they took those that their
// nested calls need, all would wait for each other.
func (b *Backlog) slots(n Node) int {
	if n.Slots == 0 {
		return math.MaxInt
	}
	return max(n.Slots/(1+b.nested), 1)
}

// Starved reports whether n.Events have left too few slots for their nested calls. Room allows fewer by now.
func (b *Backlog) Starved(n Node) bool { return b.nested > 0 && n.Events > b.slots(n) }

// forget drops what no longer describes the calls.
func (b *Backlog) forget(now time.Time, n Node) {
	call := b.costOr(n.Known).Call
	if n.Running == 0 && now.Sub(b.asked) > forgetAfter+call {
		b.nested = 0
		b.blindSince = time.Time{}
	}
	if now.Sub(b.heldUntil) > forgetAfter {
		b.ceiling = 0
	}
	// Otherwise a few calls that wait for an hour would block a version whose earlier calls computed.
	overdue := call > 0 && !b.progress.IsZero() && now.Sub(b.progress) > 3*call+overdueAfter
	if overdue && n.Running > 0 && n.leavesCPU() {
		*b = Backlog{ceiling: b.ceiling, heldUntil: b.heldUntil, nested: b.nested, outdated: true}
	}
}

// costOr returns the cost of the calls that have finished here, or else known.
func (b *Backlog) costOr(known Cost) Cost {
	if b.finished > 0 || b.outdated {
		return b.Cost()
	}
	return known
}

// leavesCPU reports whether calls are running and half a CPU is idle nevertheless.
func (n Node) leavesCPU() bool { return n.CPU.Busy > 0 && n.CPU.spare(0) >= 0.5 }

// own returns how much of a call's duration was not the node's doing, for a call that has not timed itself. The node's delays
// only add, so short calls go by the quickest, as in TCP Vegas.
func (b *Backlog) own(took time.Duration) time.Duration {
	b.shortest = min(cmp.Or(b.shortest, took), took)
	return max(took-busyHandover, b.shortest-capacity.Delay, 0)
}

// wait returns the time for which a call needs no CPU.
func (c Cost) wait() time.Duration { return max(c.Call-c.CPU-minWait, 0) }

// blindLimit returns how many calls may run while none has finished. Those that wait may yet compute together, which gets less
// likely the longer the CPUs stay idle. After half of their timeout they probably hang, and healthy events must be able to pass them.
func (b *Backlog) blindLimit(now time.Time, n Node) float64 {
	if b.blindSince.IsZero() {
		b.blindSince = now
		b.ranBefore = b.ran
	}
	elapsed := now.Sub(b.blindSince)
	if elapsed >= n.Timeout/2 {
		return math.Inf(1)
	}
	idle := max(elapsed.Seconds()-(b.ran-b.ranBefore)/n.CPU.Share, 0)
	ramps := idle / blindRamp.Seconds()
	return math.Floor(n.CPU.Share * (1 + (blindCalls-1)*max(ramps, ramps*ramps)))
}

// limit returns how many calls keep the CPUs busy: one for each, those that wait meanwhile, and a burst of
// quick ones. Cheap calls get no more than that, because the next ones may not be cheap.
func (b *Backlog) limit(c Cost, n Node) float64 {
	cpus := n.CPU.Share
	waiting := c.rate(cpus) * min(b.wait, c.wait()).Seconds() // by Little's law
	alone := max(min(b.quickest, c.Call), c.Call*5/6)         // the mean includes waits for the others, which left must not count twice
	left := min(0.4*n.Timeout.Seconds(), 0.8*(n.Timeout-alone+c.CPU).Seconds())
	inTime := c.rate(cpus) * left // even if all of them compute at once
	burst := 0.0
	if n.Shared {
		burst = cpus * min(math.Floor(c.rate(1)*burstTime.Seconds()), maxBurst)
	}
	return min(math.Round(cpus+burst+waiting+spread*math.Sqrt(waiting)), math.Ceil(inTime))
}

// rate returns how many calls the CPUs can finish in a second.
func (c Cost) rate(cpus float64) float64 { return cpus / max(c.CPU, time.Microsecond).Seconds() }

// Crowded reports whether the other calls explain why one has timed out. If so, it halves the number
// that run at once. n.Running is how many events ran beside the call, with itself.
func (b *Backlog) Crowded(now time.Time, n Node) bool {
	cpus := math.Round(n.CPU.Share)
	running := float64(n.Running)
	work := running * b.ran / max(b.finished, 1) / cpus
	if running <= cpus || seconds(work) < n.Timeout/2 {
		return false
	}
	if b.finished == 0 && n.CPU.spare(0) >= 0.5 && !now.Before(b.heldUntil) { // all of them hang, as when a database is down
		return false
	}
	b.ceiling = min(cmp.Or(b.ceiling, running), max(running/2, cpus))
	b.heldUntil = now.Add(2 * n.Timeout)
	return true
}

// company returns how many of a backlog's calls may share an instance. proven is the most that a finished
// call has shared it with, counting itself, and used the fraction of its free memory that it has taken at its peak.
func company(proven int, used float64) int {
	if used >= shortOfMemory {
		return proven
	}
	// The first call may have loaded something that the others share, so one more is worth a try.
	return max(int(min(float64(proven)*shortOfMemory/used, math.MaxInt32)), proven+1)
}
