package scale

import (
	"math"
	"time"
)

// period is the time over which a Queue compares arrivals and departures, unless a call takes longer.
const period = 4 * Target

// awaitingStarts is how many calls may pile up while instances start, even if they seem too many for the CPUs.
// The first calls of an instance cost far more than the later ones.
const awaitingStarts = 500

// crowd is the length from which a queue that does not drain is overload. A limit on connections, here
// or at the callers, may keep it from growing.
const crowd = 1000

// late is the wait from which calls are passed over: those that would not be answered within that time.
const late = 3 * Target

// Queue tells lasting overload from a burst. Like CoDel (RFC 8289), it leaves a queue alone until
// that has stood for a while, and then keeps it near Target. A standing queue is not enough, though:
// a batch drains by itself, and callers who wait for their answers slow down by themselves. Only
// overload makes a queue grow again and again, or keeps a crowd in it.
//
// The zero value is an empty queue.
type Queue struct {
	call time.Duration // the mean, which includes the wait inside a shared instance

	// The current period.
	since                 time.Time
	served, arrived, left int

	// abandoned counts the calls whose callers gave up after a long wait. They stay unfinished, or
	// the callers' timeout would hide that the queue grows.
	abandoned int
	previous  int // unfinished calls at the end of the previous period
	// rises counts the times that their number rose by an eighth, less the times that it fell. mark is
	// its value at the latest of them.
	rises, mark int
	unbounded   bool // they have risen so often that new calls evidently do not wait for old ones
	constant    bool // they have not changed, as with a fixed number of callers
	behind      int  // periods in a row in which more calls arrived than finished

	catchingUp bool // instances are starting, and the CPUs could carry the calls

	limit    int       // 0 unless the version is overloaded
	filled   time.Time // when the queue last reached that limit
	arrivals float64
}

// Admit reports whether a call may join the given number of waiting calls.
func (q *Queue) Admit(now time.Time, length int) bool {
	if length == 0 && q.limit == 0 {
		*q = Queue{since: now}
	}
	if length > 0 && length+1 >= q.Limit() {
		q.filled = now
	}
	q.arrived++
	return length < q.Limit()
}

// Served records that a call got a slot.
func (q *Queue) Served() { q.served++ }

// Left records that a caller has given up on a call that had waited so long. The call may have begun since.
func (q *Queue) Left(waited time.Duration) {
	if waited >= Target {
		q.left++
	}
}

// Overloaded reports whether the queue is being kept short.
func (q *Queue) Overloaded() bool { return q.limit > 0 }

// CatchingUp reports whether instances are starting that will carry the load. Calls then wait
// within their deadline, however long the queue is.
func (q *Queue) CatchingUp() bool { return q.catchingUp }

// PassOver reports whether newer calls should go before one that has waited so long, given the wait
// of the oldest. Behind calls that are late already, they would all be late too.
func (q *Queue) PassOver(waited, oldest time.Duration) bool {
	starving := !q.unbounded && oldest >= 4*period
	tooLate := oldest >= late && waited >= max(late-q.call, 2*Target)
	return tooLate && !q.constant && !starving
}

// Limit returns how many calls may wait. If more do, the caller refuses the oldest.
func (q *Queue) Limit() int {
	if !q.Overloaded() {
		return math.MaxInt
	}
	return q.limit
}

// Arrivals returns the calls a second in the latest period, refused ones included. It is 0 unless
// they are known to arrive whether or not others finish.
func (q *Queue) Arrivals() float64 {
	if !q.unbounded && !q.Overloaded() {
		return 0
	}
	return q.arrivals
}

// Observe updates the limit. Call it at each Interval while calls wait or the version is overloaded.
func (q *Queue) Observe(now time.Time, s Sample) {
	q.call = s.Call
	waited := s.Oldest
	elapsed := now.Sub(q.since)
	rate := max(q.arrivals, float64(q.arrived)/max(elapsed, period).Seconds())
	q.catchingUp = s.Starting > 0 && rate*s.CallCPU.Seconds() < s.CPU.Share
	if elapsed < max(period, s.Call) {
		return
	}
	q.abandoned += q.left
	unfinished := s.Queued + s.Running + q.abandoned
	change := unfinished - q.previous
	crowded := s.Queued >= crowd && 8*q.arrived >= 7*q.served && q.served > 0
	q.constant = max(change, -change) <= 1 && !crowded
	switch step := q.mark/8 + 1; {
	case waited < Target:
		q.rises = 0
		q.unbounded = false
	case unfinished > q.mark+step:
		q.rises++
		q.mark = unfinished
	case unfinished < q.mark-step:
		q.rises = max(q.rises-1, 0)
		q.mark = unfinished
	}
	scalingOut := q.catchingUp || s.Starting > 0 && s.Queued < awaitingStarts
	keepingUp := change <= 1 && !crowded
	q.behind++
	if q.served == 0 || keepingUp || scalingOut {
		q.behind = 0
	}
	lastingCrowd := crowded && q.behind >= 3
	q.unbounded = q.unbounded || q.rises >= 3 || lastingCrowd
	losing := q.behind >= 2 && s.Call > 0 // until a call has finished, nothing shows what the version can do
	tooLong := waited >= period || q.left > 0
	if q.unbounded && losing && tooLong {
		q.filled = now
	}
	q.limit = 0
	if now.Sub(q.filled) < 2*elapsed {
		q.limit = max(int(Target*time.Duration(q.served)/elapsed), 1)
	}
	q.arrivals = float64(q.arrived) / elapsed.Seconds()
	q.since = now
	q.previous = unfinished
	q.served = 0
	q.arrived = 0
	q.left = 0
}
