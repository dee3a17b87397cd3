package broker

import (
	"context"
	"slices"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

const (
	// orderedHold is how long a node keeps processing after it sent its last successful
	// renewal of an exclusive lease. It covers an election, and jobHold covers several.
	orderedHold, jobHold = 12 * time.Second, 30 * time.Second
	// orderedLease and jobLease are how long the leader waits for a renewal. The difference is
	// the time that the call has to stop.
	orderedLease, jobLease = orderedHold + events.StopTime, jobHold + 10*time.Second
	// confirmEvery is how often a leader that grants exclusive leases checks that it still leads.
	confirmEvery = time.Second
)

// exclusiveTimes returns how long an exclusive lease lasts on its holder and on the leader.
func exclusiveTimes(job bool) (hold, lease time.Duration) {
	if job {
		return jobHold, jobLease
	}
	return orderedHold, orderedLease
}

func anyExclusive(leases []*eventspb.Lease) bool {
	return slices.ContainsFunc(leases, (*eventspb.Lease).GetExclusive)
}

// sameGrant reports whether two leases of one message come from the same grant. The attempt
// stays the same after a release, and when a new leader redelivers an unreported message.
func sameGrant(a, b *eventspb.Lease) bool {
	unfenced := a.GetFence() == 0 || b.GetFence() == 0
	return a.GetAttempt() == b.GetAttempt() && (a.GetFence() == b.GetFence() || unfenced)
}

// ordered reports whether the queue promises that no other call overlaps a message with this key.
func (q *queueState) ordered(key string) bool {
	return q.policy.Serial || q.policy.Ordered && key != ""
}

// lease leases messages to a node. The next leader waits one lease duration from its election. An
// exclusive lease must therefore start at a time when a quorum still followed this leader.
func (l *leader) lease(ctx context.Context, node string, req *eventspb.LeaseRequest) (*eventspb.LeaseResponse, error) {
	if l.isDeleted(req.GetQueue()) {
		return nil, events.ErrDeleted
	}
	arrived := l.cfg.clock.Now()
	a := newLeaseRequest(node, req)
	batches, err := l.leases.lease(ctx, a)
	res := &eventspb.LeaseResponse{Batches: batches, Term: l.cfg.term}
	if err != nil || a.fenced.IsZero() {
		return res, err
	}
	led := l.confirmed.Load()
	if led == nil || a.fenced.Sub(*led) > confirmEvery {
		led = &a.fenced
		if err := l.proposer.readBarrier(ctx); err != nil {
			l.leases.post(func() { l.leases.abandon(req.GetId()) })
			return nil, err
		}
		l.confirmed.Store(led)
	}
	res.WaitedMs = min(a.fenced.Sub(arrived), led.Sub(arrived)).Milliseconds()
	return res, nil
}

// abandon takes back the leases of a request whose response will not be read.
func (l *leaseManager) abandon(request uint64) {
	if request == 0 {
		return
	}
	l.requests = slices.DeleteFunc(l.requests, func(a *leaseRequest) bool { return a.id == request })
	for _, c := range slices.Clone(l.expiries) {
		if c.request == request && !c.settling {
			l.release(c)
		}
	}
}

// quarantined reports whether an unreachable node may still be processing a message under
// an exclusive lease from an earlier term. In a queue that allows one message in flight, that
// also holds back newer messages.
func (l *leaseManager) quarantined(q *queueState, s *eventspb.Stored) bool {
	job := q.policy.Exclusive && !l.jobsQuarantine.IsZero()
	ordered := !l.orderQuarantine.IsZero() && q.ordered(s.GetMessage().GetKey())
	if !job && !ordered {
		return false
	}
	oneAtATime := q.policy.Serial || job && q.policy.MaxInFlight == 1
	return s.GetSeq() <= q.inherited || q.inherited > 0 && oneAtATime
}

// allReported shortens the quarantine of ordered messages, because every node has reported its
// leases. Only calls that are being stopped remain.
func (l *leaseManager) allReported() {
	if !l.orderQuarantine.IsZero() && l.stopping.Before(l.orderQuarantine) {
		l.orderQuarantine = l.stopping
	}
}

// endQuarantine rescans the inherited messages once the leases from earlier terms have expired.
func (l *leaseManager) endQuarantine(now time.Time) {
	for _, end := range []*time.Time{&l.orderQuarantine, &l.jobsQuarantine} {
		if end.IsZero() || now.Before(*end) {
			continue
		}
		*end = time.Time{}
		l.settleJournaled()
		for _, q := range l.queues {
			if q.skipped {
				l.restart(q)
			}
		}
	}
}

// countHeld adds n to the leases of a node.
func (q *queueState) countHeld(node string, n int) {
	q.held[node] += n
	if q.held[node] == 0 {
		delete(q.held, node)
	}
}

// awaitHolders waits until a new leader knows which nodes hold the messages of an exclusive queue,
// for at most recoverTimeout. A running job would otherwise seem to wait, and a drain would miss it.
func (l *leader) awaitHolders(ctx context.Context, queue string) error {
	select {
	case <-l.recovered:
		return nil
	default:
	}
	if !l.cfg.policy(queue).Exclusive {
		return nil
	}
	return l.awaitReports(ctx)
}

// awaitReports waits until the live nodes have reported their leases, for at most recoverTimeout.
func (l *leader) awaitReports(ctx context.Context) error {
	select {
	case <-l.recovered:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
