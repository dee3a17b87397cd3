package cron

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/eventstest"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/test/testenv"
)

// fixture is a real broker plus a control state with the function "f". It runs in fake
// time, starting at midnight UTC on 1 January 2000.
type fixture struct {
	t      *testing.T
	store  *statetest.Cluster
	broker eventstest.Broker
	wall   clock.Skewed
	down   bool // the broker is unavailable
	// commits counts the transactions, each of which is an entry in the log.
	commits atomic.Int64
	logged  io.Writer       // to log
	log     strings.Builder // may be read once the runner has stopped
}

func (w *fixture) Commit(ctx context.Context, txn *eventspb.Txn) (*eventspb.Outcome, error) {
	if w.down {
		return nil, events.ErrUnavailable
	}
	w.commits.Add(1)
	return w.broker.Commit(ctx, txn)
}

func (w *fixture) Get(ctx context.Context, keyspace, key string) (*eventspb.Item, error) {
	return w.broker.Get(ctx, keyspace, key)
}

func (w *fixture) Inspect(ctx context.Context, prefix string) (*eventspb.InspectResponse, error) {
	return w.broker.Inspect(ctx, prefix)
}

func withFixture(t *testing.T, test func(t *testing.T, w *fixture)) {
	t.Helper()
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		w := &fixture{t: t, store: statetest.New(t), broker: eventstest.New(t, nil)}
		w.logged = zerolog.SyncWriter(&w.log)
		w.store.Deploy("default", "f", nil)
		test(t, w)
	})
}

func (w *fixture) schedule(expression string, change func(*clusterpb.Trigger)) {
	w.t.Helper()
	t := &clusterpb.Trigger{App: "default", Name: "s", Function: "f", From: &clusterpb.Trigger_Schedule{Schedule: &clusterpb.Schedule{Expression: expression}}}
	if change != nil {
		change(t)
	}
	w.store.Trigger(t)
}

// lead starts a Runner and returns a function that stops it.
func (w *fixture) lead() (stop func()) {
	ticker := &Runner{Broker: w, View: w.store.View, Clock: &w.wall, Logger: zerolog.New(io.MultiWriter(zerolog.NewTestWriter(w.t), w.logged))}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() { ticker.Run(ctx); close(ended) }()
	return func() { cancel(); <-ended }
}

func (w *fixture) queue() string { return eventstest.Stored(w.store.View(), "trigger/default/s") }

// fired returns the scheduled times of the queued events, as hours and minutes.
func (w *fixture) fired() []string {
	w.t.Helper()
	page, err := w.broker.Browse(w.t.Context(), &eventspb.BrowseRequest{Queue: w.queue(), Max: 1000})
	if err != nil && !errors.Is(err, events.ErrNotFound) {
		w.t.Fatal(err)
	}
	var all []string
	for _, m := range page.GetMessages() {
		at, err := time.Parse(time.RFC3339, m.GetMessage().GetAttributes()[asserted.Scheduled])
		if err != nil {
			w.t.Fatal(err)
		}
		all = append(all, at.Format("15:04"))
	}
	return all
}

func (w *fixture) want(runs ...string) {
	w.t.Helper()
	if got := w.fired(); !slices.Equal(got, runs) {
		w.t.Errorf("fired %v, want %v", got, runs)
	}
}

func TestEachRunIsRecordedOnceAcrossLeaders(t *testing.T) {
	withFixture(t, func(t *testing.T, w *fixture) {
		w.schedule("*/5 * * * *", nil)
		first := w.lead()
		time.Sleep(7 * time.Minute)
		second := w.lead() // both act as leader
		time.Sleep(5 * time.Minute)
		first()
		time.Sleep(5 * time.Minute)
		second()
		w.want("00:05", "00:10", "00:15")
	})
}

func TestMissedRunsFollowTheirPolicy(t *testing.T) {
	for misfire, want := range map[string][]string{
		"once": {"00:05", "00:30", "00:35"}, "skip": {"00:05", "00:35"}, "all": {"00:05", "00:10", "00:15", "00:20", "00:25", "00:30", "00:35"},
	} {
		t.Run(misfire, func(t *testing.T) {
			withFixture(t, func(t *testing.T, w *fixture) {
				w.schedule("*/5 * * * *", func(t *clusterpb.Trigger) { t.GetSchedule().Misfire = misfire })
				w.leadFor(6 * time.Minute)
				time.Sleep(26 * time.Minute) // no leader
				w.leadFor(4 * time.Minute)
				w.want(want...)
				if strings.Contains(w.log.String(), "missed runs were dropped") == (misfire == "all") {
					t.Errorf("the log has %q", &w.log)
				}
			})
		})
	}
}

func TestAllCatchesUpWithALongOutage(t *testing.T) {
	withFixture(t, func(t *testing.T, w *fixture) {
		w.schedule("*/10 * * * * *", func(t *clusterpb.Trigger) { t.GetSchedule().Misfire = "all" })
		w.leadFor(12 * time.Second)
		time.Sleep(230 * time.Second) // no leader
		w.leadFor(5 * time.Second)
		if runs := w.fired(); len(runs) != 24 {
			t.Errorf("got the runs %v", runs)
		}
	})
}

// leadFor runs a Runner for the given duration.
func (w *fixture) leadFor(d time.Duration) {
	stop := w.lead()
	time.Sleep(d)
	stop()
}

func TestPausedOrChangedScheduleDoesNotCatchUp(t *testing.T) {
	withFixture(t, func(t *testing.T, w *fixture) {
		w.schedule("*/5 * * * *", nil)
		defer w.lead()()
		time.Sleep(6 * time.Minute)
		w.schedule("*/5 * * * *", func(t *clusterpb.Trigger) { t.Paused = true })
		time.Sleep(16 * time.Minute)
		w.schedule("*/5 * * * *", nil)
		time.Sleep(time.Minute)
		w.want("00:05")
		w.schedule("*/6 * * * *", nil) // 00:06 to 00:18 do not count as missed
		time.Sleep(2 * time.Minute)
		w.want("00:05", "00:24")
	})
}

func TestOverlappingRunIsSkipped(t *testing.T) {
	withFixture(t, func(t *testing.T, w *fixture) {
		w.schedule("* * * * *", func(t *clusterpb.Trigger) { t.GetSchedule().NoOverlap = true })
		defer w.lead()()
		time.Sleep(3*time.Minute + time.Second)
		w.want("00:01")
		if _, err := w.broker.Commit(t.Context(), &eventspb.Txn{Purges: []*eventspb.Purge{{Queue: w.queue()}}}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		w.want("00:04")
	})
}

func TestRunsWaitForTheBroker(t *testing.T) {
	withFixture(t, func(t *testing.T, w *fixture) {
		w.schedule("*/5 * * * *", func(t *clusterpb.Trigger) { t.GetSchedule().JitterMs = 60_000 })
		w.down = true
		stop := w.lead()
		time.Sleep(8 * time.Minute)
		stop()
		w.want()
		w.down = false
		w.leadFor(8 * time.Minute)
		w.want("00:05", "00:10", "00:15")
	})
}

func TestScheduleResumesAfterTheClockWasAhead(t *testing.T) {
	withFixture(t, func(t *testing.T, w *fixture) {
		w.schedule("*/5 * * * *", nil)
		w.wall.Skew(250 * time.Hour)
		w.leadFor(time.Minute)
		w.wall.Skew(0)
		w.leadFor(5 * time.Minute)
		w.want("10:00", "00:05")
	})
}

func TestClockThatWasBehindDoesNotRepeatTheLastRun(t *testing.T) {
	withFixture(t, func(t *testing.T, w *fixture) {
		w.schedule("*/5 * * * *", nil)
		defer w.lead()()
		for _, step := range []struct{ skew, wait time.Duration }{{0, 6}, {-2, 1}, {-14400, 1}, {-28800, 1}, {0, 2}} {
			w.wall.Skew(step.skew * time.Minute)
			time.Sleep(step.wait * time.Minute)
		}
		w.want("00:05", "00:10")
	})
}

func TestScheduleCreatedInTheFutureRuns(t *testing.T) {
	withFixture(t, func(t *testing.T, w *fixture) {
		w.schedule("*/5 * * * *", nil)
		w.wall.Skew(-240 * time.Hour)
		w.leadFor(6 * time.Minute)
		w.leadFor(5 * time.Minute)
		w.want("00:05", "00:10")
	})
}

func TestEverySecondCostsOneCommitAndCatchesUpOnce(t *testing.T) {
	withFixture(t, func(t *testing.T, w *fixture) {
		w.schedule("* * * * * *", nil)
		stop := w.lead()
		time.Sleep(time.Minute + time.Second/2)
		stop()
		time.Sleep(time.Hour)
		stop = w.lead()
		time.Sleep(10 * time.Second)
		stop()
		const want = 60 + 1 + 10
		if runs, commits := len(w.fired()), w.commits.Load(); runs != want || commits != want {
			t.Errorf("got %d runs in %d commits, want %d of each", runs, commits, want)
		}
	})
}
