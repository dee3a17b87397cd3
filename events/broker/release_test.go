package broker_test

import (
	"testing"
	"testing/synctest"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/eventstest"
	"github.com/covey-dev/covey/test/testenv"
)

func TestReleaseDoesNotRevokeTheNextDelivery(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		b := eventstest.New(t, func(string) events.Policy { return events.Policy{Serve: true} })
		if _, err := b.Append(t.Context(), &eventspb.Append{Queue: "queue/a/q", Message: events.Encode(&eventspb.Message{Id: "m"})}); err != nil {
			t.Fatal(err)
		}
		var release []*eventspb.Settle
		for i := range 200 { // the delivery and the response to the release race
			leased := make(chan []*events.Work, 1)
			go func() {
				works, _ := b.Lease(t.Context(), &eventspb.LeaseRequest{WaitMs: 20_000})
				leased <- works
			}()
			synctest.Wait()
			err := b.Settle(t.Context(), release...)
			works := <-leased
			if err != nil || len(works) != 1 || works[0].Tasks[0].Revoked.Err() != nil {
				t.Fatalf("delivery %d is missing or revoked: %v", i, err)
			}
			release = []*eventspb.Settle{{Lease: works[0].Tasks[0].GetLease(), Verdict: eventspb.Verdict_VERDICT_RELEASE}}
		}
	})
}
