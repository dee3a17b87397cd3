package store

import (
	"crypto/sha256"

	"github.com/oklog/ulid/v2"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// item returns the item with the given key, or nil.
func (v *view) item(space uint64, key string) *storepb.Item {
	i := &storepb.Item{}
	if !v.read(items, under(space, key), i) {
		return nil
	}
	return i
}

// putItem stores an item at the transaction's revision.
func (d *writeTxn) putItem(p *eventspb.Put) {
	space := d.space(p.GetSpace())
	old := d.item(space.GetId(), p.GetKey())
	item := &eventspb.Item{
		Key: p.GetKey(), Value: p.GetValue(), Revision: d.state.GetRevision(), Created: d.state.GetRevision(),
		ModifiedUnixMs: d.state.GetTimeUnixMs(), ExpiresUnixMs: max(p.GetExpiresUnixMs(), 0), Emit: p.GetEmit(),
	}
	if old != nil {
		item.Created = old.GetItem().GetCreated()
		d.clearItem(space, old)
	}
	key := under(space.GetId(), p.GetKey())
	d.write(items, key, &storepb.Item{Item: item, Blobs: p.GetBlobs()})
	d.keepBlobs(p.GetBlobs()...)
	if item.GetExpiresUnixMs() > 0 {
		d.put(expiry, expiryKey(item.GetExpiresUnixMs(), expiresItem, key), nothing)
	}
	space.Count++
	d.tell(p.GetEmit(), &eventspb.Change{Space: p.GetSpace(), Key: p.GetKey(), Old: old.GetItem(), New: item})
}

// deleteItem removes an item if there is one.
func (d *writeTxn) deleteItem(r *eventspb.Delete) {
	if d.findSpace(r.GetSpace()) == nil {
		return
	}
	space := d.space(r.GetSpace())
	if old := d.item(space.GetId(), r.GetKey()); old != nil {
		d.clearItem(space, old)
		d.tell(r.GetEmit(), &eventspb.Change{Space: r.GetSpace(), Key: r.GetKey(), Old: old.GetItem()})
	}
}

// dropKeyspace removes a keyspace without emitting change records.
func (d *writeTxn) dropSpace(name string) {
	s := d.findSpace(name)
	if s == nil {
		return
	}
	d.remove(owners, number(nil, s.GetId()))
	d.discard(s.GetId(), storepb.Litter_KIND_SPACE)
	d.heads[headKey{spaces, name}] = &head{changed: true}
}

// clearItem removes an item and releases its blobs.
func (d *writeTxn) clearItem(space *storepb.Space, old *storepb.Item) {
	key := under(space.GetId(), old.GetItem().GetKey())
	d.remove(items, key)
	if ms := old.GetItem().GetExpiresUnixMs(); ms > 0 {
		d.remove(expiry, expiryKey(ms, expiresItem, key))
	}
	d.releaseBlobs(old.GetBlobs()...)
	space.Count--
}

// emitChange appends a change record to the stream, if one is given. The record carries
// the item's key, so subscribers see each item's changes in order.
func (d *writeTxn) tell(stream string, change *eventspb.Change) {
	if stream == "" {
		return
	}
	l := &storepb.Label{Id: d.changeID(), Key: change.GetKey()}
	d.record(stream, l, d.encode(&eventspb.Message{
		Id: l.GetId(), Key: l.GetKey(), ContentType: ChangeType, Body: d.encode(change), TimeUnixMs: d.state.GetTimeUnixMs(),
		Attributes: d.cause,
	}), "")
}

// ChangeType is the content type of item change records. Their body is an
// eventspb.Change.
const ChangeType = "application/x-covey-change"

// changeID returns a ULID that is the same on every replica. It uses the state's time
// and derives the random part from a counter.
func (d *writeTxn) changeID() string {
	var id ulid.ULID
	sum := sha256.Sum256(number(nil, d.newID()))
	_ = id.SetTime(uint64(d.state.GetTimeUnixMs()))
	_ = id.SetEntropy(sum[:10])
	return id.String()
}
