package broker

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/test/testenv"
)

func TestNewLeaderShowsARunningJobAsRunning(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		const queue = "async/app/job"
		m, err := store.Open(filepath.Join(t.TempDir(), "events"))
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()
		disk := &diskProposer{store: m}
		l := newLeader(leaderConfig{
			policy: func(string) events.Policy { return events.Policy{Serve: true, Exclusive: true} },
			wall:   clock.System{}, clock: replicatedClock{at: time.Now()}, log: zerolog.Nop(), counters: newCounters(), term: 2,
			recover: func(_ context.Context, adopt adoptFunc, _ func()) bool {
				time.Sleep(time.Second)
				job := &eventspb.Lease{Queue: queue, Seq: 1, Attempt: 1, Exclusive: true, Job: true}
				adopt("worker", &eventspb.HoldingResponse{Held: []*eventspb.Held{{Lease: job}}})
				return true
			},
		}, m, disk)
		disk.onApplied = l.onApplied
		ctx, stop := context.WithCancel(t.Context())
		var running, asking sync.WaitGroup
		defer running.Wait()
		defer stop()
		running.Go(func() { l.run(ctx) })
		job := &eventspb.Append{Queue: queue, Message: events.Encode(&eventspb.Message{Id: "long"})}
		if _, err := l.commit(ctx, []*eventspb.Txn{{Appends: []*eventspb.Append{job}}}); err != nil {
			t.Fatal(err)
		}

		asking.Go(func() {
			if got, err := l.inspect(ctx, queue); len(got.GetQueues()) != 1 || got.GetQueues()[0].GetLeased() != 1 {
				t.Errorf("inspect: %v, %v", got, err)
			}
		})
		asking.Go(func() {
			if got, err := l.browse(ctx, &eventspb.BrowseRequest{Queue: queue, Max: 1}); len(got.GetMessages()) != 1 || got.GetMessages()[0].GetNode() != "worker" {
				t.Errorf("browse: %v, %v", got, err)
			}
		})
		asking.Wait()
	})
}

func TestLeaderFinishesAFirstCountByItself(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		const queue, backlog = "async/app/f", 25_000 // three steps, so two requests alone would not be enough
		m, err := store.Open(filepath.Join(t.TempDir(), "events"))
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()
		disk := &diskProposer{store: m}
		l := newLeader(leaderConfig{
			policy: func(string) events.Policy { return events.Policy{} },
			wall:   clock.System{}, clock: replicatedClock{at: time.Now()}, log: zerolog.Nop(), counters: newCounters(), term: 1,
			recover: func(context.Context, adoptFunc, func()) bool { return true },
		}, m, disk)
		disk.onApplied = l.onApplied
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		running.Go(func() { l.run(ctx) })
		for batch := range backlog / 500 {
			txn := &eventspb.Txn{}
			for i := range 500 {
				txn.Appends = append(txn.Appends, &eventspb.Append{Queue: queue, Message: events.Encode(&eventspb.Message{Id: fmt.Sprint(batch, "-", i)})})
			}
			if _, err := l.commit(ctx, []*eventspb.Txn{txn}); err != nil {
				t.Fatal(err)
			}
		}

		req := &eventspb.SurveyRequest{Queues: []string{queue}}
		if got, err := l.survey(ctx, req); !got.GetCounting() {
			t.Fatalf("the first survey returned %v, %v", got, err)
		}
		synctest.Wait()
		if got, err := l.survey(ctx, req); err != nil || got.GetCounting() || got.GetCounts()[eventspb.Stage_STAGE_READY] != backlog {
			t.Errorf("the second survey returned %v, %v", got, err)
		}
	})
}

func TestLeaderTrimsOnlyByAConfirmedRetention(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		const stream = "stream/app/s"
		m, err := store.Open(filepath.Join(t.TempDir(), "events"))
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()
		var stuck, current atomic.Bool
		stuck.Store(true)
		disk := &diskProposer{store: m}
		l := newLeader(leaderConfig{
			policy: func(string) events.Policy {
				if current.Load() {
					return events.Policy{Retention: 3 * time.Minute}
				}
				return events.Policy{Retention: time.Second}
			},
			refreshPolicies: func(context.Context) error {
				if stuck.Load() {
					return context.DeadlineExceeded
				}
				current.Store(true)
				return nil
			},
			wall: clock.System{}, clock: replicatedClock{at: time.Now()}, log: zerolog.Nop(), counters: newCounters(), term: 1,
			recover: func(context.Context, adoptFunc, func()) bool { return true },
		}, m, disk)
		disk.onApplied = l.onApplied
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		running.Go(func() { l.run(ctx) })
		record := &eventspb.Append{Stream: stream, Message: events.Encode(&eventspb.Message{Id: "r"})}
		if _, err := l.commit(ctx, []*eventspb.Txn{{Appends: []*eventspb.Append{record}}}); err != nil {
			t.Fatal(err)
		}
		expect := func(when string, wait time.Duration, want int) {
			time.Sleep(wait)
			if got, _, err := m.Records(stream, 1, 10, 1<<20); len(got) != want || err != nil {
				t.Fatalf("%s, the stream has %d records, want %d: %v", when, len(got), want, err)
			}
		}
		expect("while the node is stuck", time.Minute, 1)
		stuck.Store(false)
		expect("once it has caught up", time.Minute, 1)
		expect("after the longer retention", 2*time.Minute, 0)
	})
}
