package store

import (
	"slices"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// repeatKey returns the dedup key by which the store recognizes a repeated append. One with Replace has its
// sender's key in common with those that it replaces, so its ID counts too. No sender's key has the byte 0xff.
func repeatKey(a *eventspb.Append, id string) string {
	if a.GetReplace() == nil {
		return a.GetDedup()
	}
	return a.GetDedup() + "\xff" + id
}

// replace removes the waiting messages whose place an append takes.
func (w *writeTxn) replace(a *eventspb.Append, list *storepb.MessageList) {
	r := a.GetReplace()
	seqs := []uint64{r.GetOriginal()}
	prefix := text(number(nil, list.GetId()), a.GetDedup())
	w.each(replaceable, prefix, nil, func(key, _ []byte) bool {
		seq, _ := cutNumber(key[len(prefix):])
		seqs = append(seqs, seq)
		return true
	})
	seqs = slices.DeleteFunc(seqs, func(seq uint64) bool { return slices.Contains(r.GetExcept(), seq) })
	w.out.Replaced = append(w.out.Replaced, w.cancel(a.GetQueue(), list, seqs, r.GetResult())...)
}

// takeOverKey makes a replacing message the one of which later appends without Replace are duplicates. The key keeps its deadline.
func (w *writeTxn) takeOverKey(queue uint64, dedup string, r *eventspb.Receipt) {
	key := scopedKey(queue, dedup)
	if w.has(dedups, key) {
		w.write(dedups, key, &storepb.DedupEntry{Seq: r.GetSeq(), Id: r.GetId()})
	} else {
		w.remember(queue, dedup, r)
	}
}

// cancel removes live messages, writes their results if result is set, and returns those that existed.
func (w *writeTxn) cancel(queue string, list *storepb.MessageList, seqs []uint64, result *eventspb.Put) (removed []*eventspb.Replaced) {
	var keys []string
	for _, seq := range seqs {
		h, _ := w.message(list.GetId(), seq)
		if h == nil {
			continue
		}
		if result != nil {
			w.putResult(result, w.stored(queue, seq, w.get(messages, seqKey(list.GetId(), seq))))
		}
		w.discardMessage(list, seq, h)
		keys = append(keys, h.GetKey())
		removed = append(removed, &eventspb.Replaced{Queue: queue, Seq: seq, Id: h.GetId()})
	}
	unblock(w.out, queue, w.heads(list, keys))
	return removed
}

// putResult writes the Purge.result of a message.
func (w *writeTxn) putResult(result *eventspb.Put, s *eventspb.Stored) {
	m := s.GetMessage()
	w.state.Revision++
	put := &eventspb.Put{Keyspace: result.GetKeyspace(), Key: m.GetId() + result.GetKey(), Value: result.GetValue(), TtlMs: result.GetTtlMs(), Group: m.GetGroup()}
	w.putItem(put, &eventspb.Removed{
		TimeUnixMs: m.GetTimeUnixMs(), Key: m.GetKey(), Group: m.GetGroup(), Priority: m.GetPriority(), Attempt: s.GetAttempt(), Lost: s.GetLost(),
	})
}

// Original returns the sequence number of the message that a dedup key stands for, or 0. That message may be gone.
func (st *Store) Original(queue, dedup string) (seq uint64, err error) {
	err = st.read(func(v *view) {
		entry := &storepb.DedupEntry{}
		if q := v.queue(queue); q != nil && v.read(dedups, scopedKey(q.GetId(), dedup), entry) {
			seq = entry.GetSeq()
		}
	})
	return seq, err
}
