package dispatch

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/test/testenv"
)

// lateStore has one item from a certain time on.
type lateStore struct {
	events.Store
	put         *eventspb.Put
	from        time.Time
	unreachable bool
}

func (s lateStore) Get(ctx context.Context, keyspace, key string) (*eventspb.Item, error) {
	if s.unreachable {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if time.Now().Before(s.from) || keyspace != s.put.GetKeyspace() || key != s.put.GetKey() {
		return nil, nil
	}
	return &eventspb.Item{Value: s.put.GetValue()}, nil
}

func TestOnlyAJobThatCannotRunAgainMayStopSlowly(t *testing.T) {
	for _, c := range []struct {
		name                string
		cause               error
		stored, after       time.Duration
		accepted            int64
		unreachable, slowly bool
	}{
		{name: "it is cancelled", cause: events.ErrCancelled, stored: time.Hour, slowly: true},
		{name: "an older node has ended its lease", cause: events.ErrLeaseLost, slowly: true},
		{name: "a lost lease", cause: events.ErrLeaseLost, stored: time.Hour},
		{name: "a reused ID", cause: events.ErrLeaseLost, accepted: 1},
		{name: "cut off", cause: events.ErrLeaseLost, unreachable: true, after: confirmTimeout},
	} {
		t.Run(c.name, func(t *testing.T) {
			testenv.FakeTime(t, func(t *testing.T) {
				began, rule := time.Now(), &Rule{App: "default", Job: true}
				put := &eventspb.Put{
					Keyspace: ResultKeyspace("default"), Key: CallID(queueQ, "a"), Value: []byte(`{"status":"cancelled","accepted":"1970-01-01T00:00:00Z"}`),
				}
				revoked, revoke := context.WithCancelCause(t.Context())
				job := &eventspb.Delivery{Message: &eventspb.Message{Id: "a", TimeUnixMs: c.accepted}, Lease: &eventspb.Lease{Exclusive: true, Job: true}}
				d := &Dispatcher{cfg: Config{Store: lateStore{put: put, from: began.Add(c.stored), unreachable: c.unreachable}}}
				b := &batch{d: d, rule: rule, queue: queueQ, tasks: []*events.Task{{Delivery: job, Revoked: revoked}}}
				ctx, done := b.batchContext(t.Context(), []int{0})
				defer done()
				revoke(c.cause)
				<-ctx.Done()
				if cause := context.Cause(ctx); errors.Is(cause, plugins.ErrCanceled) != c.slowly || time.Since(began) != c.after {
					t.Errorf("it was stopped after %v with %v", time.Since(began), cause)
				}
			})
		})
	}
}
