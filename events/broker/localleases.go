package broker

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/wake"
)

// localLeases tracks the leases that this node holds.
type localLeases struct {
	// wake starts the renewal loop when leases arrive. It has capacity 1.
	wake chan struct{}
	// grants counts the leases that have arrived.
	grants atomic.Uint64
	// arriving is the ID of a request whose response has begun to arrive, or 0.
	arriving atomic.Uint64

	began time.Time

	mu sync.Mutex
	// term is the latest term to which this node has reported its leases. Grants from
	// earlier terms are rejected, because the new leader does not know about them.
	term uint64
	// leader leads that term. current is done once a later leader has asked for this node's leases.
	leader  string
	current context.Context
	end     context.CancelFunc
	held    map[messageRef]*localLease
	// stopping is when all calls will have ended that have lost their exclusive leases.
	stopping time.Time
}

// messageRef identifies a queued message.
type messageRef struct {
	queue string
	seq   uint64
}

// localLease is a lease held by this node.
type localLease struct {
	lease *eventspb.Lease
	// grant is the value of localLeases.grants when this lease arrived, including it.
	grant uint64
	// until is the expiry time, or zero if the lease is renewed automatically.
	until  time.Time
	revoke context.CancelCauseFunc // nil if until is set
	// lapsesAt is when a lease that is renewed automatically may have expired, as a duration since localLeases.began.
	lapsesAt atomic.Int64
	// length is how long it lasts from the sending of a renewal.
	length time.Duration
	// fence drops an exclusive lease that is not renewed in time. It is nil for others.
	fence *time.Timer
}

func newLocalLeases() *localLeases {
	l := &localLeases{wake: make(chan struct{}, 1), held: make(map[messageRef]*localLease), began: time.Now()}
	l.current, l.end = context.WithCancel(context.Background())
	return l
}

func refOf(c *eventspb.Lease) messageRef { return messageRef{c.GetQueue(), c.GetSeq()} }

// expect has the leases of a response renewed until it has arrived. On a slow link that can take longer than they last.
func (l *localLeases) expect(request uint64) {
	l.arriving.Store(request)
	wake.Up(l.wake)
}

// accept records granted leases and returns their tasks. renewed selects automatic
// renewal. It returns nil if the grant comes from a stale term. The leases count from
// when the request was sent, plus its wait at the leader, because the response may have been delayed.
func (l *localLeases) accept(res *eventspb.LeaseResponse, sent time.Time, renewed bool) []*events.Work {
	age := time.Since(sent) - time.Duration(res.GetWaitedMs())*time.Millisecond
	l.mu.Lock()
	defer l.mu.Unlock()
	if res.GetTerm() < l.term {
		return nil
	}
	var works []*events.Work
	for _, b := range res.GetBatches() {
		w := &events.Work{Queue: b.GetQueue(), Version: b.GetVersion(), Pool: b.GetPool(), Wanted: b.GetWanted()}
		for _, d := range b.GetDeliveries() {
			task := &events.Task{Delivery: d}
			one := &localLease{lease: d.GetLease(), grant: l.grants.Add(1), length: time.Duration(d.GetLeaseMs()) * time.Millisecond}
			if renewed {
				task.Revoked, one.revoke = context.WithCancelCause(context.Background())
				task.Lapsed = func() bool {
					return task.Revoked.Err() != nil || time.Since(l.began) >= time.Duration(one.lapsesAt.Load())
				}
			} else {
				one.until = time.Now().Add(one.length)
			}
			if one.lease.GetExclusive() {
				one.length, _ = exclusiveTimes(one.lease.GetJob())
				if age >= one.length {
					one.revoke(events.ErrLeaseLost)
				}
				one.fence = time.AfterFunc(one.length-age, func() { l.drop(events.ErrLeaseLost, one.lease) })
			}
			one.lapsesAt.Store(int64(time.Since(l.began) + one.length - age))
			l.held[refOf(d.GetLease())] = one
			w.Tasks = append(w.Tasks, task)
		}
		works = append(works, w)
	}
	wake.Up(l.wake)
	return works
}

// report returns all leases for a new leader and fences off earlier terms.
func (l *localLeases) report(term uint64, leader string) *eventspb.HoldingResponse {
	l.mu.Lock()
	defer l.mu.Unlock()
	if term > l.term {
		l.end()
		l.term = term
		l.leader = leader
		l.current, l.end = context.WithCancel(context.Background())
	}
	l.sweepLocked()
	all := make([]*eventspb.Held, 0, len(l.held))
	for _, one := range l.held {
		pb := &eventspb.Held{Lease: one.lease}
		if !one.until.IsZero() {
			pb.RemainingMs = max(time.Until(one.until).Milliseconds(), 1)
		}
		all = append(all, pb)
	}
	return &eventspb.HoldingResponse{Held: all, StoppingMs: max(time.Until(l.stopping).Milliseconds(), 0)}
}

// election returns a context that is done when the next leader asks for this node's leases, and
// the leader that asked last.
func (l *localLeases) election() (next context.Context, leader string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.current, l.leader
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

// confirm extends the leases whose renewal, sent at the given time, has succeeded.
func (l *localLeases) confirm(sent time.Time, leases []*eventspb.Lease) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range leases {
		one := l.held[refOf(c)]
		if one == nil || one.lease != c {
			continue
		}
		one.lapsesAt.Store(int64(sent.Sub(l.began) + one.length))
		if one.fence != nil {
			one.fence.Reset(one.length - time.Since(sent))
		}
	}
}

// drop removes leases and cancels their tasks with the given cause.
func (l *localLeases) drop(cause error, leases ...*eventspb.Lease) {
	l.dropUpTo(l.grants.Load(), cause, leases...)
}

// dropUpTo is like drop, but keeps later grants. A released message can return with an equal lease
// before the response to its release does.
func (l *localLeases) dropUpTo(grant uint64, cause error, leases ...*eventspb.Lease) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range leases {
		one := l.held[refOf(c)]
		if one == nil || one.grant > grant || !sameGrant(one.lease, c) {
			continue
		}
		delete(l.held, refOf(c))
		if one.fence != nil {
			one.fence.Stop()
			if errors.Is(cause, events.ErrLeaseLost) {
				l.stopping = time.Now().Add(events.StopTime)
			}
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
