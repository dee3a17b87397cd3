package store

import (
	"cmp"
	"encoding/hex"
	"strings"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// maxBulk limits how many messages one redrive or trim affects, unless it lists them.
const maxBulk = 10_000

// enqueue adds a message at the end of a queue.
func (w *writeTxn) enqueue(a *eventspb.Append, l *storepb.Envelope) *eventspb.Receipt {
	q := w.queue(a.GetQueue())
	if r := w.findDuplicate(q.GetId(), a.GetDedup()); r != nil {
		return r
	}
	h := &storepb.Header{
		Id: l.GetId(), Key: l.GetKey(), AcceptedUnixMs: w.wallMs, AcceptedMs: w.state.GetClockMs(), Blob: l.GetBlob(),
		Barrier: l.GetBarrier(), Attempt: 1, DueMs: w.after(a.GetDelayMs()), Transient: a.GetTransient(),
	}
	h.Bytes = uint64(max(l.GetBlobBytes(), 0))
	for _, piece := range l.GetPieces() {
		h.Pieces = append(h.Pieces, hex.EncodeToString(piece.GetDigest()))
	}
	list := q.GetWaiting()
	if a.GetDeadReason() != "" {
		list = q.GetDead()
		h.Reason = a.GetDeadReason()
		h.Attempt = max(a.GetAttempt(), 1)
		h.DueMs = 0
	}
	value := w.pack(h, a.GetMessage())
	w.retainBlobs(h.GetTransient(), h.GetBlob())
	w.retainBlobs(h.GetTransient(), h.GetPieces()...)
	q.Last = w.next(q.GetLast())
	w.addMessage(list, q.GetLast(), h, value)
	return w.remember(q.GetId(), a.GetDedup(), &eventspb.Receipt{Seq: q.GetLast(), Id: l.GetId()})
}

// settle applies the verdict for a verified lease.
func (w *writeTxn) settle(s *eventspb.Settle, c leasedMessage) {
	q := w.queue(s.GetLease().GetQueue())
	seq := s.GetLease().GetSeq()
	h := c.header
	msg := c.msg
	firstDelivery := h.GetAttempt() == 1 && h.GetReason() == ""
	if firstDelivery && !strings.HasPrefix(s.GetLease().GetQueue(), string(events.KindAsync)+"/") {
		h.AcceptedMs = w.state.GetClockMs() // an event's age counts from its first delivery
	}
	switch s.GetVerdict() {
	case eventspb.Verdict_VERDICT_DONE:
		w.removeMessage(q.GetWaiting(), seq, h)
		w.releasePayload(h)
	case eventspb.Verdict_VERDICT_DEAD:
		w.removeMessage(q.GetWaiting(), seq, h)
		h.DueMs = 0
		h.Reason = s.GetReason()
		h.FailedOn = cmp.Or(s.GetFailedOn(), h.GetFailedOn())
		w.addMessage(q.GetDead(), seq, h, append(w.withHeader(h, len(msg)), msg...))
	case eventspb.Verdict_VERDICT_RETRY:
		h.Attempt++
		h.Reason = s.GetReason()
		h.FailedOn = cmp.Or(s.GetFailedOn(), h.GetFailedOn())
		if s.GetLost() {
			h.Lost++
		}
		if s.GetCrashed() {
			h.Crashes++
		}
		w.postpone(q.GetWaiting(), seq, h, msg, s.GetDelayMs())
	case eventspb.Verdict_VERDICT_RELEASE:
		h.Reason = cmp.Or(s.GetReason(), h.GetReason())
		h.FailedOn = cmp.Or(s.GetFailedOn(), h.GetFailedOn())
		w.postpone(q.GetWaiting(), seq, h, msg, s.GetDelayMs())
	}
}

// postpone rewrites a message with a new delivery time.
func (w *writeTxn) postpone(s *storepb.MessageList, seq uint64, h *storepb.Header, msg []byte, delayMs int64) {
	w.removeDue(s, seq, h.GetDueMs())
	h.DueMs = w.after(delayMs)
	w.addDue(s, seq, h.GetDueMs())
	w.put(messages, seqKey(s.GetId(), seq), append(w.withHeader(h, len(msg)), msg...))
}

// purge removes messages and returns their count. A full purge replaces the list, so it
// touches only the messages that are kept.
func (w *writeTxn) purge(p *eventspb.Purge) uint64 {
	if w.findQueue(p.GetQueue()) == nil {
		return 0
	}
	q := w.queue(p.GetQueue())
	list := q.GetWaiting()
	if p.GetDead() {
		list = q.GetDead()
	}
	before := list.GetCount()
	if len(p.GetSeqs()) > 0 {
		for _, seq := range p.GetSeqs() {
			if h, _ := w.message(list.GetId(), seq); h != nil {
				w.removeMessage(list, seq, h)
				w.releasePayload(h)
			}
		}
		return before - list.GetCount()
	}
	fresh := w.newList(p.GetQueue(), p.GetDead())
	for _, seq := range p.GetExcept() {
		if h, msg := w.message(list.GetId(), seq); h != nil {
			value := append(w.withHeader(h, len(msg)), msg...)
			w.removeMessage(list, seq, h)
			w.addMessage(fresh, seq, h, value)
		}
	}
	w.discardList(list)
	if p.GetDead() {
		q.Dead = fresh
	} else {
		q.Waiting = fresh
	}
	return before - fresh.GetCount()
}

// redrive moves dead letters to the end of the queue. They get new sequence numbers so
// that old leases cannot match them.
func (w *writeTxn) redrive(r *eventspb.Redrive) uint64 {
	if w.findQueue(r.GetQueue()) == nil {
		return 0
	}
	q := w.queue(r.GetQueue())
	if ms := r.GetRetriesWithinMs(); ms > 0 {
		return w.hastenRetries(q.GetWaiting(), ms)
	}
	seqs := r.GetSeqs()
	if len(seqs) == 0 {
		w.each(messages, number(nil, q.GetDead().GetId()), nil, func(key, _ []byte) bool {
			seq, _ := cutNumber(key[8:])
			seqs = append(seqs, seq)
			return len(seqs) < w.bounds.bulk
		})
	}
	moved := uint64(0)
	for _, seq := range seqs {
		h, msg := w.message(q.GetDead().GetId(), seq)
		if h == nil {
			continue
		}
		w.removeMessage(q.GetDead(), seq, h)
		// FailedOn stays, because it shows that the message has passed its trigger's filter.
		h.Attempt = 1
		h.Lost = 0
		h.Crashes = 0
		h.Reason = ""
		h.AcceptedMs = w.state.GetClockMs()
		q.Last = w.next(q.GetLast())
		w.addMessage(q.GetWaiting(), q.GetLast(), h, append(w.withHeader(h, len(msg)), msg...))
		moved++
	}
	return moved
}

// hastenRetries makes the messages due that wait after a failure. Those that their sender has delayed stay.
func (w *writeTxn) hastenRetries(list *storepb.MessageList, withinMs int64) uint64 {
	var seqs []uint64
	for p := range w.dueWithin(w.state.GetClockMs(), withinMs) {
		if p.messageList != list.GetId() {
			continue
		}
		if h, _ := w.message(p.messageList, p.Seq); h.GetReason() != "" {
			seqs = append(seqs, p.Seq)
		}
		if len(seqs) == w.bounds.bulk {
			break
		}
	}
	for _, seq := range seqs {
		h, msg := w.message(list.GetId(), seq)
		w.postpone(list, seq, h, msg, 0)
	}
	return uint64(len(seqs))
}

// dropQueue removes a queue and the subscriptions that feed it.
func (w *writeTxn) dropQueue(name string) {
	q := w.findQueue(name)
	if q == nil {
		return
	}
	w.state.Floor = max(w.state.GetFloor(), q.GetLast())
	w.discardList(q.GetWaiting())
	w.discardList(q.GetDead())
	w.descriptors[descriptorKey{queues, name}] = &descriptor{changed: true}
	w.removeCursors(func(_, queue string) bool { return queue == name })
}

// discardList marks a message list for sweeping.
func (w *writeTxn) discardList(s *storepb.MessageList) {
	w.remove(owners, number(nil, s.GetId()))
	w.discard(s.GetId(), storepb.Garbage_KIND_LIST)
}
