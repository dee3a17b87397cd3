package broker

import (
	"container/heap"
	"slices"
	"time"

	"github.com/covey-dev/covey/events/eventspb"
)

// While first attempts wait, retries get a third of a queue's calls, or every other one if few run. Retries are the oldest messages, so they
// would otherwise go first, and a few inputs that keep failing or hanging would hold up all others.
// The scan sets them aside in their lane, and they become ready one at a time.

// isRetry reports whether a message has failed before. One that has only lost its node has not.
func isRetry(s *eventspb.Stored) bool { return s.GetAttempt() > s.GetLost()+1 }

// retriesTurn reports whether the queue's next call may be a retry although first attempts wait.
func (q *queueState) retriesTurn(now time.Time) bool {
	if now.Before(q.since.Add(q.policy.Window)) && !q.full(max(q.policy.Batch, 1)) {
		return true // they wait for their batch to fill, and not for a place
	}
	takingTurns := q.retrying == 0 && !q.retriedLast // with one place, or with calls that end at once
	return takingTurns || 3*(q.retrying+1) <= q.batches
}

// readyRetries makes one retry of each lane ready, if it is their turn or the lane has nothing else.
func (l *leaseManager) readyRetries(q *queueState, now time.Time) (early bool) {
	turn := q.retriesTurn(now)
	for version, lane := range q.lanes {
		hasOne := func(r *readyMessage) bool { return r.Version == version && isRetry(r.Stored) }
		if len(lane.retries) == 0 || lane.ready > 0 && !turn || slices.ContainsFunc(q.ready, hasOne) {
			continue
		}
		for scanned := 0; len(lane.retries) > 0; scanned++ {
			if scanned == scanBudget {
				return true
			}
			s, err := l.store.Message(q.name, heap.Pop(&lane.retries).(uint64))
			l.report(err)
			if s != nil && l.deliverable(q, s, now) {
				l.addReady(q, s, q.placement(s))
				last := len(q.ready) - 1
				q.ready = slices.Insert(q.ready[:last], 0, q.ready[last])
				break
			}
		}
	}
	return false
}

// countBatch adds n to the leased batches, for one whose first lease is c.
func (q *queueState) countBatch(c *messageLease, n int) {
	q.batches += n
	if c.retry {
		q.retrying += n
	}
}
