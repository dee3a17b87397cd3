package dispatch

import (
	"cmp"
	"context"
	"slices"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/prefetch"
)

// This file lets a node fetch the next payloads and store the last results while other calls run. Package prefetch
// bounds both for one queue. Config.Budget and the disk's reserve bound all queues together.

// minStoredBytes is the least that a vacated lease counts as, so that a crash repeats few finished calls.
const minStoredBytes = 256 << 10

// beginFetch counts a batch as fetching size bytes until done is called. It returns nil if the node has enough payloads.
func (h *holding) beginFetch(size int64, offer prefetch.Offer) (done func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Payload = size
	h.sized = true
	if size == 0 {
		return func() {}
	}
	if !h.MayFetch(offer) {
		return nil
	}
	h.Fetching++
	return func() { h.update(func() { h.Fetching-- }) }
}

// beginStoring counts a batch as storing size bytes until done is called. vacate says whether the broker should lease
// another in its place meanwhile. A node that has a line of quick calls need not ask for that.
func (h *holding) beginStoring(size int64) (vacate bool, done func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	vacate = h.full && !h.SingleAttempt && h.Waiting < minLine
	if vacate {
		size = max(size, minStoredBytes)
	}
	h.Storing++
	h.Stored += size
	return vacate && !h.StoringFull(), func() {
		h.update(func() {
			h.Storing--
			h.Stored -= size
		})
	}
}

// callsEnded gives the batch's place to the next one, while it stores results of the given size. Only its first use counts.
func (b *batch) callsEnded(size int64) {
	if b.ended || !b.leased || b.leavePlace == nil || slices.ContainsFunc(b.outcomes, outcome.wentBack) {
		return
	}
	b.ended = true
	b.leavePlace()
	vacate, done := b.holding.beginStoring(size)
	b.onEnd = append(b.onEnd, done)
	if !vacate {
		return
	}
	leases := make([]*eventspb.Lease, len(b.tasks))
	for i, t := range b.tasks {
		leases[i] = t.GetLease()
	}
	ctx, cancel := context.WithCancel(b.storing)
	told := make(chan struct{})
	go func() { // ends with the batch
		defer close(told)
		_ = b.d.cfg.Vacate(ctx, leases...) // the settlement has the same effect, only later
	}()
	b.onEnd = append(b.onEnd, cancel, func() { <-told })
}

// wentBack reports whether the message returns to its queue without a call.
func (o outcome) wentBack() bool { return o.kind == heldBack || o.kind == notStarted }

// responseBytes returns the size of the response that the batch keeps in memory.
func (b *batch) responseBytes() int64 {
	return int64(len(cmp.Or(b.outcomes[0].response, &response{}).body))
}
