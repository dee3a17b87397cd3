package broker

import (
	"container/heap"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// A group that is at one of its limits takes its lines out of their rings, so it costs nothing and holds up no other.
// The end of one of its calls, or its timer, brings them back. A batch is one call of each group that has a message in it.

// groupState is what the limits of one group in one queue need. The messages without a group have one too.
type groupState struct {
	queue *queueState
	id    uint64
	// calls counts those in progress, apart from the waiting ones. See waiters.go.
	calls, waiting int
	bucket         tokenBucket
	// lines holds those that wait for a limit.
	lines []*line
	// wakeAt is when its earliest timer fires, or zero.
	wakeAt time.Time
}

func (q *queueState) hasGroupLimits() bool {
	return q.policy.PerGroup != events.GroupLimits{} || q.adaptive && q.pool.window.LimitsGroups()
}

// runningIn returns the number of a group's calls in progress.
func (q *queueState) runningIn(group uint64) int {
	if g := q.groups[group]; g != nil {
		return g.calls
	}
	return 0
}

// count adds n to the group's calls.
func (g *groupState) count(n int) {
	g.calls += n
	g.queue.recount(g.id, g.calls)
}

// group returns a group's state, creating it if necessary.
func (l *leaseManager) group(q *queueState, id uint64) *groupState {
	g := q.groups[id]
	if g == nil {
		g = &groupState{queue: q, id: id}
		if l.inheritsGroup(q, id) { // the previous leader may have just emptied its bucket
			g.bucket.filled = l.began
		}
		q.groups[id] = g
	}
	return g
}

// atLimit reports whether a group must not begin another call now. If time alone may change that, it sets the group's timer.
func (l *leaseManager) atLimit(q *queueState, id uint64, now time.Time) bool {
	limits := q.policy.PerGroup
	if most := limits.MaxConcurrency; most > 0 {
		callsUnknown := !l.recovered && l.inheritsGroup(q, id)
		if g := q.groups[id]; callsUnknown || g != nil && g.calls >= most {
			q.groupHold = hold{reason: eventspb.Hold_REASON_GROUP_CONCURRENCY, limit: float64(most)}
			return true
		}
	}
	if limits.Rate.PerSecond > 0 {
		g := l.group(q, id)
		if wait := g.bucket.wait(limits.Rate, now); wait > 0 {
			q.groupHold = hold{reason: eventspb.Hold_REASON_GROUP_RATE, limit: limits.Rate.PerSecond}
			l.wakeGroupBy(g, now.Add(wait))
			return true
		}
	}
	if !q.adaptive {
		return false
	}
	group := q.windowGroup(id)
	limit, recheck := q.pool.window.GroupLimit(now, q.load(q.pool), group)
	if group.Running < limit {
		return false
	}
	q.groupHold = hold{reason: eventspb.Hold_REASON_WINDOW, limit: float64(max(limit, 1)), group: group.ID}
	l.wakeGroupBy(l.group(q, id), now.Add(recheck))
	return true
}

func (l *leaseManager) wakeGroupBy(g *groupState, at time.Time) {
	if g.wakeAt.IsZero() || at.Before(g.wakeAt.Add(-time.Millisecond)) {
		g.wakeAt = at
		heap.Push(&l.groupTimers, groupTimer{at, g})
	}
}

// holdBack takes one of the group's lines out of its ring.
func (g *groupState) holdBack(ln *line) {
	ln.leave()
	ln.limited = true
	g.lines = append(g.lines, ln)
	g.queue.limitedLines++
}

// resume lets the group's lines take turns again.
func (g *groupState) resume() {
	for _, ln := range g.lines {
		ln.limited = false
		g.queue.enter(ln)
	}
	g.queue.limitedLines -= len(g.lines)
	g.lines = nil
}

// chargeGroups counts a new batch against the limits of its groups.
func (l *leaseManager) chargeGroups(q *queueState, b *eventspb.Batch) {
	charged := map[uint64]bool{}
	for _, d := range b.GetDeliveries() {
		c := q.leases[d.GetLease().GetSeq()]
		if charged[c.group] {
			continue
		}
		charged[c.group] = true
		l.beginGroupCall(c)
		if q.policy.PerGroup.Rate.PerSecond > 0 {
			c.charged.bucket.tokens--
		}
	}
}

// beginGroupCall counts a call in a lease's group, until that lease ends.
func (l *leaseManager) beginGroupCall(c *messageLease) {
	c.charged = l.group(c.queue, c.group)
	c.charged.count(1)
}

// endGroupCall undoes beginGroupCall, if it was called. s is nil if it is unknown how the call has ended.
func (c *messageLease) endGroupCall(s *eventspb.Settle) {
	g := c.charged
	if g == nil {
		return
	}
	c.charged = nil
	if c.waits > 0 {
		g.waiting--
	} else {
		g.count(-1)
	}
	g.resume()
	if c.queue.policy.PerGroup.Rate.PerSecond > 0 {
		g.bucket.tokens -= c.queue.extraCalls(s)
	} else if g.calls+g.waiting == 0 {
		delete(c.queue.groups, g.id)
	}
}

// forgetIdleGroups drops the groups that do not differ from new ones.
func (q *queueState) forgetIdleGroups(now time.Time) {
	rate := q.policy.PerGroup.Rate
	for id, g := range q.groups {
		if g.calls+g.waiting+len(g.lines) == 0 && (rate.PerSecond == 0 || g.bucket.full(rate, now)) {
			delete(q.groups, id)
		}
	}
}

// wakeGroups resumes the groups whose timers have fired.
func (l *leaseManager) wakeGroups(now time.Time) {
	for len(l.groupTimers) > 0 && !l.groupTimers[0].at.After(now) {
		g := heap.Pop(&l.groupTimers).(groupTimer).group
		g.wakeAt = time.Time{}
		g.resume()
		l.activate(g.queue)
	}
}

type groupTimer struct {
	at    time.Time
	group *groupState
}

// groupTimers is a min-heap by time.
type groupTimers []groupTimer

// Len implements heap.Interface.
func (h groupTimers) Len() int { return len(h) }

// Less implements heap.Interface.
func (h groupTimers) Less(i, j int) bool { return h[i].at.Before(h[j].at) }

// Swap implements heap.Interface.
func (h groupTimers) Swap(i, j int) { h[i], h[j] = h[j], h[i] }

// Push implements heap.Interface.
func (h *groupTimers) Push(x any) { *h = append(*h, x.(groupTimer)) }

// Pop implements heap.Interface.
func (h *groupTimers) Pop() any {
	last := len(*h) - 1
	t := (*h)[last]
	(*h)[last] = groupTimer{}
	*h = (*h)[:last]
	return t
}
