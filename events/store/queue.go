package store

import (
	"cmp"
	"encoding/hex"
	"math"
	"slices"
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
	repeat := repeatKey(a, l.GetId())
	original, freed := w.findOriginal(q.GetId(), repeat, l.GetId())
	if original == nil && a.GetDeadReason() == "" {
		original = w.findUnique(q.GetWaiting(), a.GetUnique())
	}
	if original != nil {
		w.putAlias(a.GetAlias(), l.GetId(), original.GetId())
		return original
	}
	h := &storepb.Header{
		Id: l.GetId(), Key: l.GetKey(), AcceptedUnixMs: w.wallMs, AcceptedMs: w.state.GetClockMs(), Blob: l.GetBlob(),
		Barrier: l.GetBarrier(), Attempt: 1, DueMs: w.after(a.GetDelayMs()), Transient: a.GetTransient(),
		Group: w.openGroup(a.GetQueue(), l.GetGroup()), Priority: l.GetPriority(), Uncounted: a.GetUncounted(), UniqueKey: uniqueKey(a.GetUnique()),
	}
	if a.GetAfter() != "" {
		h.After = &eventspb.After{Group: a.GetAfter()}
	}
	if a.GetReplace() != nil {
		h.ReplaceKey = a.GetDedup()
		w.replace(a, l.GetId(), q)
	}
	h.Bytes = uint64(max(l.GetBlobBytes(), 0))
	for _, piece := range l.GetPieces() {
		h.Pieces = append(h.Pieces, hex.EncodeToString(piece.GetDigest()))
	}
	if a.GetDeadReason() != "" {
		h.Reason = a.GetDeadReason()
		h.Attempt = max(a.GetAttempt(), 1)
		h.DueMs = 0
	} else {
		w.hold(a.GetQueue(), h)
	}
	value := w.pack(h, a.GetMessage())
	w.retainBlobs(h.GetTransient(), h.GetBlob())
	w.retainBlobs(h.GetTransient(), h.GetPieces()...)
	if a.GetDeadReason() != "" {
		q.Last = w.next(q.GetLast())
		w.addMessage(q.GetDead(), q.GetLast(), h, value)
	} else {
		w.addLive(a.GetQueue(), q, h, value)
	}
	receipt := &eventspb.Receipt{Seq: q.GetLast(), Id: l.GetId()}
	if a.GetReplace() != nil {
		w.takeOverKey(q.GetId(), a, receipt)
	}
	if freed {
		w.overwriteDedup(q.GetId(), repeat, receipt)
		return receipt
	}
	return w.remember(q.GetId(), repeat, receipt)
}

// settle applies the verdict for a verified lease.
func (w *writeTxn) settle(s *eventspb.Settle, c leasedMessage) {
	q := w.queue(s.GetLease().GetQueue())
	seq := s.GetLease().GetSeq()
	h := c.header
	msg := c.msg
	m := liveMessage{s.GetLease().GetQueue(), q.GetWaiting(), seq, h, msg}
	if overrules(h.GetMark(), s) {
		w.endMarked(m, s)
		return
	}
	firstDelivery := h.GetAttempt() == 1 && h.GetReason() == ""
	if firstDelivery && !strings.HasPrefix(s.GetLease().GetQueue(), string(events.KindAsync)+"/") {
		h.AcceptedMs = w.state.GetClockMs() // an event's age counts from its first delivery
	} else {
		h.WaitedMs = cmp.Or(s.GetWaitedMs(), h.GetWaitedMs())
	}
	switch s.GetVerdict() {
	case eventspb.Verdict_VERDICT_DONE:
		w.end(m, s.GetEnding(), nil) // the transaction has the result
	case eventspb.Verdict_VERDICT_DEAD:
		w.removeMessage(q.GetWaiting(), seq, h)
		w.releaseReplaceKey(m)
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
		if s.GetFollowsAgain() && h.GetAfter() != nil {
			w.holdAgain(m)
			return
		}
		if s.GetPostponed() {
			h.Postponements++
		}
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

// purge removes messages, and adds them to out. A full purge replaces the list, so it
// touches only the messages that are kept.
func (w *writeTxn) purge(p *eventspb.Purge, out *eventspb.Outcome) {
	if w.findQueue(p.GetQueue()) == nil {
		return
	}
	if p.GetCancel() {
		out.Moved += uint64(w.cancelCalls(p))
		return
	}
	q := w.queue(p.GetQueue())
	list := q.GetWaiting()
	if p.GetDead() {
		list = q.GetDead()
	}
	before := list.GetCount()
	if len(p.GetSeqs()) > 0 {
		if p.GetDead() {
			w.discardDead(list, p.GetSeqs())
		} else {
			w.cancel(p.GetQueue(), p.GetSeqs(), p.GetResult())
		}
		out.Moved += before - list.GetCount()
		return
	}
	fresh := w.newList(p.GetQueue(), p.GetDead())
	for _, seq := range slices.Sorted(slices.Values(p.GetExcept())) { // in order, as the index of lines assumes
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
	out.Moved += before - fresh.GetCount()
}

func (w *writeTxn) discardDead(list *storepb.MessageList, seqs []uint64) {
	for _, seq := range seqs {
		if h, _ := w.message(list.GetId(), seq); h != nil {
			w.discardMessage(list, seq, h)
		}
	}
}

// heads returns the first message of each key that has one.
func (w *writeTxn) heads(list *storepb.MessageList, keys []string) (seqs []uint64) {
	slices.Sort(keys)
	for _, key := range slices.Compact(keys) {
		if seq, ok := w.head(list, key); ok && key != "" {
			seqs = append(seqs, seq)
		}
	}
	return seqs
}

func unblock(out *eventspb.Outcome, queue string, seqs []uint64) {
	if len(seqs) > 0 {
		out.Unblocked = append(out.Unblocked, &eventspb.Unblocked{Queue: queue, Seqs: seqs})
	}
}

// redrive moves dead letters to the end of the queue. They get new sequence numbers so
// that old leases cannot match them.
func (w *writeTxn) redrive(r *eventspb.Redrive, out *eventspb.Outcome) {
	if w.findQueue(r.GetQueue()) == nil {
		return
	}
	q := w.queue(r.GetQueue())
	if r.GetRetriesWithinMs() > 0 {
		w.hastenRetries(q.GetWaiting(), r, out)
		return
	}
	seqs := r.GetSeqs()
	if len(seqs) == 0 {
		seqs = w.step(q.GetDead(), cmp.Or(r.GetSpan(), &eventspb.Span{Until: math.MaxUint64, Limit: uint32(w.bounds.bulk)}), out)
	}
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
		h.Postponements = 0
		h.WaitedMs = 0
		h.Reason = ""
		h.AcceptedMs = w.state.GetClockMs()
		w.hold(r.GetQueue(), h)
		w.addLive(r.GetQueue(), q, h, append(w.withHeader(h, len(msg)), msg...))
		out.Moved++
	}
}

// step returns the messages of a list that a span covers, and says in out where the next step begins.
func (w *writeTxn) step(list *storepb.MessageList, span *eventspb.Span, out *eventspb.Outcome) (seqs []uint64) {
	after := span.GetAfter()
	w.each(messages, number(nil, list.GetId()), seqKey(list.GetId(), after+1), func(key, _ []byte) bool {
		seq, _ := cutNumber(key[8:])
		switch {
		case seq > span.GetUntil():
			return false
		case len(seqs) == int(span.GetLimit()):
			out.NextAfter = after
			return false
		}
		seqs = append(seqs, seq)
		after = seq
		return true
	})
	return seqs
}

// hastenRetries makes the messages due that wait after a failure. Those that their sender has delayed stay.
func (w *writeTxn) hastenRetries(list *storepb.MessageList, r *eventspb.Redrive, out *eventspb.Outcome) {
	now := w.state.GetClockMs()
	waits := func(h *storepb.Header) bool {
		left := h.GetDueMs() - now
		return h.GetReason() != "" && 0 < left && left <= r.GetRetriesWithinMs()
	}
	var seqs []uint64
	if r.GetSpan() != nil {
		seqs = w.step(list, r.GetSpan(), out)
	} else { // an entry that a build of format 2 has logged
		for p := range w.dueWithin(now, r.GetRetriesWithinMs()) {
			if p.messageList != list.GetId() {
				continue
			}
			if h, _ := w.message(p.messageList, p.Seq); waits(h) {
				seqs = append(seqs, p.Seq)
			}
			if len(seqs) == w.bounds.bulk {
				break
			}
		}
	}
	var hastened []uint64
	for _, seq := range seqs {
		if h, msg := w.message(list.GetId(), seq); waits(h) {
			w.postpone(list, seq, h, msg, 0)
			hastened = append(hastened, seq)
		}
	}
	out.Moved += uint64(len(hastened))
	unblock(out, r.GetQueue(), hastened)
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
	if s.GetCount() > 0 {
		w.touched = append(w.touched, touch{bucket: owners})
	}
}
