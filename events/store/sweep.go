package store

import (
	"bytes"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// sweepMax bounds what one entry of the log clears beside its own work: what expired, and
// what was left behind.
const sweepMax = 1000

// expire removes items and dedups whose time has come.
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

// expireItem removes an item and tells the stream that it named.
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

// discard leaves all that lies under an id to sweep.
func (d *writeTxn) discard(id uint64, kind storepb.Litter_Kind) {
	d.write(litter, number(nil, id), &storepb.Litter{Kind: kind})
}

// sweep clears a little of what was discarded.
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

// some returns the first keys of a bucket under an id, from a place on.
func (d *writeTxn) some(b bucket, id, from uint64) (keys [][]byte) {
	d.each(b, number(nil, id), slot(id, from), func(key, _ []byte) bool {
		keys = append(keys, key)
		return len(keys) < sweepMax
	})
	return keys
}

func (d *writeTxn) sweepShelf(id uint64) (done bool) {
	keys := d.some(messages, id, 0)
	shelf := &storepb.Shelf{Id: id} // its counters interest nobody any more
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
