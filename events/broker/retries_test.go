package broker

import (
	"fmt"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/eventspb"
)

func TestRetriesAndFirstAttemptsShareThePlaces(t *testing.T) {
	for _, places := range []int{1, 2, 10} {
		t.Run(fmt.Sprint(places), func(t *testing.T) {
			place(t, func(p *placing) {
				p.runners = map[state.VersionNumber][]string{1: {"a"}}
				p.node("a", int32(places), func(*eventspb.Delivery) (time.Duration, bool) { return time.Second, false })
				p.send(numbered(1, 2000)...)
				ran, byNode := p.after(200 * time.Second)
				if first, all := len(ran), byNode["a"]; all < 190*places || 2*first < all || 4*first > 3*all {
					p.Errorf("%d of %d calls were first attempts", first, all)
				}
			})
		})
	}
}

func TestRetriesGetEveryPlaceWhileNothingElseWaits(t *testing.T) {
	place(t, func(p *placing) {
		p.runners = map[state.VersionNumber][]string{1: {"a"}}
		p.node("a", 10, func(d *eventspb.Delivery) (time.Duration, bool) { return time.Second, d.GetLease().GetAttempt() > 1 })
		p.send(numbered(1, 10)...)
		if _, byNode := p.after(2 * time.Second); byNode["a"] != 20 {
			p.Errorf("%d calls have begun", byNode["a"])
		}
	})
}

func TestRetriesRunWhileABatchFills(t *testing.T) {
	place(t, func(p *placing) {
		p.runners = map[state.VersionNumber][]string{1: {"a"}}
		p.policy.Batch, p.policy.Window = 20, time.Hour
		p.send(numbered(1, 20)...)
		retried := 0
		for first := true; retried < 20; first = false {
			res, _ := p.lease(p.ctx, "a", &eventspb.LeaseRequest{Max: 20, Batches: 1, WaitMs: 20_000, Hold: map[string]int32{placedQueue: 1}})
			if len(res.GetBatches()) == 0 {
				p.Fatalf("the only place stays idle after %d retries", retried)
			}
			txn := new(eventspb.Txn)
			for _, d := range res.GetBatches()[0].GetDeliveries() {
				s := &eventspb.Settle{Lease: d.GetLease(), Verdict: eventspb.Verdict_VERDICT_RETRY, DelayMs: 1000}
				if !first {
					s.Verdict = eventspb.Verdict_VERDICT_DONE
					retried++
				}
				txn.Settles = append(txn.Settles, s)
			}
			if _, err := p.commit(p.ctx, []*eventspb.Txn{txn}); err != nil {
				p.Fatal(err)
			}
			if first {
				p.send(&eventspb.Message{Id: "1:late"})
			}
		}
	})
}
