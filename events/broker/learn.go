package broker

import "github.com/covey-dev/covey/events/eventspb"

// onApplied takes note of applied transactions. It is called in the order of the log,
// before anybody hears of the results.
func (l *leases) onApplied(txns []*eventspb.Txn, results []*eventspb.TxnResult) {
	for i, txn := range txns {
		if r := results[i].GetRefusal(); r != nil {
			l.refused(txn, r)
			continue
		}
		l.applied(txn, results[i].GetOutcome())
	}
}

// refused looks at the message again if the leader tried to end a claim that was over.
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

// applied goes through the parts that change what can be handed out.
func (l *leases) applied(txn *eventspb.Txn, out *eventspb.Outcome) {
	for _, s := range txn.GetSettles() {
		l.settled(s)
	}
	for _, a := range txn.GetAppends() {
		if a.GetQueue() != "" {
			l.grown(a.GetQueue())
		}
		// Before anything with a time is due it has to be known that it will be.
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
			// The first of a key may have gone.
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

// grown notes that there are new messages at the end of a queue.
func (l *leases) grown(queue string) {
	q := l.line(queue)
	q.more = true
	l.activate(q)
}

// expect notes that a message has a time.
func (l *leases) expect(ms int64) {
	if l.next == 0 || ms < l.next {
		l.next = ms
	}
}

// settled ends the claim of a message. A message that nobody had a claim on here was
// handed out by the leader before.
func (l *leases) settled(s *eventspb.Settle) {
	q, seq := l.line(s.GetLease().GetQueue()), s.GetLease().GetSeq()
	if c := q.claims[seq]; c != nil {
		l.drop(c)
	} else {
		q.forget(seq)
		if q.keyed {
			l.restart(q) // which message comes next is not known without the key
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
