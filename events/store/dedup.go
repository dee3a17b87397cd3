package store

import (
	"cmp"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// The bucket dedups holds three kinds of keys for a queue. No sender's key has the byte 0xff.
//
//	KEY            the message for which a sender's key stands
//	KEY 0xff ID    an append with Replace, which shares KEY with those that it replaces
//	0xff ID        a message that has given up its KEY, because it was cancelled or replaced

// repeatKey returns the dedup key by which the store recognizes a repeated append.
func repeatKey(a *eventspb.Append, id string) string {
	if a.GetReplace() == nil {
		return a.GetDedup()
	}
	return a.GetDedup() + "\xff" + id
}

func formerKey(id string) string { return "\xff" + id }

// findDuplicate returns the receipt of an earlier append with the same dedup key, or
// nil. owner is the ID of the queue or stream.
func (v *view) findDuplicate(owner uint64, dedup string) *eventspb.Receipt {
	if dedup == "" {
		return nil
	}
	k := &storepb.DedupEntry{}
	if !v.read(dedups, scopedKey(owner, dedup), k) {
		return nil
	}
	return &eventspb.Receipt{Seq: k.GetSeq(), Id: k.GetId(), Duplicate: true}
}

// findOriginal returns the receipt of the message that stands for an append of the given ID, or nil. A message that has given
// up its key stands only for a repetition of its own append. freed means that the key is still stored for such a message.
func (w *writeTxn) findOriginal(queue uint64, key, id string) (_ *eventspb.Receipt, freed bool) {
	holder := w.findDuplicate(queue, key)
	if holder == nil || holder.GetId() == id {
		return holder, false
	}
	if own := w.findDuplicate(queue, formerKey(id)); own != nil {
		return own, false
	}
	// A redrive raises a message's sequence number, and a later message with the same ID has a higher one still.
	if w.findDuplicate(queue, formerKey(holder.GetId())).GetSeq() >= holder.GetSeq() {
		return nil, true
	}
	return holder, false
}

// freeDedupKey lets a later append use the dedup key of a message that is being cancelled. The header
// lacks that key, so the store notes the cancellation, for as long as the key may be remembered.
func (w *writeTxn) freeDedupKey(m liveMessage) {
	if m.GetAcceptedMs()+w.bounds.dedupMs >= w.state.GetClockMs() {
		w.overwriteDedup(w.queue(m.queue).GetId(), formerKey(m.GetId()), &eventspb.Receipt{Seq: m.seq, Id: m.GetId()})
	}
}

// remember stores a receipt for the dedup window if the append has a dedup key, which must be new.
func (w *writeTxn) remember(owner uint64, dedup string, r *eventspb.Receipt) *eventspb.Receipt {
	if dedup != "" {
		w.putDedup(scopedKey(owner, dedup), &storepb.DedupEntry{Seq: r.GetSeq(), Id: r.GetId()})
	}
	return r
}

// overwriteDedup is like remember for a key that may exist. Its window begins anew.
func (w *writeTxn) overwriteDedup(owner uint64, dedup string, r *eventspb.Receipt) {
	w.putDedup(scopedKey(owner, dedup), &storepb.DedupEntry{Seq: r.GetSeq(), Id: r.GetId(), DeadlineMs: w.after(w.bounds.dedupMs)})
}

// takeOverKey makes a replacing message the one of which later appends without Replace are duplicates. The key keeps its deadline.
func (w *writeTxn) takeOverKey(queue uint64, a *eventspb.Append, r *eventspb.Receipt) {
	key, old := scopedKey(queue, a.GetDedup()), &storepb.DedupEntry{}
	if !w.read(dedups, key, old) {
		w.remember(queue, a.GetDedup(), r)
		return
	}
	w.write(dedups, key, &storepb.DedupEntry{Seq: r.GetSeq(), Id: r.GetId(), DeadlineMs: old.GetDeadlineMs()})
	// A repetition of the former holder's append must be recognized even after the new holder has freed the key.
	if a.GetReplace().GetSupersede() && w.findDuplicate(queue, repeatKey(a, old.GetId())) == nil {
		w.overwriteDedup(queue, formerKey(old.GetId()), &eventspb.Receipt{Seq: old.GetSeq(), Id: old.GetId()})
	}
}

// holder returns the sequence number of the live or dead message that a dedup key stands for, or 0.
// It goes by the message's ID, because a redrive changes the number.
func (v *view) holder(q *storepb.Queue, dedup string) (seq uint64) {
	r := v.findDuplicate(q.GetId(), dedup)
	if r == nil {
		return 0
	}
	for _, list := range []uint64{q.GetWaiting().GetId(), q.GetDead().GetId()} {
		prefix := number(text(nil, r.GetId()), list)
		v.each(ids, prefix, idKey(r.GetId(), list, r.GetSeq()), func(key, _ []byte) bool {
			found, _ := cutNumber(key[len(prefix):])
			seq = min(cmp.Or(seq, found), found)
			return false
		})
	}
	return seq
}

func (w *writeTxn) putDedup(key []byte, k *storepb.DedupEntry) {
	w.write(dedups, key, k)
	w.put(expiry, expiryKey(w.after(w.bounds.dedupMs), expiresDedup, key), emptyValue)
}

// expireDedup removes an entry whose window has ended, unless it has been overwritten since.
func (w *writeTxn) expireDedup(key []byte) {
	k := &storepb.DedupEntry{}
	if w.read(dedups, key, k) && k.GetDeadlineMs() <= w.state.GetClockMs() {
		w.remove(dedups, key)
	}
}

// txnOwner is the owner ID for the dedup keys of whole transactions. No queue or stream
// has this ID.
const txnOwner = 0

// findDuplicateTxn returns the receipts of an earlier transaction with the same dedup
// key, or nil.
func (w *writeTxn) findDuplicateTxn(dedup string) []*eventspb.Receipt {
	k := &storepb.DedupEntry{}
	if dedup == "" || !w.read(dedups, scopedKey(txnOwner, dedup), k) {
		return nil
	}
	for _, r := range k.GetReceipts() {
		r.Duplicate = true
	}
	return k.GetReceipts()
}

// rememberTxn stores a transaction's receipts for the dedup window.
func (w *writeTxn) rememberTxn(dedup string, all []*eventspb.Receipt) {
	if dedup != "" {
		w.putDedup(scopedKey(txnOwner, dedup), &storepb.DedupEntry{Receipts: all})
	}
}

// putAlias writes an Append.alias, which may be nil.
func (w *writeTxn) putAlias(alias *eventspb.Put, id, original string) {
	if alias != nil && id != original {
		w.state.Revision++
		w.putItem(&eventspb.Put{Keyspace: alias.GetKeyspace(), Key: id, Value: []byte(original), TtlMs: alias.GetTtlMs()}, nil)
	}
}
