package broker_test

import (
	"errors"
	"testing"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/broker"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/eventstest"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/test/testenv"
)

// delayed appends one message for each delay, given in milliseconds.
func delayed(t *testing.T, broker eventstest.Broker, queue string, after ...int) {
	t.Helper()
	for i, ms := range after {
		_, err := broker.Append(t.Context(), &eventspb.Append{
			Queue: queue, Message: events.Encode(&eventspb.Message{Id: string(rune('a' + i))}),
			DelayMs: int64(ms),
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
	testenv.FakeTime(t, func(t *testing.T) {
		broker := eventstest.New(t, nil)
		const queue = "queue/app/late"
		delayed(t, broker, queue, 500, 501)
		awaitDelivered(t, broker, queue, 2)
	})
}

// An item, a delay and a record each last five minutes of running time, whatever the wall clock
// does. A day of downtime in the middle does not count.
func TestDeadlinesFollowRunningTime(t *testing.T) {
	t.Parallel()
	for _, jump := range []time.Duration{240 * time.Hour, -240 * time.Hour} {
		testenv.FakeTime(t, func(t *testing.T) {
			const queue, stream, table = "queue/app/q", "stream/app/s", "table/app/t"
			var wall clock.Skewed
			var b *broker.Broker
			var stop func() error
			path := t.TempDir()
			open := func() (err error) {
				b, stop, err = eventstest.Start(path, func(string) events.Policy { return events.Policy{Retention: 5 * time.Minute} }, &wall)
				return err
			}
			check := func(want bool) {
				t.Helper()
				item, getErr := b.Get(t.Context(), table, "lock")
				all, err := b.Inspect(t.Context(), "")
				if err := errors.Join(getErr, err); err != nil {
					t.Fatal(err)
				}
				if (item != nil) != want || (all.GetQueues()[0].GetDelayed() > 0) != want || (all.GetStreams()[0].GetFirst() > 0) != want {
					t.Errorf("jump of %v: item %v and %v; want all pending: %v", jump, item, all, want)
				}
			}
			if err := open(); err != nil {
				t.Fatal(err)
			}
			defer func() { stop() }()
			m, ms := events.Encode(&eventspb.Message{Id: "a"}), (5 * time.Minute).Milliseconds()
			if _, err := b.Commit(t.Context(), &eventspb.Txn{
				Puts:    []*eventspb.Put{{Keyspace: table, Key: "lock", TtlMs: ms}},
				Appends: []*eventspb.Append{{Queue: queue, Message: m, DelayMs: ms}, {Stream: stream, Message: m}},
			}); err != nil {
				t.Fatal(err)
			}
			wall.Skew(jump)
			time.Sleep(2 * time.Minute)
			check(true)
			stop()
			time.Sleep(24 * time.Hour)
			if err := open(); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
			wall.Skew(0)
			time.Sleep(117 * time.Second) // the election took up to two
			check(true)
			time.Sleep(30 * time.Second)
			check(false)
			awaitDelivered(t, b, queue, 1)
		})
	}
}

func TestReadingSinceATimeSurvivesClockJumps(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		var wall clock.Skewed
		b, stop, err := eventstest.Start(t.TempDir(), func(string) events.Policy { return events.Policy{Retention: time.Hour} }, &wall)
		if err != nil {
			t.Fatal(err)
		}
		defer stop()
		const stream = "stream/app/s"
		start := time.Now()
		for _, hours := range []time.Duration{0, 0, -240, -240, 240, 0, 0} { // one record a minute
			wall.Skew(hours * time.Hour)
			if _, err := b.Append(t.Context(), &eventspb.Append{Stream: stream, Message: events.Encode(&eventspb.Message{Id: "a"})}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
		}
		for minute, want := range map[time.Duration]int{1: 6, 6: 1} {
			got, err := b.Read(t.Context(), &eventspb.ReadRequest{Stream: stream, Max: 10, SinceUnixMs: start.Add(minute * time.Minute).UnixMilli()})
			if len(got.GetRecords()) != want {
				t.Errorf("%d records since minute %d, want %d; %v", len(got.GetRecords()), minute, want, err)
			}
		}
	})
}
