package broker

import "github.com/covey-dev/covey/events/eventspb"

// onApplied updates the lease state for applied transactions. It is posted in log
// order, before the proposers receive their results.
func (l *leases) onApplied(txns []*eventspb.Txn, results []*eventspb.TxnResult) {
	for i, txn := range txns {
		if r := results[i].GetRefusal(); r != nil {
			l.refused(txn, r)
			continue
		}
		l.applied(txn, results[i].GetOutcome())
	}
}

// refused rechecks a message if the leader's own settlement was refused.
func (l *leases) refused(txn *eventspb.Txn, r *eventspb.Refusal) {
	if r.GetCode() != eventspb.RefusalCode_REFUSAL_CODE_LEASE {
		return
	}
	for _, s := range txn.GetSettles() {
		c := l.line(s.GetLease().GetQueue()).claims[s.GetLease().GetSeq()]
		if c != nil && c.ending && c.attempt == s.GetLease().GetAttempt() {
			l.recheck(c)
		}
	}
}

// applied handles the operations that affect which messages are deliverable.
func (l *leases) applied(txn *eventspb.Txn, out *eventspb.Outcome) {
	for _, s := range txn.GetSettles() {
		l.settled(s)
	}
	for _, a := range txn.GetAppends() {
		if a.GetQueue() != "" {
			l.grown(a.GetQueue())
		}
		// Schedule a wake-up for the delayed message.
		if ms := a.GetNotBeforeUnixMs(); ms != 0 {
			l.expect(ms)
		}
	}
	for _, f := range txn.GetFeeds() {
		l.grown(f.GetQueue())
	}
	for _, r := range txn.GetRedrives() {
		l.grown(r.GetQueue())
	}
	for _, p := range txn.GetPurges() {
		if q := l.line(p.GetQueue()); !p.GetDead() {
			// The purge may have removed the first message for a key.
			l.restart(q)
		}
	}
	for _, d := range txn.GetDrops() {
		if q := l.lines[d.GetQueue()]; q != nil {
			for _, c := range q.claims {
				l.drop(c)
			}
			delete(l.lines, q.name)
			delete(l.active, q.name)
			delete(l.gathering, q.name)
		}
	}
}

// appended records that a queue has new messages.
func (l *leases) grown(queue string) {
	q := l.line(queue)
	q.more = true
	l.activate(q)
}

// wakeAt makes sure that the loop checks for due messages by the given time.
func (l *leases) expect(ms int64) {
	if l.next == 0 || ms < l.next {
		l.next = ms
	}
}

// settled removes a settled message's lease. If there is none, a previous leader
// granted it.
func (l *leases) settled(s *eventspb.Settle) {
	q, seq := l.line(s.GetLease().GetQueue()), s.GetLease().GetSeq()
	if c := q.claims[seq]; c != nil {
		l.drop(c)
	} else {
		q.forget(seq)
		if q.keyed {
			l.restart(q) // the key is unknown, so any message may now be unblocked
		}
	}
	switch s.GetVerdict() {
	case eventspb.Verdict_VERDICT_RETRY:
		l.counts.retried(q.name)
	case eventspb.Verdict_VERDICT_DEAD:
		l.counts.died(q.name)
		return
	case eventspb.Verdict_VERDICT_RELEASE:
		l.journal.ended(s.GetLease())
	default:
		return
	}
	if ms := s.GetNotBeforeUnixMs(); ms != 0 {
		l.expect(ms)
	}
	l.rescan(q, seq)
}
