package broker

import (
	"context"
	"slices"

	"github.com/covey-dev/covey/events/eventspb"
)

// What a handler submits inherits its group, so the handler could wait for calls that its own call holds up. While it waits, its
// lease therefore leaves its group's limit, and the call for which it waits goes before the others of the group. See eventspb.Waiter.

// awaitedMessage is a message for which a handler of the same group waits.
type awaitedMessage struct{ seq, group uint64 }

// beginWait notes that the handler of a leased message waits, until done is called. target is the message for which it
// waits, or nil. beginWait returns the ID of the waiter's group, or 0 if it has none or holds no lease.
func (l *leader) beginWait(ctx context.Context, waiter *eventspb.Waiter, target *eventspb.Stored) (group uint64, done func(), _ error) {
	if waiter == nil {
		return 0, func() {}, nil
	}
	s, err := l.store.Find(waiter.GetQueue(), waiter.GetId())
	if err != nil || s.GetGroupId() == 0 {
		return 0, func() {}, err
	}
	if err := l.awaitReports(ctx); err != nil {
		return 0, nil, err
	}
	m := l.leases
	var c *messageLease // only the lease manager's goroutine uses it
	done = func() { m.post(func() { m.countWait(c, -1) }) }
	err = m.do(ctx, func() {
		c = m.find(&eventspb.Lease{Queue: s.GetQueue(), Seq: s.GetSeq()})
		m.countWait(c, 1)
		if target.GetGroupId() == s.GetGroupId() {
			q := m.queue(target.GetQueue())
			q.expectFirst(awaitedMessage{target.GetSeq(), target.GetGroupId()})
			m.activate(q)
		}
	})
	if err != nil {
		done() // the posted function may still run
		return 0, nil, unavailable(err)
	}
	return s.GetGroupId(), done, nil
}

// countWait adds n to the waits of a lease's handler. c may be nil, or may have ended.
func (l *leaseManager) countWait(c *messageLease, n int) {
	if c == nil || c.queue.leases[c.seq] != c {
		return
	}
	waited := c.waits > 0
	c.waits += n
	if waited == (c.waits > 0) {
		return
	}
	if g := c.charged; g != nil {
		g.count(-n)
		g.waiting += n
		g.resume()
		l.activate(c.queue)
	}
	if !c.uncounted {
		l.waiters[c.group] += n
		l.wakeWaiters(c.group)
	}
}

// wakeWaiters wakes the requests that wait for a group, if all that is left of it are handlers that wait.
func (l *leaseManager) wakeWaiters(group uint64) {
	if l.waiters[group] == 0 {
		delete(l.waiters, group)
		return
	}
	unfinished, err := l.store.Unfinished(group)
	l.report(err)
	if unfinished <= uint64(l.waiters[group]) {
		l.drained.notify(drainedName(group))
	}
}

func (q *queueState) expectFirst(m awaitedMessage) {
	if !slices.Contains(q.awaited, m) {
		q.awaited = append(q.awaited, m)
	}
}

// readyAwaited puts an awaited message before the other ready ones of its priority. It forgets those that are leased or cannot be delivered.
func (l *leaseManager) readyAwaited(q *queueState) {
	now := l.now()
	found := false
	q.awaited = slices.DeleteFunc(q.awaited, func(m awaitedMessage) bool {
		if found || l.atLimit(q, m.group, now) {
			return false
		}
		s, err := l.store.Message(q.name, m.seq)
		l.report(err)
		q.forget(m.seq)
		found = s != nil && l.deliverable(q, s, now)
		if found {
			l.addReady(q, &readyMessage{Stored: s, Placement: q.placement(s), from: &q.intake}, true)
		}
		return !found
	})
}
