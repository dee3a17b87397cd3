package store

import (
	"errors"
	"slices"
	"testing"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

func TestStreamWithGapsIsReadMeasuredAndTrimmed(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	const stream = "stream/shop/s"
	add := &eventspb.Append{Stream: stream, Message: events.Encode(&eventspb.Message{Id: "x"})}
	for i, skipTo := range []uint64{0, 1 << 40, 1 << 50} {
		l.ms = int64(i+1) << 42
		l.do(&eventspb.Txn{SkipTo: skipTo, Appends: []*eventspb.Append{add, add}})
	}
	read := func(from uint64) (positions []uint64) {
		found, _, err := l.Records(stream, from, 100, 1<<20)
		check(t, err)
		for _, r := range found {
			positions = append(positions, r.GetPosition())
		}
		return positions
	}
	all := []uint64{1, 2, 1<<40 + 1, 1<<40 + 2, 1<<50 + 1, 1<<50 + 2}
	if got := read(22); !slices.Equal(got, all[2:]) {
		t.Errorf("a reader of the lost history gets %v", got)
	}
	if _, _, err := l.Records(stream, 1<<50+4, 1, 1); !errors.Is(err, events.ErrInvalid) {
		t.Errorf("a read beyond the end returned %v", err)
	}
	for i := range 3 {
		at, err := l.PositionAt(stream, Moment{ClockMs: int64(i+1) << 42})
		if got := read(at); err != nil || !slices.Equal(got, all[2*i:]) {
			t.Errorf("since moment %d, the records are %v: %v", i, got, err)
		}
	}
	for i, position := range all {
		l.do(&eventspb.Txn{Trims: []*eventspb.Trim{{Stream: stream, Before: position + 1}}})
		sizes, err := l.Sizes("shop")
		left := all[i+1:]
		if got := read(1); err != nil || !slices.Equal(got, left) || sizes[stream]/events.EntryOverhead != uint64(len(left)) {
			t.Errorf("after %d was trimmed, %v are left in %d bytes: %v", position, got, sizes[stream], err)
		}
	}
}
