package broker

import (
	"context"
	"sync"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// localLeases are the claims that this node has.
type localLeases struct {
	// more wakes the renewal: the first claim has come. Capacity 1.
	more chan struct{}

	mu sync.Mutex
	// term is the newest leadership that was told what is here. What an older one hands
	// out comes too late: the new one does not know of it.
	term uint64
	held map[messageRef]*localLease
}

// messageRef is a message's place.
type messageRef struct {
	queue string
	seq   uint64
}

// localLease is one claim.
type localLease struct {
	claim *eventspb.Lease
	// until is when the claim ends; zero if it is renewed as long as it is here.
	until time.Time
	void  context.CancelCauseFunc // nil with until
}

func newHoldings() *localLeases {
	return &localLeases{more: make(chan struct{}, 1), held: make(map[messageRef]*localLease)}
}

func spotOf(c *eventspb.Lease) messageRef { return messageRef{c.GetQueue(), c.GetSeq()} }

// take accepts what a leadership handed out; renewed says that this node keeps the
// claims. It returns nil if the leadership is over.
func (h *localLeases) take(res *eventspb.LeaseResponse, renewed bool) []*events.Work {
	h.mu.Lock()
	defer h.mu.Unlock()
	if res.GetTerm() < h.term {
		return nil
	}
	var works []*events.Work
	for _, b := range res.GetBatches() {
		w := &events.Work{Queue: b.GetQueue()}
		for _, d := range b.GetDeliveries() {
			task, one := &events.Task{Delivery: d}, &localLease{claim: d.GetLease()}
			if renewed {
				task.Revoked, one.void = context.WithCancelCause(context.Background())
			} else {
				one.until = time.UnixMilli(d.GetUntilUnixMs())
			}
			h.held[spotOf(d.GetLease())] = one
			w.Tasks = append(w.Tasks, task)
		}
		works = append(works, w)
	}
	signal(h.more)
	return works
}

// tell returns all claims to a new leader, and takes nothing from older ones from then
// on.
func (h *localLeases) tell(term uint64) []*eventspb.Held {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.term = max(h.term, term)
	h.sweepLocked()
	all := make([]*eventspb.Held, 0, len(h.held))
	for _, one := range h.held {
		pb := &eventspb.Held{Lease: one.claim}
		if !one.until.IsZero() {
			pb.UntilUnixMs = one.until.UnixMilli()
		}
		all = append(all, pb)
	}
	return all
}

// sweepLocked forgets claims whose time is over.
func (h *localLeases) sweepLocked() {
	now := time.Now()
	for s, one := range h.held {
		if !one.until.IsZero() && one.until.Before(now) {
			delete(h.held, s)
		}
	}
}

// renewals returns the claims that are to be renewed, and whether there are any others.
func (h *localLeases) renewals() (claims []*eventspb.Lease, others bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sweepLocked()
	for _, one := range h.held {
		if one.until.IsZero() {
			claims = append(claims, one.claim)
		} else {
			others = true
		}
	}
	return claims, others
}

// extend notes that a claim lasts longer.
func (h *localLeases) extend(c *eventspb.Lease, until time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if one := h.held[spotOf(c)]; one != nil && one.claim.GetAttempt() == c.GetAttempt() && !one.until.IsZero() {
		one.until = until
	}
}

// drop forgets claims that are over, and tells those who work on them why.
func (h *localLeases) drop(cause error, claims ...*eventspb.Lease) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range claims {
		one := h.held[spotOf(c)]
		if one == nil || one.claim.GetAttempt() != c.GetAttempt() {
			continue
		}
		delete(h.held, spotOf(c))
		if one.void != nil {
			one.void(cause)
		}
	}
}

// cancel tells those who work on a message that somebody wants them to stop. The claim
// stays theirs.
func (h *localLeases) cancel(claims ...*eventspb.Lease) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range claims {
		if one := h.held[spotOf(c)]; one != nil && one.void != nil {
			one.void(events.ErrCancelled)
		}
	}
}
