package broker

import (
	"context"
	"sync"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/wake"
)

// localLeases tracks the leases that this node holds.
type localLeases struct {
	// wake starts the renewal loop when leases arrive. It has capacity 1.
	wake chan struct{}

	mu sync.Mutex
	// term is the latest term to which this node has reported its leases. Grants from
	// earlier terms are rejected, because the new leader does not know about them.
	term uint64
	held map[messageRef]*localLease
}

// messageRef identifies a queued message.
type messageRef struct {
	queue string
	seq   uint64
}

// localLease is a lease held by this node.
type localLease struct {
	lease *eventspb.Lease
	// until is the expiry time, or zero if the lease is renewed automatically.
	until  time.Time
	revoke context.CancelCauseFunc // nil if until is set
	// fence drops an exclusive lease that is not renewed in time. It is nil for others.
	fence *time.Timer
}

func newLocalLeases() *localLeases {
	return &localLeases{wake: make(chan struct{}, 1), held: make(map[messageRef]*localLease)}
}

func refOf(c *eventspb.Lease) messageRef { return messageRef{c.GetQueue(), c.GetSeq()} }

// accept records granted leases and returns their tasks. renewed selects automatic
// renewal. It returns nil if the grant comes from a stale term.
func (l *localLeases) accept(res *eventspb.LeaseResponse, renewed bool) []*events.Work {
	l.mu.Lock()
	defer l.mu.Unlock()
	if res.GetTerm() < l.term {
		return nil
	}
	var works []*events.Work
	for _, b := range res.GetBatches() {
		w := &events.Work{Queue: b.GetQueue()}
		for _, d := range b.GetDeliveries() {
			task, one := &events.Task{Delivery: d}, &localLease{lease: d.GetLease()}
			if renewed {
				task.Revoked, one.revoke = context.WithCancelCause(context.Background())
			} else {
				one.until = time.Now().Add(time.Duration(d.GetLeaseMs()) * time.Millisecond)
			}
			if d.GetLease().GetExclusive() {
				one.fence = time.AfterFunc(exclusiveHold, func() { l.drop(events.ErrLeaseLost, one.lease) })
			}
			l.held[refOf(d.GetLease())] = one
			w.Tasks = append(w.Tasks, task)
		}
		works = append(works, w)
	}
	wake.Up(l.wake)
	return works
}

// report returns all leases for a new leader and fences off earlier terms.
func (l *localLeases) report(term uint64) []*eventspb.Held {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.term = max(l.term, term)
	l.sweepLocked()
	all := make([]*eventspb.Held, 0, len(l.held))
	for _, one := range l.held {
		pb := &eventspb.Held{Lease: one.lease}
		if !one.until.IsZero() {
			pb.RemainingMs = max(time.Until(one.until).Milliseconds(), 1)
		}
		all = append(all, pb)
	}
	return all
}

// sweepLocked removes expired leases.
func (l *localLeases) sweepLocked() {
	now := time.Now()
	for s, one := range l.held {
		if !one.until.IsZero() && one.until.Before(now) {
			delete(l.held, s)
		}
	}
}

// renewals returns the leases to renew and reports whether any others exist.
func (l *localLeases) renewals() (leases []*eventspb.Lease, others bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sweepLocked()
	for _, one := range l.held {
		if one.until.IsZero() {
			leases = append(leases, one.lease)
		} else {
			others = true
		}
	}
	return leases, others
}

// extend records a lease's new expiry time.
func (l *localLeases) extend(c *eventspb.Lease, until time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if one := l.held[refOf(c)]; one != nil && one.lease.GetAttempt() == c.GetAttempt() && !one.until.IsZero() {
		one.until = until
	}
}

// confirm postpones the fences of leases whose renewal, sent at the given time, has succeeded.
func (l *localLeases) confirm(sent time.Time, leases []*eventspb.Lease) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range leases {
		if one := l.held[refOf(c)]; one != nil && one.lease == c && one.fence != nil {
			one.fence.Reset(exclusiveHold - time.Since(sent))
		}
	}
}

// drop removes leases and cancels their tasks with the given cause.
func (l *localLeases) drop(cause error, leases ...*eventspb.Lease) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range leases {
		one := l.held[refOf(c)]
		if one == nil || one.lease.GetAttempt() != c.GetAttempt() {
			continue
		}
		delete(l.held, refOf(c))
		if one.fence != nil {
			one.fence.Stop()
		}
		if one.revoke != nil {
			one.revoke(cause)
		}
	}
}

// cancel tells the tasks of cancelled messages to stop. Their leases remain valid.
func (l *localLeases) cancel(leases ...*eventspb.Lease) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range leases {
		if one := l.held[refOf(c)]; one != nil && one.revoke != nil {
			one.revoke(events.ErrCancelled)
		}
	}
}
