package broker

import (
	"context"
	"slices"
	"time"

	"github.com/covey-dev/covey/events/eventspb"
)

const (
	// exclusiveHold is how long a node keeps processing after it sent its last successful
	// renewal of an exclusive lease. It covers several elections.
	exclusiveHold = 30 * time.Second
	// exclusiveLease is how long the leader waits for a renewal. The difference is the time
	// that the node has to stop.
	exclusiveLease = exclusiveHold + 10*time.Second
	// slotsRetry is how often the leader asks Policy.Slots again after it has refused a node.
	slotsRetry = time.Second
)

func anyExclusive(leases []*eventspb.Lease) bool {
	return slices.ContainsFunc(leases, (*eventspb.Lease).GetExclusive)
}

// quarantined reports whether an unreachable node may still be processing a message under
// an exclusive lease from an earlier term. In a queue that allows one message in flight, that
// also holds back newer messages.
func (l *leaseManager) quarantined(q *queueState, seq uint64) bool {
	return q.policy.Exclusive && !l.quarantineEnd.IsZero() && (seq <= q.inherited || q.inherited > 0 && q.policy.MaxInFlight == 1)
}

// endQuarantine rescans the inherited messages once all leases from earlier terms have expired.
func (l *leaseManager) endQuarantine(now time.Time) {
	if l.quarantineEnd.IsZero() || now.Before(l.quarantineEnd) {
		return
	}
	l.quarantineEnd = time.Time{}
	for _, q := range l.queues {
		if q.skipped {
			l.restart(q)
		}
	}
}

// hasSlot reports whether the queue's policy lets a node take another message.
func (q *queueState) hasSlot(node string) bool {
	if q.policy.Slots == nil {
		return true
	}
	free := q.policy.Slots(node)
	for _, c := range q.leases {
		if c.node == node {
			free--
		}
	}
	return free > 0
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
	select {
	case <-l.recovered:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
