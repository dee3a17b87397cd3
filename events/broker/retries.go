package broker

import (
	"slices"
	"time"

	"github.com/covey-dev/covey/events/eventspb"
)

// While first attempts wait, retries get a third of a queue's calls, or every other one if few run. Retries are the oldest messages, so they
// would otherwise go first, and a few inputs that keep failing or hanging would hold up all others.
// They are set aside in their lane, where their groups take turns, and become ready one at a time.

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

// readyRetries makes one retry of each lane ready, if it is their turn, or the lane has nothing else of that priority or a higher one.
func (p *pick) readyRetries() {
	q := p.q
	turn := q.retriesTurn(p.now)
	for version, lane := range q.lanes {
		for p.budget > 0 {
			ln := p.firstWithin(&lane.retries)
			if ln == nil {
				break
			}
			own := rank(ln.id.Priority)
			if unread := p.firstWithin(&q.intake); unread != nil && rank(unread.id.Priority) < own {
				break // it may have a message of this version
			}
			goesFirst := func(r *readyMessage) bool {
				if r.Version != version {
					return false
				}
				if other := rank(r.GetPriority()); other != own {
					return other < own
				}
				earlierRetry := isRetry(r.Stored) && r.running <= ln.running
				return !turn || earlierRetry
			}
			if slices.ContainsFunc(q.ready, goesFirst) {
				break
			}
			p.takeTurn(ln)
		}
	}
}

// countBatch adds n to the leased batches, for one whose first lease is c.
func (q *queueState) countBatch(c *messageLease, n int) {
	q.batches += n
	if c.retry {
		q.retrying += n
	}
}
