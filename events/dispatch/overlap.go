package dispatch

import (
	"cmp"
	"container/list"
	"context"
	"slices"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// This file lets a node fetch the next payloads and store the last results while other calls run. Each bound
// applies to one queue. Config.Budget and the disk's reserve bound all queues together.

const (
	// fetchBytes is how much a node fetches at once, though two payloads of any size may overlap. More would only
	// share the link, and delay the first.
	fetchBytes = 16 << 20
	// aheadBytes bounds the payloads that wait for room, though one of any size may.
	aheadBytes = 256 << 20
	// storingBytes bounds the results that are being stored, though two of any size may be. Beyond it, the node
	// leases nothing. A vacated lease counts as at least minStoredBytes, so that a crash repeats few finished calls.
	storingBytes, minStoredBytes = 32 << 20, 256 << 10
)

// overlap is a window's state for the batches before and after their calls.
type overlap struct {
	// payload is the size of the latest batch's stored payloads, or 0. fetching counts the batches that are fetching theirs.
	payload  int64
	fetching int
	// sized means that a batch has asked to fetch, and so has set payload.
	sized bool
	// gaveUpAt is when the node last released a fetched batch for another node.
	gaveUpAt time.Time
	// storing counts the batches whose calls have ended, and stored is the size of their results.
	storing int
	stored  int64
	// once means that the latest batch has a single attempt. A crash would fail it, so nothing overlaps.
	once bool
}

// expect notes the size of a new batch's payloads. An object counts as large until one has shown its size.
func (o *overlap) expect(work *events.Work) {
	var size int64
	for _, t := range work.Tasks {
		size += t.GetMessage().GetBlobBytes()
		if t.GetMessage().GetInput() != nil {
			if !o.sized {
				o.payload = fetchBytes
			}
			return
		}
	}
	o.payload = size
}

// fetchLimit returns how many batches may fetch at once. Until a call has begun it is half as many, so that the
// first begins sooner, and its result travels while the next payloads do.
func (w *window) fetchLimit() int {
	limit := max(int(fetchBytes/w.payload), 2)
	if w.running == 0 && w.finishedAt.IsZero() {
		return limit / 2
	}
	return limit
}

func (o *overlap) storingFull() bool { return o.stored > storingBytes && o.storing > 2 }

// fetchAhead returns how many batches may have their payloads before they have room.
func (w *window) fetchAhead(now time.Time) int {
	if w.once || w.running == 0 {
		return 0
	}
	// With two, one arrives while the other waits, although a fetch takes as long as a call.
	return max(min(int(aheadBytes/w.payload), max(w.ahead(now), 2)), 1)
}

// beginFetch counts a batch as fetching size bytes until done is called. It returns nil if the node has
// enough payloads. room is the Invoker's.
func (p *pacers) beginFetch(queue string, size int64, stay stay, room func() int) (done func()) {
	free := room()
	p.mu.Lock()
	defer p.mu.Unlock()
	w := p.windows[queue] // the batch's lease keeps it
	w.payload = size
	w.sized = true
	if size == 0 {
		return func() {}
	}
	w.room = room
	w.once = stay == stayNever
	now := time.Now()
	if w.fetching >= w.fetchLimit() || w.fetching+w.waiting.Len() >= free+w.fetchAhead(now) {
		w.shrinkLocked(now, room)
		w.limit += free
		return nil
	}
	w.fetching++
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		w.fetching--
	}
}

// offer returns the place of the newest fetched batch that has waited long enough to go to another node, or nil.
func (w *window) offer(now time.Time) *list.Element {
	if now.Sub(w.gaveUpAt) < lookAhead { // the other node may not have the last one yet
		return nil
	}
	for place := w.waiting.Back(); place != nil; place = place.Prev() {
		if t := place.Value.(*turn); t.stay == stayUntilWanted && now.After(t.offerAt) {
			return place
		}
	}
	return nil
}

// giveUp sends the batch that a queue has offered back, because another node has room for it.
func (p *pacers) giveUp(queue string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	w := p.windows[queue]
	if w == nil {
		return
	}
	now := time.Now()
	if place := w.offer(now); place != nil {
		w.waiting.Remove(place).(*turn).granted <- false
		w.gaveUpAt = now
	}
}

// beginStoring counts a batch as storing size bytes until done is called. vacate says whether the broker should lease
// another in its place meanwhile. A node that has a line of quick calls need not ask for that.
func (p *pacers) beginStoring(queue string, size int64) (vacate bool, done func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	w := p.windows[queue] // the batch's lease keeps it
	vacate = w.limited() && !w.once && w.ahead(time.Now()) < minLine
	if vacate {
		size = max(size, minStoredBytes)
	}
	w.storing++
	w.stored += size
	return vacate && !w.storingFull(), func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		w.storing--
		w.stored -= size
	}
}

// callsEnded gives the batch's place to the next one, while it stores results of the given size. Only its first use counts.
func (b *batch) callsEnded(size int64) {
	if b.ended || !b.leased || b.leaveTurn == nil || slices.ContainsFunc(b.outcomes, outcome.wentBack) {
		return
	}
	b.ended = true
	b.leaveTurn()
	vacate, done := b.d.pacers.beginStoring(b.queue, size)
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
