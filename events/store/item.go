package store

import (
	"crypto/sha256"

	"github.com/oklog/ulid/v2"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// item returns the item with the given key, or nil.
func (v *view) item(keyspace uint64, key string) *storepb.Item {
	i := &storepb.Item{}
	if !v.read(items, scopedKey(keyspace, key), i) {
		return nil
	}
	return i
}

// putItem stores an item at the transaction's revision.
func (d *writeTxn) putItem(p *eventspb.Put) {
	keyspace := d.keyspace(p.GetKeyspace())
	old := d.item(keyspace.GetId(), p.GetKey())
	item := &eventspb.Item{
		Key: p.GetKey(), Value: p.GetValue(), Revision: d.state.GetRevision(), Created: d.state.GetRevision(),
		ModifiedUnixMs: d.state.GetTimeUnixMs(), ExpiresUnixMs: max(p.GetExpiresUnixMs(), 0), Emit: p.GetEmit(),
	}
	if old != nil {
		item.Created = old.GetItem().GetCreated()
		d.clearItem(keyspace, old)
	}
	key := scopedKey(keyspace.GetId(), p.GetKey())
	d.write(items, key, &storepb.Item{Item: item, Blobs: p.GetBlobs()})
	d.retainBlobs(p.GetBlobs()...)
	if item.GetExpiresUnixMs() > 0 {
		d.put(expiry, expiryKey(item.GetExpiresUnixMs(), expiresItem, key), emptyValue)
	}
	keyspace.Count++
	d.emitChange(p.GetEmit(), &eventspb.Change{Keyspace: p.GetKeyspace(), Key: p.GetKey(), Old: old.GetItem(), New: item})
}

// deleteItem removes an item if there is one.
func (d *writeTxn) deleteItem(r *eventspb.Delete) {
	if d.findKeyspace(r.GetKeyspace()) == nil {
		return
	}
	keyspace := d.keyspace(r.GetKeyspace())
	if old := d.item(keyspace.GetId(), r.GetKey()); old != nil {
		d.clearItem(keyspace, old)
		d.emitChange(r.GetEmit(), &eventspb.Change{Keyspace: r.GetKeyspace(), Key: r.GetKey(), Old: old.GetItem()})
	}
}

// dropKeyspace removes a keyspace without emitting change records.
func (d *writeTxn) dropKeyspace(name string) {
	s := d.findKeyspace(name)
	if s == nil {
		return
	}
	d.remove(owners, number(nil, s.GetId()))
	d.discard(s.GetId(), storepb.Garbage_KIND_KEYSPACE)
	d.descriptors[descriptorKey{keyspaces, name}] = &descriptor{changed: true}
}

// clearItem removes an item and releases its blobs.
func (d *writeTxn) clearItem(keyspace *storepb.Keyspace, old *storepb.Item) {
	key := scopedKey(keyspace.GetId(), old.GetItem().GetKey())
	d.remove(items, key)
	if ms := old.GetItem().GetExpiresUnixMs(); ms > 0 {
		d.remove(expiry, expiryKey(ms, expiresItem, key))
	}
	d.releaseBlobs(old.GetBlobs()...)
	keyspace.Count--
}

// emitChange appends a change record to the stream, if one is given. The record carries
// the item's key, so subscribers see each item's changes in order.
func (d *writeTxn) emitChange(stream string, change *eventspb.Change) {
	if stream == "" {
		return
	}
	l := &storepb.Envelope{Id: d.changeID(), Key: change.GetKey()}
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
