package store

import (
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// maxBulk limits how many messages one redrive or trim affects, unless it lists them.
const maxBulk = 10_000

// enqueue adds a message at the end of a queue.
func (d *writeTxn) enqueue(a *eventspb.Append, l *storepb.Envelope) *eventspb.Receipt {
	q := d.queue(a.GetQueue())
	if r := d.findDuplicate(q.GetId(), a.GetDedup()); r != nil {
		return r
	}
	h := &storepb.Header{
		Id: l.GetId(), Key: l.GetKey(), AcceptedUnixMs: d.state.GetTimeUnixMs(), Blob: l.GetBlob(),
		Attempt: 1, NotBeforeUnixMs: max(a.GetNotBeforeUnixMs(), 0), ExpiresUnixMs: l.GetExpiresUnixMs(),
	}
	value := d.pack(h, a.GetMessage())
	d.retainBlobs(h.GetBlob())
	q.Last++
	d.addMessage(q.GetWaiting(), q.GetLast(), h, value)
	return d.remember(q.GetId(), a.GetDedup(), &eventspb.Receipt{Seq: q.GetLast(), Id: l.GetId()})
}

// settle applies the verdict for a verified lease.
func (d *writeTxn) settle(s *eventspb.Settle, c leasedMessage) {
	q, seq, h, msg := d.queue(s.GetLease().GetQueue()), s.GetLease().GetSeq(), c.header, c.msg
	switch s.GetVerdict() {
	case eventspb.Verdict_VERDICT_DONE:
		d.removeMessage(q.GetWaiting(), seq, h)
		d.releasePayload(h)
	case eventspb.Verdict_VERDICT_DEAD:
		d.removeMessage(q.GetWaiting(), seq, h)
		h.NotBeforeUnixMs, h.Reason = 0, s.GetReason()
		d.addMessage(q.GetDead(), seq, h, append(d.withHeader(h, len(msg)), msg...))
	case eventspb.Verdict_VERDICT_RETRY:
		h.Attempt++
		h.Reason = s.GetReason()
		if h.Lost++; !s.GetLost() {
			h.Lost = 0
		}
		d.postpone(q.GetWaiting(), seq, h, msg, s.GetNotBeforeUnixMs())
	case eventspb.Verdict_VERDICT_RELEASE:
		if s.GetReason() != "" {
			h.Reason = s.GetReason()
		}
		d.postpone(q.GetWaiting(), seq, h, msg, s.GetNotBeforeUnixMs())
	}
}

// postpone rewrites a message with a new delivery time.
func (d *writeTxn) postpone(s *storepb.MessageList, seq uint64, h *storepb.Header, msg []byte, notBefore int64) {
	d.removeDue(s, seq, h.GetNotBeforeUnixMs())
	h.NotBeforeUnixMs = max(notBefore, 0)
	d.addDue(s, seq, h.GetNotBeforeUnixMs())
	d.put(messages, seqKey(s.GetId(), seq), append(d.withHeader(h, len(msg)), msg...))
}

// purge removes messages and returns their count. A full purge replaces the list, so it
// touches only the messages that are kept.
func (d *writeTxn) purge(p *eventspb.Purge) uint64 {
	if d.findQueue(p.GetQueue()) == nil {
		return 0
	}
	q := d.queue(p.GetQueue())
	list := q.GetWaiting()
	if p.GetDead() {
		list = q.GetDead()
	}
	before := list.GetCount()
	if len(p.GetSeqs()) > 0 {
		for _, seq := range p.GetSeqs() {
			if h, _ := d.message(list.GetId(), seq); h != nil {
				d.removeMessage(list, seq, h)
				d.releasePayload(h)
			}
		}
		return before - list.GetCount()
	}
	fresh := d.newList(p.GetQueue(), p.GetDead())
	for _, seq := range p.GetExcept() {
		if h, msg := d.message(list.GetId(), seq); h != nil {
			value := append(d.withHeader(h, len(msg)), msg...)
			d.removeMessage(list, seq, h)
			d.addMessage(fresh, seq, h, value)
		}
	}
	d.discardList(list)
	if p.GetDead() {
		q.Dead = fresh
	} else {
		q.Waiting = fresh
	}
	return before - fresh.GetCount()
}

// redrive moves dead letters to the end of the queue. They get new sequence numbers so
// that old leases cannot match them.
func (d *writeTxn) redrive(r *eventspb.Redrive) uint64 {
	if d.findQueue(r.GetQueue()) == nil {
		return 0
	}
	q := d.queue(r.GetQueue())
	seqs := r.GetSeqs()
	if len(seqs) == 0 {
		d.each(messages, number(nil, q.GetDead().GetId()), nil, func(key, _ []byte) bool {
			seq, _ := cutNumber(key[8:])
			seqs = append(seqs, seq)
			return len(seqs) < maxBulk
		})
	}
	moved := uint64(0)
	for _, seq := range seqs {
		h, msg := d.message(q.GetDead().GetId(), seq)
		if h == nil {
			continue
		}
		d.removeMessage(q.GetDead(), seq, h)
		h.Attempt, h.Lost, h.Reason, h.ExpiresUnixMs = 1, 0, "", 0
		q.Last++
		d.addMessage(q.GetWaiting(), q.GetLast(), h, append(d.withHeader(h, len(msg)), msg...))
		moved++
	}
	return moved
}

// dropQueue removes a queue and the subscriptions that feed it.
func (d *writeTxn) dropQueue(name string) {
	q := d.findQueue(name)
	if q == nil {
		return
	}
	d.state.Floor = max(d.state.GetFloor(), q.GetLast())
	d.discardList(q.GetWaiting())
	d.discardList(q.GetDead())
	d.descriptors[descriptorKey{queues, name}] = &descriptor{changed: true}
	d.removeCursors(func(_, queue string) bool { return queue == name })
}

// discardList marks a message list for sweeping.
func (d *writeTxn) discardList(s *storepb.MessageList) {
	d.remove(owners, number(nil, s.GetId()))
	d.discard(s.GetId(), storepb.Garbage_KIND_LIST)
}
