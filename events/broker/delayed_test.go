package broker_test

import (
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/broker"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/eventstest"
	"github.com/covey-dev/covey/internal/clock"
)

// delayed appends one message for each delay, given in milliseconds.
func delayed(t *testing.T, broker eventstest.Broker, queue string, after ...int) {
	t.Helper()
	now := time.Now()
	for i, ms := range after {
		_, err := broker.Append(t.Context(), &eventspb.Append{
			Queue: queue, Message: events.Encode(&eventspb.Message{Id: string(rune('a' + i))}),
			NotBeforeUnixMs: now.Add(time.Duration(ms) * time.Millisecond).UnixMilli(),
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// awaitDelivered waits for want messages from a queue.
func awaitDelivered(t *testing.T, broker eventstest.Broker, queue string, want int) {
	t.Helper()
	for got := 0; got < want; {
		works, err := broker.Lease(t.Context(), &eventspb.LeaseRequest{Queue: queue, Max: 10, WaitMs: 20_000, LeaseMs: time.Hour.Milliseconds()})
		if err != nil {
			t.Fatal(err)
		}
		if len(works) == 0 {
			t.Fatalf("only %d of %d messages were delivered", got, want)
		}
		for _, w := range works {
			got += len(w.Tasks)
		}
	}
}

func TestMessagesDueOneMillisecondApartAreAllDelivered(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		broker := eventstest.New(t, nil)
		const queue = "queue/app/late"
		delayed(t, broker, queue, 500, 501)
		awaitDelivered(t, broker, queue, 2)
	})
}

func TestDelayedMessagesSurviveAClockThatIsSetBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var wall clock.Skewed
		policy := func(string) events.Policy { return events.Policy{} }
		broker, err := broker.OpenWithClock(filepath.Join(t.TempDir(), "events.db"), policy, zerolog.Nop(), &wall)
		if err != nil {
			t.Fatal(err)
		}
		defer broker.Close()
		const queue = "queue/app/late"
		wall.Skew(5 * time.Second)
		delayed(t, broker, queue, 5100)
		awaitDelivered(t, broker, queue, 1)
		wall.Skew(0)
		delayed(t, broker, queue, 1000)
		awaitDelivered(t, broker, queue, 1)
	})
}
