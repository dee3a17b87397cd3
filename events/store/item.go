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

// Item returns an item, or nil.
func (m *Store) Item(keyspace, key string) (found *eventspb.Item, err error) {
	err = m.read(func(v *view) {
		found = v.item(v.keyspace(keyspace).GetId(), key).GetItem()
	})
	return found, err
}

// Range returns items in key order, up to 1,000 items or about 4 MiB.
func (m *Store) Range(req *eventspb.RangeRequest) (*eventspb.RangeResponse, error) {
	res, bytes := &eventspb.RangeResponse{}, 0
	err := m.read(func(v *view) {
		id := v.keyspace(req.GetKeyspace()).GetId()
		// Appending a zero byte gives the smallest key after a given one.
		from := scopedKey(id, "")
		if req.GetAfter() != "" {
			from = append(scopedKey(id, req.GetAfter()), 0)
		}
		v.each(items, scopedKey(id, req.GetPrefix()), from, func(key, value []byte) bool {
			if len(res.GetItems()) >= min(max(int(req.GetMax()), 1), 1000) || bytes > 4<<20 {
				res.More = true
				return false
			}
			i := &storepb.Item{}
			v.read(items, key, i)
			if req.GetKeysOnly() {
				i.Item.Value = nil
			}
			bytes += len(i.GetItem().GetValue())
			res.Items = append(res.Items, i.GetItem())
			return true
		})
	})
	return res, err
}

// NextExpiry returns the next time at which there is something to expire or sweep. Any
// entry at or after that time does the work, so the leader commits an empty
// transaction.
func (m *Store) NextExpiry() (ms int64, ok bool, err error) {
	err = m.read(func(v *view) {
		v.each(garbage, nil, nil, func(_, _ []byte) bool {
			ms, ok = v.state().GetTimeUnixMs(), true
			return false
		})
		v.each(expiry, nil, nil, func(key, _ []byte) bool {
			if n, _ := cutNumber(key); !ok || int64(n) < ms {
				ms, ok = int64(n), true
			}
			return false
		})
	})
	return ms, ok, err
}

// HasBlob reports whether any message or item references the blob with this hex
// SHA-256.
func (m *Store) HasBlob(digest string) (ok bool, err error) {
	err = m.read(func(v *view) { ok = v.has(blobs, []byte(digest)) })
	return ok, err
}

// Blobs returns the sorted hex digests of referenced blobs, starting after the given
// one.
func (m *Store) Blobs(after string, max int) (found []string, err error) {
	from := append([]byte(after), 0)
	if after == "" {
		from = nil
	}
	err = m.read(func(v *view) {
		v.each(blobs, nil, from, func(key, _ []byte) bool {
			found = append(found, string(key))
			return len(found) < max
		})
	})
	return found, err
}
