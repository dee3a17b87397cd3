package store

import (
	"errors"

	"github.com/covey-dev/covey/events/eventspb"
)

// cursorKey returns a subscription's key. A stream's subscriptions sort together.
func cursorKey(stream, queue string) []byte { return append(text(nil, stream), queue...) }

// cursor returns the last position that a subscription has examined.
func (v *view) cursor(key []byte) (uint64, bool) {
	value := v.buckets[cursors].Get(key)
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
func (d *writeTxn) subscribe(s *eventspb.Subscribe) {
	key := cursorKey(s.GetStream(), s.GetQueue())
	if d.has(cursors, key) && !s.GetReplay() {
		return
	}
	stream := d.stream(s.GetStream())
	next := stream.GetLast() + 1
	switch from := s.GetFrom().(type) {
	case *eventspb.Subscribe_Position:
		next = min(max(from.Position, stream.GetFirst()), next)
	case *eventspb.Subscribe_TimeUnixMs:
		next = d.since(stream, from.TimeUnixMs)
	}
	d.put(cursors, key, number(nil, next-1))
}

// unsubscribe removes a subscription.
func (d *writeTxn) unsubscribe(u *eventspb.Unsubscribe) {
	d.remove(cursors, cursorKey(u.GetStream(), u.GetQueue()))
}

// removeCursors removes all matching subscriptions.
func (d *writeTxn) removeCursors(match func(stream, queue string) bool) {
	var gone [][]byte
	d.each(cursors, nil, nil, func(key, _ []byte) bool {
		if stream, queue := cutText(key); match(stream, string(queue)) {
			gone = append(gone, key)
		}
		return true
	})
	for _, key := range gone {
		d.remove(cursors, key)
	}
}
