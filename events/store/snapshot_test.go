package store

import (
	"bytes"
	"testing"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

func TestLargeSnapshotIsCopiedCompletely(t *testing.T) {
	t.Parallel()
	from, to := newFixture(t), newFixture(t)
	large := events.Encode(&eventspb.Message{Id: "large", Body: make([]byte, syncEvery/4)})
	for range 9 {
		from.do(&eventspb.Txn{Appends: []*eventspb.Append{{Queue: "q", Message: large}}})
	}
	var state bytes.Buffer
	if _, err := from.WriteTo(&state); err != nil {
		t.Fatal(err)
	}
	if err := to.Replace(from.Applied(), &state); err != nil {
		t.Fatal(err)
	}
	waiting, err := to.Waiting("q", 0, 100)
	if err != nil || len(waiting) != 9 || to.Applied() != from.Applied() {
		t.Errorf("%d of 9 messages arrived, applied %d of %d: %v", len(waiting), to.Applied(), from.Applied(), err)
	}
}
