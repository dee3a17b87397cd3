package store

import (
	"bytes"
	"cmp"
	"crypto/sha256"

	"github.com/oklog/ulid/v2"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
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

// putItem stores an item at the transaction's revision. removed is nil unless it is a Purge.result.
func (w *writeTxn) putItem(p *eventspb.Put, removed *eventspb.Removed) {
	keyspace := w.keyspace(p.GetKeyspace())
	old := w.item(keyspace.GetId(), p.GetKey())
	item := &eventspb.Item{
		Key: p.GetKey(), Value: p.GetValue(), Revision: w.state.GetRevision(), Created: w.state.GetRevision(),
		ModifiedUnixMs: w.wallMs, DeadlineMs: max(w.after(p.GetTtlMs()), p.GetDeadlineMs()), Emit: p.GetEmit(), Removed: removed,
	}
	if item.GetDeadlineMs() > 0 {
		item.ExpiresUnixMs = w.wallMs + item.GetDeadlineMs() - w.state.GetClockMs()
	}
	if old != nil {
		item.Created = old.GetItem().GetCreated()
		w.clearItem(keyspace, old)
	}
	key := scopedKey(keyspace.GetId(), p.GetKey())
	size := uint64(len(p.GetKey())+len(p.GetValue())) + p.GetBlobBytes()
	group := w.openGroup(p.GetKeyspace(), p.GetGroup())
	w.listItem(group, keyspace.GetId(), p.GetKey())
	w.noteFailure(p, keyspace.GetId(), group)
	w.write(items, key, &storepb.Item{
		Item: item, Blobs: p.GetBlobs(), Bytes: size, Timer: p.GetTimer(), Owns: p.GetOwns(), Auxiliary: p.GetAuxiliary(),
		Transient: p.GetTransient(), Group: group,
	})
	if t := p.GetTimer(); t != nil {
		w.put(timers, timerKey(t, key), []byte(t.GetQueue()))
	}
	w.retainBlobs(p.GetTransient(), p.GetBlobs()...)
	if item.GetDeadlineMs() > 0 {
		w.put(expiry, expiryKey(item.GetDeadlineMs(), expiresItem, key), emptyValue)
	}
	keyspace.Count++
	keyspace.Bytes += size
	if p.GetAuxiliary() {
		keyspace.Auxiliary++
	}
	if p.GetQuietIfSame() && old != nil && bytes.Equal(old.GetItem().GetValue(), p.GetValue()) {
		return
	}
	w.emitChange(p.GetEmit(), &eventspb.Change{Keyspace: p.GetKeyspace(), Key: p.GetKey(), Old: old.GetItem(), New: item})
}

// deleteItem removes an item if there is one.
func (w *writeTxn) deleteItem(r *eventspb.Delete) {
	if w.findKeyspace(r.GetKeyspace()) == nil {
		return
	}
	keyspace := w.keyspace(r.GetKeyspace())
	if old := w.item(keyspace.GetId(), r.GetKey()); old != nil {
		w.clearItem(keyspace, old)
		w.discardOwned(keyspace, old)
		w.emitChange(r.GetEmit(), &eventspb.Change{Keyspace: r.GetKeyspace(), Key: r.GetKey(), Old: old.GetItem()})
	}
}

// dropKeyspace removes a keyspace without emitting change records.
func (w *writeTxn) dropKeyspace(name string) {
	s := w.findKeyspace(name)
	if s == nil {
		return
	}
	w.remove(owners, number(nil, s.GetId()))
	w.discard(s.GetId(), storepb.Garbage_KIND_KEYSPACE)
	w.descriptors[descriptorKey{keyspaces, name}] = &descriptor{changed: true}
}

// clearItem removes an item and releases its blobs.
func (w *writeTxn) clearItem(keyspace *storepb.Keyspace, old *storepb.Item) {
	key := scopedKey(keyspace.GetId(), old.GetItem().GetKey())
	w.remove(items, key)
	if hasFailed(old.GetItem().GetValue()) {
		w.failures = append(w.failures, failure{keyspace: keyspace.GetId(), key: old.GetItem().GetKey(), gone: true})
	}
	w.unlistItem(old.GetGroup(), keyspace.GetId(), old.GetItem().GetKey())
	if ms := old.GetItem().GetDeadlineMs(); ms > 0 {
		w.remove(expiry, expiryKey(ms, expiresItem, key))
	}
	if t := old.GetTimer(); t != nil {
		w.remove(timers, timerKey(t, key))
	}
	w.releaseBlobs(old.GetTransient(), old.GetBlobs()...)
	keyspace.Count--
	keyspace.Bytes -= old.GetBytes()
	if old.GetAuxiliary() {
		keyspace.Auxiliary--
	}
}

// emitChange appends a change record to the stream, if one is given. The record carries
// the item's key, so subscribers see each item's changes in order.
func (w *writeTxn) emitChange(stream string, change *eventspb.Change) {
	if stream == "" {
		return
	}
	if kind, _, _, _ := events.Split(change.GetKeyspace()); kind == events.KindBucket {
		change.Old, change.New = w.withoutData(change.GetOld()), w.withoutData(change.GetNew())
	}
	l := &storepb.Envelope{Id: w.changeID(), Key: change.GetKey()}
	w.record(stream, l, w.encode(&eventspb.Message{
		Id: l.GetId(), Key: l.GetKey(), ContentType: ChangeType, Body: w.encode(change), TimeUnixMs: w.wallMs,
		Attributes: w.cause,
	}), "")
}

// withoutData returns a bucket's item without the data of a small object. No event includes that
// data, and a change record would keep it after the object's deletion.
func (w *writeTxn) withoutData(item *eventspb.Item) *eventspb.Item {
	object := &eventspb.Object{}
	if err := proto.Unmarshal(item.GetValue(), object); err != nil || len(object.GetBody()) == 0 {
		return item
	}
	object.Body = nil
	item = proto.CloneOf(item)
	item.Value = w.encode(object)
	return item
}

// ChangeType is the content type of item change records. Their body is an
// eventspb.Change.
const ChangeType = "application/x-covey-change"

// changeID returns a ULID that is the same on every replica. It uses the Txn's time
// and derives the random part from a counter.
func (w *writeTxn) changeID() string {
	var id ulid.ULID
	sum := sha256.Sum256(number(nil, w.newID()))
	_ = id.SetTime(uint64(w.wallMs))
	_ = id.SetEntropy(sum[:10])
	return id.String()
}

// Item returns an item, or nil.
func (st *Store) Item(keyspace, key string) (found *eventspb.Item, err error) {
	err = st.read(func(v *view) {
		found = v.item(v.keyspace(keyspace).GetId(), key).GetItem()
	})
	return found, err
}

// Items implements GetRequest.names.
func (st *Store) Items(names []*eventspb.ItemName) (found []*eventspb.Item, err error) {
	err = st.read(func(v *view) {
		size := 0
		var keyspace uint64
		for i, name := range names {
			if i == 0 || name.GetKeyspace() != names[i-1].GetKeyspace() {
				keyspace = v.keyspace(name.GetKeyspace()).GetId()
			}
			item := v.item(keyspace, name.GetKey()).GetItem()
			if item == nil {
				item = &eventspb.Item{}
			}
			size += proto.Size(item) + listOverhead
			if size > events.MaxGetBytes {
				return
			}
			found = append(found, item)
		}
	})
	return found, err
}

// listOverhead bounds the bytes that protobuf adds to each message of a list.
const listOverhead = 5

// Range returns a page of items in key order. A short page need not be the last; check More.
func (st *Store) Range(req *eventspb.RangeRequest) (*eventspb.RangeResponse, error) {
	res := &eventspb.RangeResponse{}
	page := newPage(req.GetMax())
	err := st.read(func(v *view) {
		keyspace := v.keyspace(req.GetKeyspace())
		res.Total = keyspace.GetCount() - keyspace.GetAuxiliary()
		res.TotalBytes = keyspace.GetBytes()
		res.Revision = v.state().GetRevision()
		if key := req.GetWitness(); key != "" {
			res.WitnessRevision = v.item(keyspace.GetId(), key).GetItem().GetRevision()
		}
		each := v.eachItem
		switch {
		case req.GetFailed():
			each = func(id uint64, req *eventspb.RangeRequest, f func(*eventspb.Item) bool) {
				st.failures.each(v, id, req, f)
			}
		case req.GetGroup() != "":
			each = v.eachItemOfGroup
		}
		each(keyspace.GetId(), req, func(item *eventspb.Item) bool {
			if pastEnd(req, item.GetKey()) {
				return false
			}
			if req.GetFollow() {
				item.Value = v.item(keyspace.GetId(), string(item.GetValue())).GetItem().GetValue()
			}
			res.More = !page.add(proto.Size(item))
			if !res.More {
				res.Items = append(res.Items, item)
			}
			return !res.More
		})
	})
	return res, err
}

// pastEnd reports whether a key lies beyond RangeRequest.until.
func pastEnd(req *eventspb.RangeRequest, key string) bool {
	switch {
	case req.GetUntil() == "":
		return false
	case req.GetReverse():
		return key <= req.GetUntil()
	}
	return key >= req.GetUntil()
}

// afterAll sorts after whatever can follow a prefix. Keys are UTF-8, which lacks this byte.
const afterAll = "\xff"

// eachItem calls f for the items that a request selects, until f returns false.
func (v *view) eachItem(keyspace uint64, req *eventspb.RangeRequest, f func(*eventspb.Item) bool) {
	each := v.each
	next := append(scopedKey(keyspace, req.GetAfter()), 0) // the smallest key after that one
	pastFolder := afterAll
	if req.GetReverse() {
		end := req.GetPrefix() + afterAll
		each = v.eachBefore
		next = scopedKey(keyspace, min(cmp.Or(req.GetAfter(), end), end))
		pastFolder = ""
	}
	for next != nil {
		from := next
		next = nil
		each(items, scopedKey(keyspace, req.GetPrefix()), from, func(_, value []byte) bool {
			stored := &storepb.Item{}
			if err := proto.Unmarshal(value, stored); err != nil {
				v.corrupt(items, err)
				return false
			}
			folder := events.CommonPrefix(stored.GetItem().GetKey(), req.GetPrefix(), req.GetDelimiter())
			if req.GetKeysOnly() || folder != "" {
				stored.Item.Value = nil
			}
			more := f(stored.GetItem())
			if more && folder != "" {
				next = scopedKey(keyspace, folder+pastFolder)
			}
			return more && folder == ""
		})
	}
}

// NextExpiry returns the next time at which there is something to expire, sweep or release. Any
// entry at or after that time does the work, so the leader commits an empty
// transaction.
func (st *Store) NextExpiry() (ms int64, ok bool, err error) {
	err = st.read(func(v *view) {
		if state := v.state(); v.firstKey(garbage) != nil || len(state.GetReleases()) > 0 {
			ms = state.GetClockMs()
			ok = true
		}
		v.each(expiry, nil, nil, func(key, _ []byte) bool {
			if n, _ := cutNumber(key); !ok || int64(n) < ms {
				ms = int64(n)
				ok = true
			}
			return false
		})
	})
	return ms, ok, err
}

// Blobs returns the sorted hex digests of referenced blobs, starting after the given
// one, and for each whether all its references are transient.
func (st *Store) Blobs(after string, max int) (found []string, transient []bool, err error) {
	from := append([]byte(after), 0)
	if after == "" {
		from = nil
	}
	err = st.read(func(v *view) {
		v.each(blobs, nil, from, func(key, value []byte) bool {
			all, brief := blobCounts(value)
			found = append(found, string(key))
			transient = append(transient, all == brief)
			return len(found) < max
		})
	})
	return found, transient, err
}
