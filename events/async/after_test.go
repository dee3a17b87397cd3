package async

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/test/testenv"
)

func TestCallBeginsAfterItsGroupAndItsDelay(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		began := time.Now()
		o := open(t, func(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
			return &plugins.Result{Body: fmt.Append(nil, time.Since(began).Round(time.Minute), " ", req.Attributes.Get(frame.AttributeAfter))}, nil
		})
		o.accept("work", func(c *dispatch.Submission) { c.Group, c.Delay = "a b", 2*time.Minute })
		o.accept("sum", func(c *dispatch.Submission) { c.Group, c.After = "a b", "a b" })
		o.accept("late", func(c *dispatch.Submission) { c.After, c.Delay = "a b", 4*time.Minute })
		if s := o.status("sum"); s.After != "a b" || s.Stage() != StageDelayed || !s.Next.IsZero() {
			t.Errorf("meanwhile, it is %+v", s)
		}
		time.Sleep(5 * time.Minute) // fake time
		for id, want := range map[string]string{"work": "2m0s ", "sum": "2m0s 1 0 0 a b", "late": "4m0s 1 0 0 a b"} {
			if s := o.status(id); string(s.Body) != want || s.After != "" {
				t.Errorf("%s has seen %q, want %q: %+v", id, s.Body, want, s)
			}
		}
	})
}

func TestHandlerThatWaitsForItsGroupDoesNotWaitForItsFollower(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		var o *fixture
		o = open(t, func(ctx context.Context, req *plugins.Call) (*plugins.Result, error) {
			if req.RequestID != "parent" {
				return new(plugins.Result), pause(ctx, time.Second)
			}
			o.accept("child", func(c *dispatch.Submission) { c.Group = "g" })
			o.accept("sum", func(c *dispatch.Submission) { c.Group, c.After = "g", "g" })
			began := time.Now()
			n, err := o.calls.Group(events.WithParent(ctx, events.Parent{Queue: queue, RequestID: "parent"}), "default", "g", time.Hour)
			if n.GetWaiting()+n.GetRunning() != 0 || n.GetSucceeded() != 1 || time.Since(began) >= events.MaxWait {
				t.Errorf("after %v, the parent sees %v", time.Since(began), n)
			}
			return new(plugins.Result), err
		})
		o.accept("parent", func(c *dispatch.Submission) { c.Group = "g" })
		if n, err := o.calls.Group(t.Context(), "default", "g", time.Hour); n.GetSucceeded() != 3 || err != nil {
			t.Errorf("others see %v, %v", n, err)
		}
	})
}

func TestCancellingALargeGroupStartsNoFollower(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		var runs atomic.Int32
		o := open(t, func(context.Context, *plugins.Call) (*plugins.Result, error) {
			runs.Add(1)
			return new(plugins.Result), nil
		})
		calls := make([]*dispatch.Submission, MaxList+1)
		for i := range calls {
			calls[i] = &dispatch.Submission{Call: plugins.NewCall(fmt.Sprint(i), "default", "f", "", nil), Delay: time.Hour}
			calls[i].Group = "g"
		}
		calls[MaxList].Delay, calls[MaxList].After = 0, "g"
		if err := o.calls.Accept(t.Context(), "", calls...); err != nil {
			t.Fatal(err)
		}
		n, err := o.calls.CancelAll(t.Context(), "default", Selector{Group: "g"})
		synctest.Wait()
		if n != len(calls) || runs.Load() != 0 || err != nil {
			t.Errorf("%d calls are cancelled, and %d have run: %v", n, runs.Load(), err)
		}
	})
}
