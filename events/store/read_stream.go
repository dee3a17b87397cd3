package store

import (
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events/eventspb"
)

// Records returns records of a stream from a position on, at most max and, beyond the
// first one, maxBytes; next is where to go on. Positions before the oldest record mean it.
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
		v.each(records, number(nil, s.GetId()), slot(s.GetId(), next), func(key, value []byte) bool {
			if maxBytes -= len(value); len(found) >= max || maxBytes < 0 && len(found) > 0 {
				return false
			}
			_, data := v.unpack(records, value)
			r := &eventspb.Record{Message: &eventspb.Message{}}
			if err := proto.Unmarshal(data, r.Message); err != nil {
				v.damaged(records, err)
			}
			r.Position, _ = cutNumber(key[8:])
			found = append(found, r)
			next = r.GetPosition() + 1
			return true
		})
	})
	return found, next, err
}

// PositionAt returns the position of the first record that is not older than a time, or
// the one that the next record will have.
func (m *Store) PositionAt(stream string, timeMs int64) (position uint64, err error) {
	err = m.read(func(v *view) {
		if s := v.stream(stream); s != nil {
			position = v.since(s, timeMs)
		}
	})
	return position, err
}

// Subscription is how far the records of a stream were copied to a queue.
type Subscription struct {
	Stream, Queue string
	// Position is the last one that was looked at, and Last the stream's newest.
	Position, Last uint64
}

// Subscriptions returns all of them, those of a stream together.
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
