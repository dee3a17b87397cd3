package broker

import "github.com/covey-dev/covey/events/eventspb"

// A message that is cancelled or replaced while it may be leased gets a mark in the store; see eventspb.Mark. Its next
// settlement ends it. The leader makes that settlement itself if the message turns out to have no lease, so it is never leased again.

// marked tells the holder of a message that has just got a mark, or ends the message.
func (l *leaseManager) marked(q *queueState, seq uint64) {
	s, err := l.store.Message(q.name, seq)
	l.report(err)
	if s.GetMark() == nil { // it has ended since
		return
	}
	if c := q.leases[seq]; c != nil {
		c.noteMark(s)
		return
	}
	if seq < l.firstDeliverable(q) || l.quarantined(q, s) { // a node that has not reported yet may hold it
		q.skipped = true
		return
	}
	q.forget(seq)
	c := newLease(q, s, "")
	c.unheld = true
	l.add(c)
	l.finish(c, &eventspb.Settle{Lease: c.pb(), Verdict: eventspb.Verdict_VERDICT_DONE, Ending: eventspb.Ending_ENDING_CANCELLED})
}

func (c *messageLease) noteMark(s *eventspb.Stored) {
	c.marked = s.GetMark() != nil
	c.cancelled = c.cancelled || s.GetMark().GetCancelled()
}

// endUnheld ends the messages that were marked in an earlier term, once no node can hold them.
func (l *leaseManager) endUnheld() {
	for _, q := range l.queues {
		seqs, err := l.store.Marked(q.name)
		l.report(err)
		for _, seq := range seqs {
			l.marked(q, seq)
		}
	}
}
