package store

import (
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events/eventspb"
)

// Records returns up to max records starting at from, and the position to resume from.
// Only the first record may exceed maxBytes. If from has been trimmed, it starts at the
// oldest record.
func (m *Store) Records(stream string, from uint64, max, maxBytes int) (found []*eventspb.Record, next uint64, err error) {
	next = from
	err = m.read(func(v *view) {
		s := v.stream(stream)
		if s == nil {
			return
		}
		if next < s.GetFirst() {
			next = s.GetFirst()
		}
		v.each(records, number(nil, s.GetId()), seqKey(s.GetId(), next), func(key, value []byte) bool {
			if maxBytes -= len(value); len(found) >= max || maxBytes < 0 && len(found) > 0 {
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
	return found, next, err
}

// PositionAt returns the position of the first record at or after timeMs, or the next
// position if there is none.
func (m *Store) PositionAt(stream string, timeMs int64) (position uint64, err error) {
	err = m.read(func(v *view) {
		if s := v.stream(stream); s != nil {
			position = v.since(s, timeMs)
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
func (m *Store) Subscriptions() (found []Subscription, err error) {
	err = m.read(func(v *view) {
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
