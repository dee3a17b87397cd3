package broker

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/test/testenv"
)

func TestFanoutOfAFullAppFeedsOnlyShortQueues(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		const stream, queues, records = "stream/app/s", 100, 100
		m, err := store.Open(filepath.Join(t.TempDir(), "events"))
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()
		var room atomic.Bool
		disk := &diskProposer{store: m}
		l := newLeader(leaderConfig{
			policy:  func(string) events.Policy { return events.Policy{} },
			account: func(app string) (string, bool) { return app, !room.Load() },
			wall:    clock.System{}, clock: replicatedClock{at: time.Now()}, log: zerolog.Nop(), counters: newCounters(), term: 1,
			recover: func(context.Context, adoptFunc, func()) bool { return true },
		}, m, disk)
		disk.onApplied = l.onApplied
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		running.Go(func() { l.run(ctx) })
		subscribe, publish := &eventspb.Txn{}, &eventspb.Txn{}
		for i := range queues {
			subscribe.Subscribes = append(subscribe.Subscribes, &eventspb.Subscribe{Stream: stream, Queue: fmt.Sprint("trigger/app/", i)})
		}
		for i := range records {
			publish.Appends = append(publish.Appends, &eventspb.Append{Stream: stream, Message: events.Encode(&eventspb.Message{Id: fmt.Sprint(i)})})
		}
		if _, err := l.commit(ctx, []*eventspb.Txn{subscribe, publish}); err != nil {
			t.Fatal(err)
		}
		for _, want := range []uint64{maxAccountFeed / queues, records} {
			backoff.Sleep(ctx, time.Second)
			if got, err := m.Length("trigger/app/0"); got != want || err != nil {
				t.Fatalf("with room %t, a queue has %d messages, want %d: %v", room.Load(), got, want, err)
			}
			room.Store(true)
		}
	})
}
