package store

import (
	"bytes"
	"math"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// maxSweep limits how many expired or discarded keys each log entry cleans up.
const maxSweep = 1000

// Garbage returns the lowest and the highest ID of the discarded data that is still stored, or
// zeros. Each log entry sweeps some of the lowest.
func (st *Store) Garbage() (first, last uint64, err error) {
	err = st.read(func(v *view) {
		first, _ = cutNumber(v.firstKey(garbage))
		v.eachBefore(garbage, nil, number(nil, math.MaxUint64), func(key, _ []byte) bool {
			last, _ = cutNumber(key)
			return false
		})
	})
	return first, last, err
}

// expire removes expired items, dedup entries and groups.
func (w *writeTxn) expire() {
	var gone [][]byte
	now := number(nil, uint64(w.state.GetClockMs())+1)
	w.each(expiry, nil, nil, func(key, _ []byte) bool {
		if bytes.Compare(key, now) >= 0 {
			return false
		}
		gone = append(gone, key)
		return len(gone) < w.bounds.sweep
	})
	for _, key := range gone {
		_, rest := cutNumber(key)
		switch {
		case len(rest) == 0:
		case rest[0] == expiresItem:
			w.expireItem(rest[1:])
		case rest[0] == expiresGroup:
			id, _ := cutNumber(rest[1:])
			w.reviewGroup(id)
		default:
			w.expireDedup(rest[1:])
		}
		w.remove(expiry, key)
	}
}

// expireItem removes an item and emits a change record to its stream.
func (w *writeTxn) expireItem(key []byte) {
	old := &storepb.Item{}
	id, _ := cutNumber(key)
	owner := &storepb.Owner{}
	if !w.read(items, key, old) || !w.read(owners, number(nil, id), owner) {
		return
	}
	keyspace := w.keyspace(owner.GetKeyspace())
	w.clearItem(keyspace, old)
	w.discardOwned(keyspace, old)
	if keyspace.GetCount() == 0 && events.HoldsParts(owner.GetKeyspace()) {
		w.dropKeyspace(owner.GetKeyspace()) // the upload was abandoned
	}
	w.emitChange(old.GetItem().GetEmit(), &eventspb.Change{
		Keyspace: owner.GetKeyspace(), Key: old.GetItem().GetKey(), Old: old.GetItem(), Expired: true,
	})
}

// discard marks everything stored under an ID for sweeping.
func (w *writeTxn) discard(id uint64, kind storepb.Garbage_Kind) {
	w.write(garbage, number(nil, id), &storepb.Garbage{Kind: kind})
}

// discardOwned marks the items that a removed item owned for sweeping.
func (w *writeTxn) discardOwned(keyspace *storepb.Keyspace, owner *storepb.Item) {
	if owner.GetOwns() != "" {
		w.write(garbage, number(nil, w.newID()), &storepb.Garbage{Kind: storepb.Garbage_KIND_OWNED, Keyspace: keyspace.GetId(), Prefix: owner.GetOwns()})
	}
}

// sweep deletes one batch of discarded data.
func (w *writeTxn) sweep() {
	for left := w.bounds.sweep; left > 0 && w.err == nil; {
		left = w.sweepNext(left)
	}
}

// sweepNext sweeps the oldest garbage, and returns what is left of a budget of keys.
func (w *writeTxn) sweepNext(budget int) (left int) {
	key, _ := w.seek(garbage, nil)
	if key == nil {
		return 0
	}
	l := &storepb.Garbage{}
	w.read(garbage, key, l)
	id, _ := cutNumber(key)
	done := true
	switch l.GetKind() {
	case storepb.Garbage_KIND_LIST:
		done = w.sweepList(id)
	case storepb.Garbage_KIND_STREAM:
		done = w.sweepStream(id, l)
	case storepb.Garbage_KIND_KEYSPACE:
		done = w.sweepItems(&storepb.Keyspace{Id: id}, "", w.bounds.sweep) < w.bounds.sweep
	case storepb.Garbage_KIND_OWNED:
		left = budget - 1
		owner := &storepb.Owner{}
		if w.read(owners, number(nil, l.GetKeyspace()), owner) { // a dropped keyspace has no owner, and is swept as a whole
			left -= w.sweepItems(w.keyspace(owner.GetKeyspace()), l.GetPrefix(), budget)
		}
		done = left >= 0
	}
	if done {
		w.remove(garbage, number(nil, id))
	}
	return left
}

// sweepKeys returns one batch of keys under an ID, starting at from.
func (w *writeTxn) sweepKeys(b bucket, id, from uint64) (keys [][]byte) {
	w.each(b, number(nil, id), seqKey(id, from), func(key, _ []byte) bool {
		keys = append(keys, key)
		return len(keys) < w.bounds.sweep
	})
	return keys
}

func (w *writeTxn) sweepList(id uint64) (done bool) {
	keys := w.sweepKeys(messages, id, 0)
	list := &storepb.MessageList{Id: id} // its counters no longer matter
	for _, key := range keys {
		seq, _ := cutNumber(key[8:])
		if h, _ := w.message(id, seq); h != nil {
			w.discardMessage(list, seq, h)
		}
	}
	return len(keys) < w.bounds.sweep
}

func (w *writeTxn) sweepStream(id uint64, l *storepb.Garbage) (done bool) {
	keys := w.sweepKeys(records, id, l.GetNext())
	for _, key := range keys {
		position, _ := cutNumber(key[8:])
		w.dropRecord(id, position)
		l.Next = position + 1
	}
	if len(keys) == w.bounds.sweep {
		w.write(garbage, number(nil, id), l)
	}
	return len(keys) < w.bounds.sweep
}

// sweepItems removes up to limit items with a prefix, and returns their number.
func (w *writeTxn) sweepItems(keyspace *storepb.Keyspace, prefix string, limit int) int {
	var keys [][]byte
	w.each(items, scopedKey(keyspace.GetId(), prefix), nil, func(key, _ []byte) bool {
		keys = append(keys, key)
		return len(keys) < limit
	})
	for _, key := range keys {
		i := &storepb.Item{}
		if w.read(items, key, i) {
			w.clearItem(keyspace, i)
		}
	}
	return len(keys)
}
