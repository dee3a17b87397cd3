package store

import (
	"encoding/binary"
	"sort"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// record adds a message at the end of a stream.
func (d *writeTxn) record(name string, l *storepb.Envelope, msg []byte, dedup string) *eventspb.Receipt {
	s := d.stream(name)
	if r := d.findDuplicate(s.GetId(), dedup); r != nil {
		return r
	}
	h := &storepb.Header{
		Id: l.GetId(), Key: l.GetKey(), AcceptedUnixMs: d.state.GetTimeUnixMs(), Blob: l.GetBlob(),
		ExpiresUnixMs: l.GetExpiresUnixMs(),
	}
	value := d.pack(h, msg)
	d.retainBlobs(h.GetBlob())
	s.Last++
	s.Bytes += h.GetBytes()
	d.put(records, seqKey(s.GetId(), s.GetLast()), value)
	return d.remember(s.GetId(), dedup, &eventspb.Receipt{Seq: s.GetLast(), Id: l.GetId()})
}

// recordAt returns a record, or nil.
func (v *view) recordAt(stream, position uint64) (*storepb.Header, []byte) {
	value := v.buckets[records].Get(seqKey(stream, position))
	if value == nil {
		return nil, nil
	}
	return v.unpack(records, value)
}

// since returns the position of the first record at or after ms, or the next position
// if there is none.
func (v *view) since(s *storepb.Stream, ms int64) uint64 {
	n := int(s.GetLast() + 1 - s.GetFirst())
	return s.GetFirst() + uint64(sort.Search(n, func(i int) bool {
		h, _ := v.recordAt(s.GetId(), s.GetFirst()+uint64(i))
		return h.GetAcceptedUnixMs() >= ms
	}))
}

// feed adds the accepted records to a queue, advances the subscription and returns the
// number added. It does nothing if the subscription has moved.
func (d *writeTxn) feed(f *eventspb.Feed) uint64 {
	key := cursorKey(f.GetStream(), f.GetQueue())
	position, ok := d.cursor(key)
	s := d.findStream(f.GetStream())
	if !ok || position != f.GetFrom() || s == nil || f.GetTo() > s.GetLast() || f.GetTo() <= position {
		return 0
	}
	added := uint64(0)
	for _, p := range f.GetAccepted() {
		if p <= position || p > f.GetTo() {
			continue
		}
		h, _ := d.recordAt(s.GetId(), p)
		if h == nil {
			continue
		}
		q := d.queue(f.GetQueue())
		h.Attempt, h.Blob, h.Stream, h.Position = 1, "", s.GetId(), p
		d.retainRecord(s.GetId(), p)
		q.Last++
		d.addMessage(q.GetWaiting(), q.GetLast(), h, d.withHeader(h, 0))
		added++
	}
	d.put(cursors, key, number(nil, f.GetTo()))
	return added
}

// retainRecord counts a queued message's reference to a record.
func (d *writeTxn) retainRecord(stream, position uint64) {
	key, u := seqKey(stream, position), &storepb.RefCount{}
	d.read(refCounts, key, u)
	u.Count++
	d.write(refCounts, key, u)
}

// releaseRecord drops a reference. A trimmed record is deleted with its last reference.
func (d *writeTxn) releaseRecord(stream, position uint64) {
	key, u := seqKey(stream, position), &storepb.RefCount{}
	d.read(refCounts, key, u)
	if u.Count--; u.GetCount() > 0 {
		d.write(refCounts, key, u)
		return
	}
	d.remove(refCounts, key)
	if u.GetTrimmed() {
		d.dropRecord(stream, position)
	}
}

// dropRecord removes a record, or marks it if queues still need it.
func (d *writeTxn) dropRecord(stream, position uint64) (size uint64) {
	h, _ := d.recordAt(stream, position)
	if h == nil {
		return 0
	}
	key, u := seqKey(stream, position), &storepb.RefCount{}
	if d.read(refCounts, key, u) {
		u.Trimmed = true
		d.write(refCounts, key, u)
		return h.GetBytes()
	}
	d.remove(records, key)
	d.releaseBlobs(h.GetBlob())
	return h.GetBytes()
}

// trim removes old records that every subscription has passed.
func (d *writeTxn) trim(t *eventspb.Trim) {
	if d.findStream(t.GetStream()) == nil {
		return
	}
	s := d.stream(t.GetStream())
	end := min(t.GetBefore(), s.GetLast()+1, s.GetFirst()+maxBulk)
	d.each(cursors, text(nil, t.GetStream()), nil, func(_, value []byte) bool {
		end = min(end, binary.BigEndian.Uint64(value)+1)
		return true
	})
	for ; s.GetFirst() < end; s.First++ {
		s.Bytes -= d.dropRecord(s.GetId(), s.GetFirst())
	}
}

// dropStream removes a stream and its subscriptions. Queues keep their messages.
func (d *writeTxn) dropStream(name string) {
	s := d.findStream(name)
	if s == nil {
		return
	}
	d.state.Floor = max(d.state.GetFloor(), s.GetLast())
	d.discard(s.GetId(), storepb.Garbage_KIND_STREAM)
	d.descriptors[descriptorKey{streams, name}] = &descriptor{changed: true}
	d.removeCursors(func(stream, _ string) bool { return stream == name })
}
