package store

import (
	"slices"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// replace ends the messages whose place the append of a message with the given ID takes.
func (w *writeTxn) replace(a *eventspb.Append, id string, q *storepb.Queue) {
	r := a.GetReplace()
	earlier := append([]uint64{r.GetOriginal()}, w.withReplaceKey(q.GetWaiting(), a.GetDedup())...)
	waiting := slices.DeleteFunc(slices.Clone(earlier), func(seq uint64) bool {
		// An append that the leader has not seen yet may have marked a leased message, and so given it the key.
		return slices.Contains(r.GetExcept(), seq) || w.live(a.GetQueue(), seq).GetMark() != nil
	})
	if !r.GetSupersede() {
		w.out.Replaced = append(w.out.Replaced, w.cancel(a.GetQueue(), waiting, r.GetResult())...)
		return
	}
	// The key may belong to a message that is newer than the leader's look at it. Only one of this transaction is surely not leased.
	owner := w.holder(q, a.GetDedup())
	if slices.ContainsFunc(w.out.GetReceipts(), func(r *eventspb.Receipt) bool { return r.GetSeq() == owner && !r.GetDuplicate() }) {
		waiting = append(waiting, owner)
	}
	w.out.Replaced = append(w.out.Replaced, w.cancel(a.GetQueue(), waiting, r.GetResult())...)
	for _, seq := range append(earlier, owner) {
		w.supersede(w.live(a.GetQueue(), seq), a, id)
	}
	// A redrive would otherwise run the older message after the newer one.
	w.discardDead(q.GetDead(), append(w.withReplaceKey(q.GetDead(), a.GetDedup()), owner))
}

// supersede marks a message, if it exists, as replaced by the one with the given ID. That one waits for it, because they share the replace key.
func (w *writeTxn) supersede(m liveMessage, a *eventspb.Append, id string) {
	if m.Header == nil {
		return
	}
	m.ReplaceKey = a.GetDedup()
	w.put(replaceable, orderKey(m.list.GetId(), m.GetReplaceKey(), m.seq), emptyValue)
	if m.GetMark() != nil {
		w.rewrite(m)
		return
	}
	w.mark(m, &eventspb.Mark{ReplacedBy: id, Result: a.GetReplace().GetResult()})
}

// withReplaceKey returns the sorted sequence numbers of a list's messages with a replace key.
func (v *view) withReplaceKey(list *storepb.MessageList, key string) (seqs []uint64) {
	prefix := text(number(nil, list.GetId()), key)
	v.each(replaceable, prefix, nil, func(key, _ []byte) bool {
		seq, _ := cutNumber(key[len(prefix):])
		seqs = append(seqs, seq)
		return true
	})
	return seqs
}

// WithReplaceKey returns the sorted sequence numbers of a queue's live messages with a replace key. Only the first may be delivered.
func (st *Store) WithReplaceKey(queue, key string) (seqs []uint64, err error) {
	err = st.read(func(v *view) { seqs = v.withReplaceKey(v.queue(queue).GetWaiting(), key) })
	return seqs, err
}

// Original returns the sequence number of the message that a dedup key stands for, or 0.
func (st *Store) Original(queue, dedup string) (seq uint64, err error) {
	err = st.read(func(v *view) {
		if q := v.queue(queue); q != nil {
			seq = v.holder(q, dedup)
		}
	})
	return seq, err
}
