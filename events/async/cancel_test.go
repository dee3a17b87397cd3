package async

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/test/testenv"
)

func TestConfirmedCancellationHoldsWhateverTheHandlerDoes(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		takes   time.Duration // the node hears of a cancellation after two seconds
		failure *plugins.FunctionError
	}{
		"it succeeds at once":   {},
		"it fails at once":      {failure: &plugins.FunctionError{Type: "Boom"}},
		"it fails for good":     {failure: &plugins.FunctionError{Type: "Boom", Final: true}},
		"it ignores the notice": {takes: time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testenv.FakeTime(t, func(t *testing.T) {
				var runs, running atomic.Int32
				cancelled := make(chan struct{})
				o := open(t, func(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
					if running.Add(1) > 1 {
						t.Error("two calls with one key overlap")
					}
					defer running.Add(-1)
					if req.RequestID == "next" {
						return new(plugins.Result), nil
					}
					runs.Add(1)
					<-cancelled
					time.Sleep(tc.takes)
					return &plugins.Result{FunctionError: tc.failure}, nil
				})
				options := func(c *dispatch.Submission) { c.Group, c.OrderKey, c.Dedup = "acme", "key", "reminder" }
				o.accept("r", options)
				o.until("r", StatusRunning)
				for range 2 {
					if err := o.calls.Cancel(t.Context(), "default", "r"); err != nil {
						t.Fatal(err)
					}
				}
				if s := o.status("r"); s.Status != StatusRunning || !s.Cancelling {
					t.Errorf("while its handler runs, the call is %+v", s)
				}
				if got := o.accept("next", options); got != "next" {
					t.Errorf("the key still stands for %s", got)
				}
				close(cancelled)
				time.Sleep(2 * time.Minute)
				if s := o.status("r"); s.Status != dispatch.StatusCancelled || s.Attempts != 1 || runs.Load() != 1 {
					t.Errorf("after %d runs, the call is %+v", runs.Load(), s)
				}
				if got, want := o.counts("acme", 0), "0 waiting, 0 running, 1 succeeded, 0 failed, 1 cancelled"; got != want {
					t.Errorf("got %s, want %s", got, want)
				}
			})
		})
	}
}

// endingStore lets a call end between the reading of its status and the commit of its cancellation.
type endingStore struct {
	Store
	before func()
}

func (s endingStore) Commit(ctx context.Context, txn *eventspb.Txn) (*eventspb.Outcome, error) {
	s.before()
	return s.Store.Commit(ctx, txn)
}

func TestLateCancellationKeepsTheResult(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		o := open(t, echo)
		o.accept("r", func(c *dispatch.Submission) { c.Delay = time.Second })
		o.calls.cfg.Store = endingStore{o.calls.cfg.Store, func() { time.Sleep(time.Minute) }}
		if err := o.calls.Cancel(t.Context(), "default", "r"); !errors.Is(err, events.ErrNotFound) {
			t.Errorf("the cancellation was answered with %v", err)
		}
		if s := o.status("r"); s.Status != dispatch.StatusSucceeded || string(s.Body) != "event" {
			t.Errorf("the call is %+v", s)
		}
	})
}

// acceptMany stores so many calls, whose IDs are a prefix and a number.
func (o *fixture) acceptMany(prefix string, count int, change func(i int, c *dispatch.Submission)) {
	o.t.Helper()
	for first := 0; first < count; first += 250 {
		var calls []*dispatch.Submission
		for i := first; i < min(first+250, count); i++ {
			calls = append(calls, callsOf(fmt.Sprintf("%s%05d", prefix, i))...)
			change(i, calls[len(calls)-1])
		}
		if err := o.calls.Accept(o.t.Context(), "", calls...); err != nil {
			o.t.Fatal(err)
		}
	}
}

func TestCancellingASelectionStartsNoneOfIt(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		o := open(t, func(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
			t.Errorf("%s has run", req.RequestID)
			return new(plugins.Result), nil
		})
		o.acceptMany("r", 2100, func(i int, c *dispatch.Submission) {
			c.Group, c.OrderKey = "acme", "key"
			if i == 0 {
				c.Delay = time.Hour
			}
		})
		o.calls.cfg.Store = endingStore{o.calls.cfg.Store, func() { time.Sleep(time.Second) }}
		if n, err := o.calls.CancelAll(t.Context(), "default", Selector{Group: "acme"}); err != nil || n != 2100 {
			t.Errorf("cancelled %d, %v", n, err)
		}
	})
}

func TestCancellingAGroupCatchesASuccessorThatArrivesMeanwhile(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		o := open(t, func(ctx context.Context, _ *plugins.Call) (*plugins.Result, error) { return nil, pause(ctx, time.Hour) })
		later := func(c *dispatch.Submission) { c.Group, c.Delay = "acme", time.Hour }
		o.accept("parent", func(c *dispatch.Submission) { c.Group = "acme" })
		o.until("parent", StatusRunning)
		store := o.calls.cfg.Store
		o.calls.cfg.Store = endingStore{store, func() {
			o.calls.cfg.Store = store
			next := callsOf("successor")[0]
			later(next)
			ctx := events.WithParent(t.Context(), events.Parent{App: "default", Function: "f", Queue: queue, RequestID: "parent"})
			if err := o.calls.Accept(ctx, "", next); err != nil {
				t.Error(err)
			}
			o.accept("unrelated", later)
		}}
		if n, err := o.calls.CancelAll(t.Context(), "default", Selector{Group: "acme"}); err != nil || n != 2 {
			t.Errorf("cancelled %d, %v", n, err)
		}
		o.until("successor", dispatch.StatusCancelled)
		o.until("unrelated", StatusWaiting)
	})
}

func TestSelectorNamesAFunctionOrItsRemains(t *testing.T) {
	t.Parallel()
	o := open(t, echo)
	for id, qualifier := range map[string]string{"plain": "", "numbered": "1"} {
		o.accept(id, func(c *dispatch.Submission) { c.Qualifier, c.Delay = qualifier, time.Hour })
	}
	gone := &eventspb.Put{Keyspace: dispatch.ResultKeyspace("default"), Key: "old", Value: []byte(`{"function":"deleted","status":"succeeded"}`)}
	if _, err := o.calls.cfg.Store.Commit(t.Context(), &eventspb.Txn{Puts: []*eventspb.Put{gone}}); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		function string
		n        int
		err      error
	}{{"typo", 0, errdefs.ErrNotFound}, {"f:typo", 0, errdefs.ErrNotFound}, {"deleted", 0, nil}, {"f:1", 1, nil}, {"f:1", 0, nil}, {"f:live", 1, nil}} {
		if n, err := o.calls.CancelAll(t.Context(), "default", Selector{Function: tc.function}); n != tc.n || !errors.Is(err, tc.err) {
			t.Errorf("%+v: cancelled %d, %v", tc, n, err)
		}
	}
	if page, err := o.calls.List(t.Context(), "default", Query{Selector: Selector{Function: "f:1"}, Limit: 10}); err != nil || len(page.Calls) != 1 || page.Calls[0].ID != "numbered" {
		t.Errorf("listed %+v, %v", page, err)
	}
}

// countingStore counts the results that it reads.
type countingStore struct {
	Store
	read *int
}

func (s countingStore) Range(ctx context.Context, req *eventspb.RangeRequest) (*eventspb.RangeResponse, error) {
	res, err := s.Store.Range(ctx, req)
	*s.read += len(res.GetItems())
	return res, err
}

func TestResultsAreListedByFailureAndDeletedBySelector(t *testing.T) {
	t.Parallel()
	o := open(t, func(context.Context, *plugins.Call) (*plugins.Result, error) {
		return &plugins.Result{FunctionError: &plugins.FunctionError{Type: "Boom", Final: true}}, nil
	})
	o.acceptMany("r", 1000, func(i int, c *dispatch.Submission) { c.Group, c.Delay = fmt.Sprint("g", i%2), time.Hour })
	if n, err := o.calls.Purge(t.Context(), "default", queue, Selector{}, nil); err != nil || n != 1000 {
		t.Fatalf("purged %d, %v", n, err)
	}
	o.accept("bad", nil)
	o.accept("later", func(c *dispatch.Submission) { c.Group, c.Delay = "g0", time.Hour })
	o.until("bad", dispatch.StatusFailed)
	read := 0
	o.calls.cfg.Store = countingStore{o.calls.cfg.Store, &read}
	failed := Query{Selector: Selector{Status: dispatch.StatusFailed}, Limit: 10}
	if page, err := o.calls.List(t.Context(), "default", failed); err != nil || len(page.Calls) != 1 || read != 1 {
		t.Errorf("listed %+v after reading %d results, %v", page, read, err)
	}
	if _, err := o.calls.DeleteAll(t.Context(), "default", Selector{}); !errors.Is(err, errdefs.ErrInvalid) {
		t.Errorf("an empty selector got %v", err)
	}
	for _, step := range []struct {
		Selector
		want int
	}{{Selector{Group: "g0"}, 500}, {Selector{Function: "f"}, 501}, {Selector{Function: "f"}, 0}} {
		if n, err := o.calls.DeleteAll(t.Context(), "default", step.Selector); err != nil || n != step.want {
			t.Errorf("%+v: deleted %d, %v", step, n, err)
		}
	}
	if _, err := o.calls.Status(t.Context(), "default", "r00000"); !errors.Is(err, events.ErrNotFound) {
		t.Errorf("a deleted result is found: %v", err)
	}
	o.until("later", StatusWaiting)
	if n, err := o.calls.RedriveAll(t.Context(), "default", Selector{}); err != nil || n != 1 {
		t.Errorf("redrove %d, %v", n, err)
	}
}
