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

func TestAbandonedRequestGetsNoMessages(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		const queue, slow = "queue/app/a", "queue/app/slow"
		busy := make(chan struct{})
		broker := eventstest.New(t, func(name string) events.Policy {
			if name == slow {
				<-busy
			}
			return events.Policy{}
		})
		ask := func(ctx context.Context, queue string) int {
			works, _ := broker.Lease(ctx, &eventspb.LeaseRequest{Queue: queue, Max: 1, WaitMs: 1000})
			return len(works)
		}
		go ask(t.Context(), slow)
		synctest.Wait()
		ctx, leave := context.WithCancel(t.Context())
		go ask(ctx, queue)
		synctest.Wait()
		leave()
		synctest.Wait()
		close(busy)
		if _, err := broker.Append(t.Context(), &eventspb.Append{Queue: queue, Message: events.Encode(&eventspb.Message{Id: "a"})}); err != nil {
			t.Fatal(err)
		}
		if ask(t.Context(), queue) != 1 {
			t.Fatal("the message was leased to a caller that had left")
		}
	})
}
