package broker

import (
	"testing"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/test/testenv"
)

func TestTurnOfAFailedWriterEndsAndTheItemCalmsDown(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		var leader turns
		for writer, want := range []bool{true, true, false} {
			req := &eventspb.GetRequest{Names: []*eventspb.ItemName{{Key: "k"}}, Writer: uint64(writer + 1), Conflicted: writer == 0}
			if got, err := leader.await(t.Context(), req); got != want || err != nil {
				t.Errorf("writer %d has a turn: %v, %v", writer, got, err)
			}
			if writer > 0 {
				leader.end(req.GetWriter())
			}
		}
	})
}
