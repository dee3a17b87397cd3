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
	// confirmEvery is how often a leader that grants leases checks that it still leads.
	confirmEvery = time.Second
)

// exclusiveTimes returns how long an exclusive lease lasts on its holder and on the leader.
func exclusiveTimes(job bool) (hold, lease time.Duration) {
	if job {
		return jobHold, jobLease
	}
	return orderedHold, orderedLease
}

// sameGrant reports whether two leases of one message come from the same grant. The attempt
// stays the same after a release, and when a new leader redelivers an unreported message.
func sameGrant(a, b *eventspb.Lease) bool {
	unfenced := a.GetFence() == 0 || b.GetFence() == 0
	return a.GetAttempt() == b.GetAttempt() && (a.GetFence() == b.GetFence() || unfenced)
}

// ordered reports whether the queue promises that a message's call does not overlap with another.
func (q *queueState) ordered(s *eventspb.Stored) bool {
	hasKey := s.GetMessage().GetKey() != "" || s.GetReplaceKey() != ""
	return q.policy.Serial || q.policy.Ordered && hasKey
}

// lease leases messages to a node. The leases must start at a time when a quorum still followed this leader: the next one waits
// only one lease duration from its election, and a leader that was frozen does not know what has been cancelled since.
func (l *leader) lease(ctx context.Context, node string, req *eventspb.LeaseRequest) (*eventspb.LeaseResponse, error) {
	if l.isDeleted(req.GetQueue()) {
		return nil, events.ErrDeleted
	}
	arrived := l.cfg.clock.Now()
	a := newLeaseRequest(node, req)
	batches, err := l.leases.lease(ctx, a)
	res := &eventspb.LeaseResponse{Batches: batches, Term: l.cfg.term}
	if err != nil || a.granted.IsZero() {
		return res, err
	}
	led := l.confirmed.Load()
	if led == nil || a.granted.Sub(*led) > confirmEvery {
		led = &a.granted
		if err := l.proposer.readBarrier(ctx); err != nil {
			l.leases.post(func() { l.leases.abandon(req.GetId()) })
			return nil, err
		}
		l.confirmed.Store(led)
	}
	res.WaitedMs = min(a.granted.Sub(arrived), led.Sub(arrived)).Milliseconds()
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
	ordered := !l.orderQuarantine.IsZero() && q.ordered(s)
	if !job && !ordered {
		return false
	}
	oneAtATime := q.policy.Serial || job && q.policy.MaxInFlight == 1
	inheritsKey := q.inheritedKeys[s.GetMessage().GetKey()] || q.inheritedKeys[s.GetReplaceKey()]
	return s.GetSeq() <= q.inherited || q.inherited > 0 && oneAtATime || inheritsKey
}

// keepQuarantine passes the quarantine of a message that is about to be removed on to the later ones with its keys.
// replaceKey is the one with which it is being replaced, if any.
func (l *leaseManager) keepQuarantine(q *queueState, seq uint64, replaceKey string) {
	over := l.orderQuarantine.IsZero() && (l.jobsQuarantine.IsZero() || !q.policy.Exclusive)
	if over || seq > q.inherited {
		return
	}
	s, err := l.store.Message(q.name, seq)
	l.report(err)
	if s == nil || s.GetDueMs() > l.began.UnixMilli() || !l.quarantined(q, s) {
		return
	}
	for _, key := range [...]string{s.GetMessage().GetKey(), s.GetReplaceKey(), replaceKey} {
		if key != "" {
			q.inheritedKeys[key] = true
		}
	}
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
		l.endUnheld()
		for _, q := range l.queues {
			if l.orderQuarantine.IsZero() && l.jobsQuarantine.IsZero() {
				clear(q.inheritedKeys)
			}
			if q.skipped {
				l.restart(q)
			}
		}
	}
}

// countHeld adds n to the leases of c's node.
func (c *messageLease) countHeld(n int) {
	addTo(c.queue.held, c.node, n)
	c.queue.unvacated += n
	addTo(c.pool.held, holder{c.node, c.version}, n)
}

// addTo changes a count in a map that keeps no zeros.
func addTo[K comparable](counts map[K]int, key K, n int) {
	counts[key] += n
	if counts[key] == 0 {
		delete(counts, key)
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
