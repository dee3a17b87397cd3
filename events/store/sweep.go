package store

import (
	"bytes"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// maxSweep limits how many expired or discarded keys each log entry cleans up.
const maxSweep = 1000

// expire removes expired items and dedup entries.
func (d *writeTxn) expire() {
	var gone [][]byte
	now := number(nil, uint64(d.state.GetTimeUnixMs())+1)
	d.each(expiry, nil, nil, func(key, _ []byte) bool {
		if bytes.Compare(key, now) >= 0 {
			return false
		}
		gone = append(gone, key)
		return len(gone) < maxSweep
	})
	for _, key := range gone {
		if _, rest := cutNumber(key); len(rest) > 0 && rest[0] == expiresItem {
			d.expireItem(rest[1:])
		} else if len(rest) > 0 {
			d.remove(dedups, rest[1:])
		}
		d.remove(expiry, key)
	}
}

// expireItem removes an item and emits a change record to its stream.
func (d *writeTxn) expireItem(key []byte) {
	old := &storepb.Item{}
	id, _ := cutNumber(key)
	owner := &storepb.Owner{}
	if !d.read(items, key, old) || !d.read(owners, number(nil, id), owner) {
		return
	}
	d.clearItem(d.keyspace(owner.GetKeyspace()), old)
	d.emitChange(old.GetItem().GetEmit(), &eventspb.Change{
		Keyspace: owner.GetKeyspace(), Key: old.GetItem().GetKey(), Old: old.GetItem(), Expired: true,
	})
}

// discard marks everything stored under an ID for sweeping.
func (d *writeTxn) discard(id uint64, kind storepb.Garbage_Kind) {
	d.write(garbage, number(nil, id), &storepb.Garbage{Kind: kind})
}

// sweep deletes one batch of discarded data.
func (d *writeTxn) sweep() {
	key, _ := d.buckets[garbage].Cursor().First()
	if key == nil {
		return
	}
	l := &storepb.Garbage{}
	d.read(garbage, key, l)
	id, _ := cutNumber(key)
	done := true
	switch l.GetKind() {
	case storepb.Garbage_KIND_LIST:
		done = d.sweepList(id)
	case storepb.Garbage_KIND_STREAM:
		done = d.sweepStream(id, l)
	case storepb.Garbage_KIND_KEYSPACE:
		done = d.sweepKeyspace(id)
	}
	if done {
		d.remove(garbage, number(nil, id))
	}
}

// sweepKeys returns up to maxSweep keys under an ID, starting at from.
func (d *writeTxn) sweepKeys(b bucket, id, from uint64) (keys [][]byte) {
	d.each(b, number(nil, id), seqKey(id, from), func(key, _ []byte) bool {
		keys = append(keys, key)
		return len(keys) < maxSweep
	})
	return keys
}

func (d *writeTxn) sweepList(id uint64) (done bool) {
	keys := d.sweepKeys(messages, id, 0)
	list := &storepb.MessageList{Id: id} // its counters no longer matter
	for _, key := range keys {
		seq, _ := cutNumber(key[8:])
		if h, _ := d.message(id, seq); h != nil {
			d.removeMessage(list, seq, h)
			d.releasePayload(h)
		}
	}
	return len(keys) < maxSweep
}

func (d *writeTxn) sweepStream(id uint64, l *storepb.Garbage) (done bool) {
	keys := d.sweepKeys(records, id, l.GetNext())
	for _, key := range keys {
		position, _ := cutNumber(key[8:])
		d.dropRecord(id, position)
		l.Next = position + 1
	}
	if len(keys) == maxSweep {
		d.write(garbage, number(nil, id), l)
	}
	return len(keys) < maxSweep
}

func (d *writeTxn) sweepKeyspace(id uint64) (done bool) {
	keys := d.sweepKeys(items, id, 0)
	keyspace := &storepb.Keyspace{Id: id}
	for _, key := range keys {
		i := &storepb.Item{}
		if d.read(items, key, i) {
			d.clearItem(keyspace, i)
		}
	}
	return len(keys) < maxSweep
}
