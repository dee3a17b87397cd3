package async

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/test/testenv"
)

const queue = "async/default/f"

func (o *fixture) status(id string) *Status {
	o.t.Helper()
	s, err := o.calls.Status(o.t.Context(), "default", id)
	if err != nil {
		o.t.Fatal(err)
	}
	return s
}

// wait returns the status with which a wait ends, and whether that has taken all of its time.
func (o *fixture) wait(id string, failures uint32) (s *Status, timedOut bool) {
	began := time.Now()
	s, err := o.calls.Wait(o.t.Context(), "default", o.status(id), time.Hour, failures)
	if err != nil {
		o.t.Error(err)
	}
	return s, time.Since(began) >= events.MaxWait
}

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func TestCallsWithAnOrderingKeyRunInOrder(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		var mu sync.Mutex
		var ended []string
		o := open(t, func(ctx context.Context, req *plugins.Call) (*plugins.Result, error) {
			err := pause(ctx, time.Duration('4'-req.RequestID[1])*time.Second) // later versions are quicker
			mu.Lock()
			defer mu.Unlock()
			ended = append(ended, req.RequestID)
			return new(plugins.Result), err
		})
		for _, id := range []string{"r1", "r2", "r3"} {
			o.accept(id, func(c *dispatch.Submission) { c.Key = "doc" })
		}
		o.wait("r1", AnyFailures)
		for _, id := range []string{"o1", "o2", "o3"} {
			o.accept(id, func(c *dispatch.Submission) { c.OrderKey, c.Group, c.Priority = "doc", "acme", "low" })
		}
		waiting := o.status("o3")
		done, _ := o.wait("o3", AnyFailures)
		if want := []string{"r3", "r2", "r1", "o1", "o2", "o3"}; !slices.Equal(ended, want) {
			t.Errorf("the calls ended as %v, want %v", ended, want)
		}
		for _, s := range []*Status{waiting, done} {
			if s.OrderKey != "doc" || s.Group != "acme" || s.Priority != "low" {
				t.Errorf("the status is %+v", s)
			}
		}
	})
}

func TestWaitIsAnsweredWhenTheCallEnds(t *testing.T) {
	t.Parallel()
	later := func(c *dispatch.Submission) { c.Delay, c.Dedup, c.Replace = time.Hour, "doc", true }
	for name, tc := range map[string]struct {
		change   func(*dispatch.Submission)
		act      func(*fixture)
		failures uint32
		want     string
	}{
		"it succeeds":          {nil, nil, AnyFailures, dispatch.StatusSucceeded},
		"it fails":             {func(c *dispatch.Submission) { c.Body = nil }, nil, AnyFailures, dispatch.StatusFailed},
		"an attempt fails":     {func(c *dispatch.Submission) { c.Body = nil }, nil, 0, "live"},
		"it is cancelled":      {later, func(o *fixture) { _ = o.calls.Cancel(o.t.Context(), "default", "r") }, AnyFailures, dispatch.StatusCancelled},
		"it is replaced":       {later, func(o *fixture) { o.accept("next", later) }, AnyFailures, dispatch.StatusCancelled},
		"nothing happens then": {later, nil, AnyFailures, StatusWaiting},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testenv.FakeTime(t, func(t *testing.T) {
				o := open(t, func(ctx context.Context, req *plugins.Call) (*plugins.Result, error) {
					if err := pause(ctx, 3*time.Second); err != nil || len(req.Body) == 0 {
						return nil, plugins.ErrTimeout
					}
					return new(plugins.Result), nil
				})
				o.accept("r", tc.change)
				var s *Status
				var timedOut bool
				var waiter sync.WaitGroup
				waiter.Go(func() { s, timedOut = o.wait("r", tc.failures) })
				if synctest.Wait(); tc.act != nil {
					tc.act(o)
				}
				waiter.Wait()
				retrying := tc.want == "live" && s.Live() && s.Reason != ""
				if s.Status != tc.want && !retrying || timedOut != (tc.want == StatusWaiting) {
					t.Errorf("the wait ended with %+v, timed out: %v", s, timedOut)
				}
			})
		})
	}
}

func TestReplacedCallNamesItsSuccessor(t *testing.T) {
	t.Parallel()
	o := open(t, echo)
	edit := func(c *dispatch.Submission) { c.Delay, c.Dedup, c.Replace, c.Group = time.Hour, "doc", true, "acme" }
	for _, id := range []string{"first", "second", "first"} { // the last repeats a request
		if got := o.accept(id, edit); got != id {
			t.Errorf("%s was accepted as %s", id, got)
		}
	}
	if s := o.status("first"); s.Status != dispatch.StatusCancelled || s.ReplacedBy != "second" || s.Group != "acme" || s.Function != "f" || s.Accepted.IsZero() || s.Attempts != 0 {
		t.Errorf("the first call is %+v", s)
	}
	if s := o.status("second"); s.Status != StatusWaiting {
		t.Errorf("the second call is %+v", s)
	}
}

func TestRedrivenCallHasItsPresentStatus(t *testing.T) {
	t.Parallel()
	var fixed atomic.Bool
	o := open(t, func(ctx context.Context, _ *plugins.Call) (*plugins.Result, error) {
		if !fixed.Load() {
			return &plugins.Result{FunctionError: &plugins.FunctionError{Type: "Broken", Final: true}}, nil
		}
		<-ctx.Done()
		return nil, ctx.Err()
	})
	o.accept("r", func(c *dispatch.Submission) { c.Group = "acme" })
	o.until("r", dispatch.StatusFailed)
	fixed.Store(true)
	if _, err := o.calls.cfg.Store.Commit(t.Context(), &eventspb.Txn{Redrives: []*eventspb.Redrive{{Queue: queue}}}); err != nil {
		t.Fatal(err)
	}
	if s := o.until("r", StatusRunning); s.Error != nil {
		t.Errorf("it has the old error: %+v", s)
	}
	for _, unfinished := range []bool{false, true} {
		if found, err := o.calls.Lookup(t.Context(), "default", []string{"r"}, unfinished); err != nil || (found[0] != nil) != unfinished || unfinished && !found[0].Live() {
			t.Errorf("with unfinished %v, a lookup gives %+v, %v", unfinished, found[0], err)
		}
	}
	if err := o.calls.Cancel(t.Context(), "default", "r"); err != nil {
		t.Fatal(err)
	}
	o.until("r", dispatch.StatusCancelled)
	if n, err := o.calls.cfg.Inspector.CountGroup(t.Context(), "default", "acme", 0); err != nil || n.GetCancelled() != 1 || n.GetSucceeded()+n.GetFailed() != 0 {
		t.Errorf("its group has %v, %v", n, err)
	}
}

func TestOnlyAnAliasTakesADelayOfAYear(t *testing.T) {
	t.Parallel()
	o := open(t, echo)
	for qualifier, limit := range map[string]time.Duration{"": events.MaxDelay, "live": events.MaxDelay, "1": events.MaxVersionDelay} {
		id := o.accept("r"+qualifier, func(c *dispatch.Submission) { c.Qualifier, c.Delay = qualifier, limit })
		if s := o.status(id); time.Until(s.Next) < limit-time.Hour {
			t.Errorf("with the qualifier %q, the status is %+v", qualifier, s)
		}
	}
	call := &dispatch.Submission{Call: plugins.NewCall("", "default", "f", "", nil), Delay: events.MaxVersionDelay + time.Second}
	call.Qualifier = "1"
	if err := o.calls.Accept(t.Context(), "", call); err != nil || !errors.Is(call.Refused, errdefs.ErrInvalid) || !strings.Contains(call.Refused.Error(), "alias") {
		t.Errorf("got %v and %v", err, call.Refused)
	}
}

func TestProgressIsPartOfTheStatus(t *testing.T) {
	t.Parallel()
	o := open(t, echo)
	o.accept("r", func(c *dispatch.Submission) { c.Delay = time.Hour })
	for _, tc := range []struct {
		queue, value string
		want         error
	}{
		{queue, `{"page":3}`, nil},
		{"", `"of a synchronous call with the same ID"`, nil},
		{queue, `{"page":`, errdefs.ErrInvalid},
		{queue, strings.Repeat("1", frame.MaxProgress+1), errdefs.ErrTooLarge},
	} {
		if err := o.calls.SetProgress(t.Context(), "default", tc.queue, "r", []byte(tc.value)); !errors.Is(err, tc.want) {
			t.Errorf("%.20s: got %v, want %v", tc.value, err, tc.want)
		}
	}
	live := o.status("r")
	if err := o.calls.Cancel(t.Context(), "default", "r"); err != nil {
		t.Fatal(err)
	}
	if ended := o.status("r"); string(live.Progress) != `{"page":3}` || string(ended.Progress) != `{"page":3}` {
		t.Errorf("the progress is %s, and then %s", live.Progress, ended.Progress)
	}
}

func TestOneSuccessorKeepsItsDepth(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		var o *fixture
		var depths sync.Map
		var failed atomic.Bool
		o = open(t, func(ctx context.Context, req *plugins.Call) (*plugins.Result, error) {
			depths.Store(req.RequestID, req.Depth)
			ctx = events.WithParent(ctx, events.Parent{App: "default", Function: "f", Queue: req.Event.Queue, RequestID: req.RequestID, Depth: req.Depth})
			submit := func(id string, delay time.Duration) {
				next := &dispatch.Submission{Call: plugins.NewCall(id, "default", "f", "", nil), Delay: delay}
				next.Depth = req.Depth + 1
				if err := o.calls.Accept(ctx, "", next); err != nil {
					t.Error(err)
				}
			}
			var page int
			switch _, err := fmt.Sscanf(req.RequestID, "page-%d", &page); {
			case err != nil, page == 40:
			case page > 1:
				submit(fmt.Sprint("page-", page+1), time.Second)
			case failed.Swap(true):
				submit("of-the-retry", time.Second)
			default:
				submit("too-soon", time.Second-time.Millisecond)
				submit("page-2", time.Second)
				submit("second", time.Second)
				return nil, plugins.ErrTimeout
			}
			return new(plugins.Result), nil
		})
		o.accept("page-1", func(c *dispatch.Submission) { c.Depth = 3 })
		_ = pause(t.Context(), 2*time.Minute)
		for id, want := range map[string]uint8{"page-2": 3, "page-40": 3, "too-soon": 4, "second": 4, "of-the-retry": 4} {
			if got, _ := depths.Load(id); got != want {
				t.Errorf("%s ran at the depth %v, want %d", id, got, want)
			}
		}
	})
}
