package broker

import "github.com/covey-dev/covey/events/eventspb"

// onApplied updates the lease state for applied transactions. It is posted in log
// order, before the proposers receive their results.
func (l *leaseManager) onApplied(txns []*eventspb.Txn, results []*eventspb.TxnResult) {
	for i, txn := range txns {
		if r := results[i].GetRefusal(); r != nil {
			l.refused(txn, r)
			continue
		}
		out := results[i].GetOutcome()
		l.applied(txn, out)
		for _, a := range out.GetArrivals() {
			l.arrived(a)
		}
		for _, r := range out.GetReplaced() {
			l.purged(l.queue(r.GetQueue()), []uint64{r.GetSeq()})
		}
		for _, m := range out.GetMarked() {
			l.marked(l.queue(m.GetQueue()), m.GetSeq())
		}
		for _, u := range out.GetUnblocked() {
			q := l.queue(u.GetQueue())
			for _, seq := range u.GetSeqs() {
				l.rescan(q, seq)
			}
		}
	}
}

// refused rechecks a message if the leader's own settlement was refused, or that of an
// overtaken lease. If a mark has ruled out the outcome that a holder has sent, it ends that message.
func (l *leaseManager) refused(txn *eventspb.Txn, r *eventspb.Refusal) {
	if r.GetCode() != eventspb.RefusalCode_REFUSAL_CODE_LEASE {
		return
	}
	for _, s := range txn.GetSettles() {
		c := l.find(s.GetLease())
		switch {
		case c == nil || !sameGrant(c.pb(), s.GetLease()):
		case c.settling || c.overtaken:
			l.recheck(c)
		case c.marked && len(txn.GetSettles()) == 1: // the holder repeats several settlements one by one
			l.finish(c, &eventspb.Settle{Lease: c.pb(), Verdict: eventspb.Verdict_VERDICT_DONE, Ending: eventspb.Ending_ENDING_FAILED})
		}
	}
}

// applied handles the operations that affect which messages are deliverable.
func (l *leaseManager) applied(txn *eventspb.Txn, out *eventspb.Outcome) {
	delayed := len(out.GetUnblocked()) > 0 // a message that has waited for a group may have a delay left
	for _, s := range txn.GetSettles() {
		l.settled(s)
		delayed = delayed || s.GetDelayMs() > 0
	}
	for _, a := range txn.GetAppends() {
		delayed = delayed || a.GetDelayMs() > 0
	}
	if delayed {
		l.report(l.delays.lookAhead())
	}
	for _, p := range txn.GetPurges() {
		if !p.GetDead() {
			l.purged(l.queue(p.GetQueue()), p.GetSeqs())
		}
	}
	for _, d := range txn.GetDrops() {
		if q := l.queues[d.GetQueue()]; q != nil {
			for _, c := range q.leases {
				l.drop(c)
			}
			l.forgetQueue(q)
		}
	}
}

// purged forgets removed messages. Without seqs, the queue has only its leased messages left.
func (l *leaseManager) purged(q *queueState, seqs []uint64) {
	for group := range l.waiters {
		l.wakeWaiters(group)
	}
	if len(seqs) == 0 {
		l.restart(q)
		return
	}
	for _, seq := range seqs {
		q.forget(seq)
		if seq == q.barrier && seq != 0 {
			q.moveBarrier(l.firstBarrier(q.name))
		}
	}
	l.activate(q)
}

// settled removes a settled message's lease. If there is none, a previous leader
// granted it.
func (l *leaseManager) settled(s *eventspb.Settle) {
	q := l.queue(s.GetLease().GetQueue())
	seq := s.GetLease().GetSeq()
	c := q.leases[seq]
	fence := s.GetLease().GetFence()
	switch {
	case c != nil && fence != 0 && fence < c.fence: // the holder of an earlier grant has settled it
		c.overtaken = true
	case c != nil:
		l.observe(c, s)
		l.endCall(c, s)
		c.endGroupCall(s)
		l.drop(c)
		if c.marked { // it has ended, whatever the verdict
			return
		}
	default:
		q.forget(seq)
		if q.keyed || q.barrier != 0 {
			l.restart(q) // the key is unknown, so any message may now be unblocked
		}
	}
	switch s.GetVerdict() {
	case eventspb.Verdict_VERDICT_RETRY:
		l.counters.retried(q.name)
	case eventspb.Verdict_VERDICT_DEAD:
		l.counters.deadLettered(q.name)
		return
	case eventspb.Verdict_VERDICT_RELEASE:
		l.journal.released(s.GetLease())
		q.released[seq] = true
	default:
		return
	}
	l.rescan(q, seq)
}
