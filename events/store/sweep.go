package store

import (
	"bytes"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// maxSweep limits how many expired or discarded keys each log entry cleans up.
const sweepMax = 1000

// expire removes expired items and dedup entries.
func (d *writeTxn) expire() {
	var gone [][]byte
	now := number(nil, uint64(d.state.GetTimeUnixMs())+1)
	d.each(expiry, nil, nil, func(key, _ []byte) bool {
		if bytes.Compare(key, now) >= 0 {
			return false
		}
		gone = append(gone, key)
		return len(gone) < sweepMax
	})
	for _, key := range gone {
		if _, rest := cutNumber(key); len(rest) > 0 && rest[0] == expiresItem {
			d.expireItem(rest[1:])
		} else if len(rest) > 0 {
			d.remove(known, rest[1:])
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
	d.clearItem(d.space(owner.GetSpace()), old)
	d.tell(old.GetItem().GetEmit(), &eventspb.Change{
		Space: owner.GetSpace(), Key: old.GetItem().GetKey(), Old: old.GetItem(), Expired: true,
	})
}

// discard marks everything stored under an ID for sweeping.
func (d *writeTxn) discard(id uint64, kind storepb.Litter_Kind) {
	d.write(litter, number(nil, id), &storepb.Litter{Kind: kind})
}

// sweep deletes one batch of discarded data.
func (d *writeTxn) sweep() {
	key, _ := d.buckets[litter].Cursor().First()
	if key == nil {
		return
	}
	l := &storepb.Litter{}
	d.read(litter, key, l)
	id, _ := cutNumber(key)
	done := true
	switch l.GetKind() {
	case storepb.Litter_KIND_SHELF:
		done = d.sweepShelf(id)
	case storepb.Litter_KIND_STREAM:
		done = d.sweepStream(id, l)
	case storepb.Litter_KIND_SPACE:
		done = d.sweepSpace(id)
	}
	if done {
		d.remove(litter, number(nil, id))
	}
}

// sweepKeys returns up to maxSweep keys under an ID, starting at from.
func (d *writeTxn) some(b bucket, id, from uint64) (keys [][]byte) {
	d.each(b, number(nil, id), slot(id, from), func(key, _ []byte) bool {
		keys = append(keys, key)
		return len(keys) < sweepMax
	})
	return keys
}

func (d *writeTxn) sweepShelf(id uint64) (done bool) {
	keys := d.some(messages, id, 0)
	shelf := &storepb.Shelf{Id: id} // its counters no longer matter
	for _, key := range keys {
		seq, _ := cutNumber(key[8:])
		if h, _ := d.message(id, seq); h != nil {
			d.unshelve(shelf, seq, h)
			d.letGo(h)
		}
	}
	return len(keys) < sweepMax
}

func (d *writeTxn) sweepStream(id uint64, l *storepb.Litter) (done bool) {
	keys := d.some(records, id, l.GetNext())
	for _, key := range keys {
		position, _ := cutNumber(key[8:])
		d.dropRecord(id, position)
		l.Next = position + 1
	}
	if len(keys) == sweepMax {
		d.write(litter, number(nil, id), l)
	}
	return len(keys) < sweepMax
}

func (d *writeTxn) sweepSpace(id uint64) (done bool) {
	keys := d.some(items, id, 0)
	space := &storepb.Space{Id: id}
	for _, key := range keys {
		i := &storepb.Item{}
		if d.read(items, key, i) {
			d.clearItem(space, i)
		}
	}
	return len(keys) < sweepMax
}
