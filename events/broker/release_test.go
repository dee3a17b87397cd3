package broker_test

import (
	"context"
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

func TestAbandonedPurgeDoesNotBlockQueue(t *testing.T) {
	t.Parallel()
	s := eventstest.New(t, func(string) events.Policy { return events.Policy{Serve: true} })
	const q = "async/shop/f"
	if _, err := s.Append(t.Context(), &eventspb.Append{Queue: q, Message: events.Encode(&eventspb.Message{Id: "a"})}); err != nil {
		t.Fatal(err)
	}
	over, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.CommitWhileBusy(over, &eventspb.Txn{Purges: []*eventspb.Purge{{Queue: q, Seqs: []uint64{99}}}}); err == nil {
		t.Error("an abandoned purge succeeded")
	}
	if works, err := s.Lease(t.Context(), &eventspb.LeaseRequest{Max: 1, WaitMs: 10_000}); err != nil || len(works) != 1 {
		t.Errorf("leased %v, %v", works, err)
	}
}
