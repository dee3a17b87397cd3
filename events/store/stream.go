package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sort"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
	"github.com/covey-dev/covey/internal/errdefs"
)

// record adds a message at the end of a stream.
func (w *writeTxn) record(name string, l *storepb.Envelope, msg []byte, dedup string) *eventspb.Receipt {
	s := w.stream(name)
	if r := w.findDuplicate(s.GetId(), dedup); r != nil {
		return r
	}
	s.LatestUnixMs = max(s.GetLatestUnixMs(), w.wallMs)
	h := &storepb.Header{
		Id: l.GetId(), Key: l.GetKey(), AcceptedUnixMs: s.GetLatestUnixMs(), AcceptedMs: w.state.GetClockMs(), Blob: l.GetBlob(),
		Barrier: l.GetBarrier(),
	}
	h.Bytes = uint64(max(l.GetBlobBytes(), 0))
	value := w.pack(h, msg)
	w.retainBlobs(false, h.GetBlob())
	w.extend(s)
	s.Bytes += h.GetBytes()
	w.put(records, seqKey(s.GetId(), s.GetLast()), value)
	return w.remember(s.GetId(), dedup, &eventspb.Receipt{Seq: s.GetLast(), Id: l.GetId()})
}

// recordAt returns a record, or nil.
func (v *view) recordAt(stream, position uint64) (*storepb.Header, []byte) {
	value := v.get(records, seqKey(stream, position))
	if value == nil {
		return nil, nil
	}
	return v.unpack(records, value)
}

// Moment is a point in time on both clocks, in milliseconds.
type Moment struct{ UnixMs, ClockMs int64 }

// wallSlackMs allows for the differences between the wall clocks of successive leaders.
const wallSlackMs = 10_000

// Since returns the moment of a wall-clock time, given that it is now m. Either clock alone
// can make a record look newer than it is: the wall clock if it once jumped ahead, and the
// replicated one after downtime. A record must therefore be new enough on both.
func (m Moment) Since(unixMs int64) Moment {
	return Moment{UnixMs: unixMs, ClockMs: m.ClockMs - (m.UnixMs - unixMs) - wallSlackMs}
}

// since returns the position of the first record at or after a moment, or the next position
// if there is none.
func (v *view) since(s *storepb.Stream, m Moment) uint64 {
	n := int(s.GetLast() + 1 - s.GetFirst())
	return s.GetFirst() + uint64(sort.Search(n, func(i int) bool {
		h, _ := v.recordAt(s.GetId(), v.firstFrom(s, s.GetFirst()+uint64(i)))
		return h.GetAcceptedUnixMs() >= m.UnixMs && h.GetAcceptedMs() >= m.ClockMs
	}))
}

// feed adds the accepted records to a queue, advances the subscription and returns the
// number added. It does nothing if the subscription has moved.
func (w *writeTxn) feed(f *eventspb.Feed) uint64 {
	key := cursorKey(f.GetStream(), f.GetQueue())
	position, ok := w.cursor(key)
	s := w.findStream(f.GetStream())
	stale := !ok || position != f.GetFrom()
	outOfRange := s == nil || f.GetTo() > s.GetLast() || f.GetTo() <= position
	if stale || outOfRange {
		return 0
	}
	added := uint64(0)
	for _, p := range f.GetAccepted() {
		if p <= position || p > f.GetTo() {
			continue
		}
		h, _ := w.recordAt(s.GetId(), p)
		if h == nil {
			continue
		}
		q := w.queue(f.GetQueue())
		h.Attempt = 1
		h.Blob = ""
		h.Stream = s.GetId()
		h.Position = p
		h.AcceptedUnixMs = min(h.GetAcceptedUnixMs(), w.wallMs)
		w.retainRecord(s.GetId(), p)
		w.addLive(f.GetQueue(), q, h, w.withHeader(h, 0))
		added++
	}
	w.put(cursors, key, number(nil, f.GetTo()))
	return added
}

// retainRecord counts a queued message's reference to a record.
func (w *writeTxn) retainRecord(stream, position uint64) {
	key := seqKey(stream, position)
	u := &storepb.RefCount{}
	w.read(refCounts, key, u)
	u.Count++
	w.write(refCounts, key, u)
}

// releaseRecord drops a reference. A trimmed record is deleted with its last reference.
func (w *writeTxn) releaseRecord(stream, position uint64) {
	key := seqKey(stream, position)
	u := &storepb.RefCount{}
	w.read(refCounts, key, u)
	u.Count--
	if u.GetCount() > 0 {
		w.write(refCounts, key, u)
		return
	}
	w.remove(refCounts, key)
	if u.GetTrimmed() {
		w.dropRecord(stream, position)
	}
}

// dropRecord removes a record, or marks it if queues still need it.
func (w *writeTxn) dropRecord(stream, position uint64) (size uint64) {
	h, _ := w.recordAt(stream, position)
	if h == nil {
		return 0
	}
	key := seqKey(stream, position)
	u := &storepb.RefCount{}
	if w.read(refCounts, key, u) {
		u.Trimmed = true
		w.write(refCounts, key, u)
		return h.GetBytes()
	}
	w.remove(records, key)
	w.releaseBlobs(false, h.GetBlob())
	return h.GetBytes()
}

// trim removes old records that every subscription has passed.
func (w *writeTxn) trim(t *eventspb.Trim) {
	if w.findStream(t.GetStream()) == nil {
		return
	}
	s := w.stream(t.GetStream())
	end := min(t.GetBefore(), s.GetLast()+1, s.GetFirst()+uint64(w.bounds.bulk))
	w.each(cursors, text(nil, t.GetStream()), nil, func(_, value []byte) bool {
		end = min(end, binary.BigEndian.Uint64(value)+1)
		return true
	})
	for s.GetFirst() < end {
		s.Bytes -= w.dropRecord(s.GetId(), s.GetFirst())
		next := w.firstFrom(s, s.GetFirst()+1)
		s.Skipped -= next - s.GetFirst() - 1
		s.First = next
	}
}

// dropStream removes a stream and its subscriptions. Queues keep their messages.
func (w *writeTxn) dropStream(name string) {
	s := w.findStream(name)
	if s == nil {
		return
	}
	w.state.Floor = max(w.state.GetFloor(), s.GetLast())
	w.discard(s.GetId(), storepb.Garbage_KIND_STREAM)
	w.descriptors[descriptorKey{streams, name}] = &descriptor{changed: true}
	w.removeCursors(func(stream, _ string) bool { return stream == name })
}

// cursorKey returns a subscription's key. A stream's subscriptions sort together.
func cursorKey(stream, queue string) []byte { return append(text(nil, stream), queue...) }

// cursor returns the last position that a subscription has examined.
func (v *view) cursor(key []byte) (uint64, bool) {
	value := v.get(cursors, key)
	if value == nil {
		return 0, false
	}
	return v.position(value), true
}

func (v *view) position(value []byte) uint64 {
	if len(value) != 8 {
		v.corrupt(cursors, errors.New("invalid position"))
	}
	position, _ := cutNumber(value)
	return position
}

// subscribe creates a subscription or moves its cursor.
func (w *writeTxn) subscribe(s *eventspb.Subscribe) {
	key := cursorKey(s.GetStream(), s.GetQueue())
	if w.has(cursors, key) && !s.GetReplay() {
		return
	}
	stream := w.stream(s.GetStream())
	next := stream.GetLast() + 1
	switch from := s.GetFrom().(type) {
	case *eventspb.Subscribe_Position:
		next = min(max(from.Position, stream.GetFirst()), next)
	case *eventspb.Subscribe_TimeUnixMs:
		next = w.since(stream, Moment{w.wallMs, w.state.GetClockMs()}.Since(from.TimeUnixMs))
	}
	w.put(cursors, key, number(nil, next-1))
}

// unsubscribe removes a subscription.
func (w *writeTxn) unsubscribe(u *eventspb.Unsubscribe) {
	w.remove(cursors, cursorKey(u.GetStream(), u.GetQueue()))
}

// removeCursors removes all matching subscriptions.
func (w *writeTxn) removeCursors(match func(stream, queue string) bool) {
	var gone [][]byte
	w.each(cursors, nil, nil, func(key, _ []byte) bool {
		if stream, queue := cutText(key); match(stream, string(queue)) {
			gone = append(gone, key)
		}
		return true
	})
	for _, key := range gone {
		w.remove(cursors, key)
	}
}

// Records returns up to max records starting at from, and the position to resume from.
// Only the first record may exceed maxBytes. If from has been trimmed, it starts at the
// oldest record. If the stream has never reached from, the error wraps events.ErrInvalid.
func (st *Store) Records(stream string, from uint64, max, maxBytes int) (found []*eventspb.Record, next uint64, err error) {
	next = from
	beyondEnd := false
	err = st.read(func(v *view) {
		s := v.stream(stream)
		if s == nil {
			return
		}
		beyondEnd = from > s.GetLast()+1 && from > v.state().GetSkippedTo()
		if next < s.GetFirst() {
			next = s.GetFirst()
		}
		v.each(records, number(nil, s.GetId()), seqKey(s.GetId(), next), func(key, value []byte) bool {
			maxBytes -= len(value)
			tooLarge := maxBytes < 0 && len(found) > 0
			if len(found) >= max || tooLarge {
				return false
			}
			_, data := v.unpack(records, value)
			r := &eventspb.Record{Message: &eventspb.Message{}}
			if err := proto.Unmarshal(data, r.Message); err != nil {
				v.corrupt(records, err)
			}
			r.Position, _ = cutNumber(key[8:])
			found = append(found, r)
			next = r.GetPosition() + 1
			return true
		})
	})
	if beyondEnd {
		return nil, from, errdefs.New(events.ErrInvalid, fmt.Sprintf("position %d is beyond the end of the stream; read from its start, or from a time", from))
	}
	return found, next, err
}

// PositionAt returns the position of the first record at or after a moment on both clocks,
// or the next position if there is none.
func (st *Store) PositionAt(stream string, m Moment) (position uint64, err error) {
	err = st.read(func(v *view) {
		if s := v.stream(stream); s != nil {
			position = v.since(s, m)
		}
	})
	return position, err
}

// Subscription describes the progress of copying a stream to a queue.
type Subscription struct {
	Stream, Queue string
	// Position is the last position examined, and Last is the stream's newest.
	Position, Last uint64
}

// Subscriptions returns all subscriptions, grouped by stream.
func (st *Store) Subscriptions() (found []Subscription, err error) {
	err = st.read(func(v *view) {
		last := make(map[string]uint64)
		v.each(cursors, nil, nil, func(key, value []byte) bool {
			name, queue := cutText(key)
			if _, ok := last[name]; !ok {
				last[name] = v.stream(name).GetLast()
			}
			found = append(found, Subscription{
				Stream: name, Queue: string(queue), Position: v.position(value), Last: last[name],
			})
			return true
		})
	})
	return found, err
}
