package broker_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/eventstest"
	"github.com/covey-dev/covey/test/testenv"
)

func TestNodeGetsNoMoreThanItWantsToHold(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		broker := eventstest.New(t, func(string) events.Policy { return events.Policy{Serve: true, Batch: 2} })
		synctest.Wait()
		for i := range 20 {
			if _, err := broker.Append(t.Context(), jobMessage(fmt.Sprint(i))); err != nil {
				t.Fatal(err)
			}
		}
		lease := func(hold, defaultHold int32, want int) []*events.Work {
			t.Helper()
			req := &eventspb.LeaseRequest{Max: 100, Batches: 100, WaitMs: 100, DefaultHold: defaultHold}
			req.Hold = map[string]int32{jobMessage("").GetQueue(): hold}
			works, err := broker.Lease(t.Context(), req)
			if err != nil || len(works) != want {
				t.Fatalf("with a hold of %d or %d, got %d batches and %v, want %d", hold, defaultHold, len(works), err, want)
			}
			return works
		}
		first := lease(0, 2, 2)
		lease(0, 2, 0)
		lease(3, 2, 1)
		for _, task := range first[0].Tasks {
			if err := broker.Settle(t.Context(), &eventspb.Settle{Lease: task.GetLease(), Verdict: eventspb.Verdict_VERDICT_DONE}); err != nil {
				t.Fatal(err)
			}
		}
		lease(3, 2, 1)
		lease(0, 0, 6) // an older node sets no limit
	})
}
