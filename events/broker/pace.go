package broker

import (
	"cmp"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/window"
)

// A node protects its own CPUs and memory. What the calls of all nodes share can be protected only here, by a
// queue's window and a function's rate. See events/DESIGN.md.

// evenBurst is the default size of a bucket, in time. A smaller one would lose tokens between two requests of a node.
const evenBurst = 50 * time.Millisecond

// tokenBucket holds a function's tokens. Unlike rate.Limiter, it takes back those of calls that never began, and can be in debt.
type tokenBucket struct {
	tokens float64
	filled time.Time
	// line holds the queues that wait for a token, which take turns.
	line []*queueState
}

// wait returns how long it takes until the bucket has a token.
func (b *tokenBucket) wait(r events.Rate, now time.Time) time.Duration {
	b.tokens = min(b.tokens+r.PerSecond*now.Sub(b.filled).Seconds(), burstOf(r))
	b.filled = now
	return time.Duration(min(max(1-b.tokens, 0)/r.PerSecond, time.Hour.Seconds()) * float64(time.Second))
}

// full reports whether the bucket has all the tokens that it can hold.
func (b *tokenBucket) full(r events.Rate, now time.Time) bool {
	b.wait(r, now)
	return b.tokens == burstOf(r)
}

func burstOf(r events.Rate) float64 {
	if r.Burst == 0 {
		return 1 + r.PerSecond*evenBurst.Seconds()
	}
	return float64(r.Burst)
}

// extraCalls returns Settle.extra_calls within its possible range. Splitting a batch makes fewer than two calls
// for each message. A false report's debt would outlast its node.
func (q *queueState) extraCalls(s *eventspb.Settle) float64 {
	return float64(min(max(int(s.GetExtraCalls()), -1), 2*max(q.policy.Batch, 1)))
}

// bucket returns a rate's bucket. The previous leader may have just emptied that of an inherited queue.
func (l *leaseManager) bucket(q *queueState, r events.Rate) *tokenBucket {
	if l.buckets[r.Function] == nil {
		l.buckets[r.Function] = &tokenBucket{}
		if q.inherited > 0 {
			l.buckets[r.Function].filled = l.began
		}
	}
	return l.buckets[r.Function]
}

// load describes the calls of the queue's pool, or of the one that it had, to that pool's window.
func (q *queueState) load(p *pool) window.Load {
	return window.Load{Running: p.calls, CPUs: q.cpus, Timeout: q.timeout, SingleAttempt: q.singleAttempt, Neighbors: q.neighbors}
}

// admits reports whether the window and the rate let a message's call begin. nodes are those that may run it.
// The window does not hold back a call that gets a lent place.
func (l *leaseManager) admits(q *queueState, p events.Placement, nodes []candidate, lent bool, now time.Time) bool {
	q.hold = hold{}
	q.adaptive = p.Timeout > 0
	if q.adaptive {
		q.timeout = p.Timeout
		q.singleAttempt = p.SingleAttempt
		q.cpus = 0
		for _, c := range nodes {
			q.cpus += l.cpus(c.node)
		}
		if limit := q.pool.window.Limit(now, q.load(q.pool)); q.pool.calls >= limit && !lent {
			q.hold = hold{reason: eventspb.Hold_REASON_WINDOW, limit: float64(max(limit, 1)), at: now}
			l.agenda.wakeBy(q, now.Add(q.pool.window.Recheck(now, q.load(q.pool))))
			q.pool.heldBack[q] = true
			l.leaveLine(q)
			return false
		}
	}
	if p.Rate.PerSecond > 0 {
		b := l.bucket(q, p.Rate)
		if wait := b.wait(p.Rate, now); wait > 0 {
			q.hold = hold{reason: eventspb.Hold_REASON_RATE, limit: p.Rate.PerSecond, at: now}
			l.joinLine(q, b, min(wait, slotsRetry), now) // the rate may be raised meanwhile
			return false
		}
	}
	l.leaveLine(q)
	return true
}

func (l *leaseManager) cpus(node string) int {
	if l.fleet == nil {
		return 1
	}
	return max(l.fleet.CPUs(node), 1)
}

// beginCall counts the call of a batch whose first lease is c. For the windows, a batch belongs to that lease's group.
func (l *leaseManager) beginCall(c *messageLease, groupName string, now time.Time) {
	q := c.queue
	if c.placement.Timeout > 0 {
		group := q.windowGroup(c.group)
		group.Name = cmp.Or(groupName, q.policy.Task.Name)
		c.ticket = c.pool.window.Begin(now, q.load(c.pool), group)
		c.countCall()
	}
	if r := c.placement.Rate; r.PerSecond > 0 {
		l.bucket(q, r).tokens--
	}
}

func (c *messageLease) countCall() {
	c.counted = true
	c.pool.calls++
}

// freeCall lets another call begin in the place of c's.
func (c *messageLease) freeCall() {
	if c.counted && !c.vacated {
		c.pool.calls--
	}
}

// endCall tells the window and the rate how a lease's call has ended. s is nil if that is unknown.
func (l *leaseManager) endCall(c *messageLease, s *eventspb.Settle) {
	q := c.queue
	if r := c.placement.Rate; r.PerSecond > 0 {
		b := l.bucket(q, r)
		b.tokens -= q.extraCalls(s)
		if s.GetExtraCalls() < 0 && len(b.line) > 0 {
			l.activate(b.line[0])
		}
	}
	if !c.counted {
		return
	}
	call := window.Call{Ran: time.Duration(s.GetRanUs()) * time.Microsecond, CPU: time.Duration(max(s.GetCpuUs(), 0)) * time.Microsecond}
	switch {
	case s == nil, s.GetVerdict() == eventspb.Verdict_VERDICT_RELEASE:
	case call.Ran <= 0 && s.GetVerdict() == eventspb.Verdict_VERDICT_DONE: // it needed no call, as after a filter
	case call.Ran <= 0:
		call.Outcome = window.Failed
	case s.GetCrashed():
		call.Outcome = window.TimedOut
	default:
		call.Outcome = window.Succeeded
	}
	if q.timeout > 0 { // or else the lease is adopted, and this leader has placed none
		c.pool.window.End(l.now(), q.load(c.pool), q.windowGroup(c.group), c.ticket, call)
	}
	c.freeCall()
	c.counted = false
}

// hold is the limit that has last refused one of a queue's messages.
type hold struct {
	reason eventspb.Hold_Reason
	limit  float64
	at     time.Time
	// group is the ID of the group whose own window it is.
	group uint64
}

// describeHold says why the queue's ready messages wait.
func (q *queueState) describeHold(now time.Time) *eventspb.Hold {
	h := q.holdReason(now)
	if h != nil {
		h.HangingMs = q.pool.window.Hanging(now, q.load(q.pool)).Milliseconds()
		waited := q.lastWait
		for _, r := range q.ready {
			waited = max(waited, r.waited(now))
		}
		h.WaitingMs = waited.Milliseconds()
	}
	return h
}

func (q *queueState) holdReason(now time.Time) *eventspb.Hold {
	switch {
	case !q.policy.Serve && q.policy.Place == nil:
		return nil // its consumers ask for messages themselves
	case !q.policy.Serve:
		return &eventspb.Hold{Reason: eventspb.Hold_REASON_PAUSED}
	case q.policy.MaxInFlight > 0 && len(q.leases) >= q.policy.MaxInFlight:
		return &eventspb.Hold{Reason: eventspb.Hold_REASON_MAX_IN_FLIGHT, Limit: float64(q.policy.MaxInFlight)}
	case q.limitedLines > 0 && !q.mayHaveMessages():
		h := &eventspb.Hold{Reason: q.groupHold.reason, Limit: q.groupHold.limit}
		h.OfGroup = h.GetReason() == eventspb.Hold_REASON_WINDOW
		return explained(h, q.pool.window.ExplainGroup(q.groupHold.group))
	case q.waitsFor == nil && now.Sub(q.hold.at) > 2*slotsRetry:
		return &eventspb.Hold{}
	}
	return explained(&eventspb.Hold{Reason: q.hold.reason, Limit: q.hold.limit}, q.pool.window.Explain())
}

var holdCauses = map[window.Cause]eventspb.Hold_Cause{
	window.Starting: eventspb.Hold_CAUSE_STARTING, window.NoSlower: eventspb.Hold_CAUSE_NO_SLOWER, window.Slower: eventspb.Hold_CAUSE_SLOWER,
	window.Failures: eventspb.Hold_CAUSE_FAILURES, window.Timeouts: eventspb.Hold_CAUSE_TIMEOUTS, window.Probing: eventspb.Hold_CAUSE_PROBING,
}

// explained adds a window's explanation to a hold, if that is the window's.
func explained(h *eventspb.Hold, e window.Explanation) *eventspb.Hold {
	if h.GetReason() == eventspb.Hold_REASON_WINDOW {
		h.Cause = holdCauses[e.Cause]
		h.Group = e.Group
		h.BaseUs = e.Base.Microseconds()
		h.LatestUs = e.Latest.Microseconds()
	}
	return h
}
