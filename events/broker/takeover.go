package broker

import (
	"slices"
	"time"

	"github.com/covey-dev/covey/events/eventspb"
)

// takeover is what a leader must remember about the earlier terms, whose leases it does not know at first.
type takeover struct {
	// began is when the term began. No group from before has an ID above inheritedID.
	began       time.Time
	inheritedID uint64
	// recovered means that nodes have reported their leases, so messages from before
	// this term may be delivered.
	recovered bool
	// orderQuarantine and jobsQuarantine are when the unreported exclusive leases of earlier terms
	// expire, or zero after that.
	orderQuarantine, jobsQuarantine time.Time
	// stopping is when all calls will have ended that nodes reported as revoked but still running.
	stopping time.Time
	// journaled holds the leases that this node granted in an earlier term.
	journaled []*eventspb.Lease
}

// firstDeliverable returns the lowest sequence number that a queue may deliver.
func (t *takeover) firstDeliverable(q *queueState) uint64 {
	if t.recovered {
		return 1
	}
	return q.inherited + 1
}

// inheritsGroup reports whether an earlier leader may have leased messages of a group.
func (t *takeover) inheritsGroup(q *queueState, id uint64) bool {
	return q.inherited > 0 && id <= t.inheritedID
}

// start records which messages predate this term. They are not delivered until
// finishRecovery.
func (l *leaseManager) start() {
	var err error
	l.journal, l.journaled, err = openJournal(l.path)
	l.report(err)
	now := l.now()
	l.delays.scanned.Ms = now.UnixMilli()
	l.began = now
	l.stopping = now
	l.orderQuarantine = now.Add(orderedLease)
	l.jobsQuarantine = now.Add(jobLease)
	found, err := l.store.Queues()
	l.report(err)
	for _, f := range found {
		q := l.queue(f.Queue)
		q.inherited = f.Seq
	}
	l.inheritedID, err = l.store.LastID()
	l.report(err)
	l.report(l.delays.lookAhead())
}

// adoptReport takes over the leases that a node has reported.
func (l *leaseManager) adoptReport(node string, report *eventspb.HoldingResponse) {
	for _, h := range report.GetHeld() {
		l.adopt(node, h)
	}
	if end := l.now().Add(time.Duration(report.GetStoppingMs()) * time.Millisecond); end.After(l.stopping) {
		l.stopping = end
	}
}

// finishRecovery makes deliverable all messages that no node reported as leased.
func (l *leaseManager) finishRecovery() {
	if l.recovered {
		return
	}
	l.recovered = true
	l.settleJournaled()
	l.endUnheld()
	for _, q := range l.queues {
		l.restart(q)
	}
}

// settleJournaled counts a loss for each lease that was granted but not reported. Its node,
// possibly this one, has crashed. If it is only cut off, an exclusive lease must expire first.
func (l *leaseManager) settleJournaled() {
	if !l.recovered {
		return
	}
	l.journaled = slices.DeleteFunc(l.journaled, func(pb *eventspb.Lease) bool {
		if l.queue(pb.GetQueue()).policy.Exclusive {
			pb.Exclusive = true
			pb.Job = true
		}
		ordered := pb.GetExclusive() && !pb.GetJob()
		if ordered && !l.orderQuarantine.IsZero() {
			return false // endQuarantine tries again
		}
		if c := l.adopt("", &eventspb.Held{Lease: pb}); c != nil && !c.job {
			l.settleLost(c)
		}
		return true
	})
}
