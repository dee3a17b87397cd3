package async

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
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

// listed returns the sorted IDs of the selected calls, which it reads two at a time.
func (o *fixture) listed(sel Selector) string {
	o.t.Helper()
	var ids []string
	for q := (Query{Selector: sel, Limit: 2}); ; {
		page, err := o.calls.List(o.t.Context(), "default", q)
		if err != nil {
			o.t.Fatal(err)
		}
		for _, s := range page.Calls {
			ids = append(ids, s.ID)
		}
		if !page.More {
			slices.Sort(ids)
			return strings.Join(ids, " ")
		}
		q.Marker = page.Next
	}
}

func (o *fixture) counts(group string, wait time.Duration) string {
	o.t.Helper()
	g, err := o.calls.Group(o.t.Context(), "default", group, wait)
	if err != nil {
		o.t.Fatal(err)
	}
	return fmt.Sprintf("%d waiting, %d running, %d succeeded, %d failed, %d cancelled", g.GetWaiting(), g.GetRunning(), g.GetSucceeded(), g.GetFailed(), g.GetCancelled())
}

func TestOneSelectorListsRedrivesAndCancels(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		var fixed atomic.Bool
		o := open(t, func(ctx context.Context, req *plugins.Call) (*plugins.Result, error) {
			switch kind := req.RequestID[2:]; {
			case kind == "hangs", kind == "Slow" && fixed.Load():
				<-ctx.Done()
				return nil, ctx.Err()
			case kind == "Slow", kind == "Bad":
				return nil, &plugins.FunctionError{Type: kind, Message: "no"}
			}
			return echo(ctx, req)
		})
		var later time.Time
		for _, group := range []string{"a", "b"} {
			later = time.Now()
			for _, kind := range []string{"ok", "Slow", "Bad", "hangs", "delayed"} {
				o.accept(group+"-"+kind, func(c *dispatch.Submission) {
					c.Group = group
					if kind == "delayed" {
						c.Delay = 48 * time.Hour
					}
				})
			}
			time.Sleep(time.Minute)
		}
		expect := func(got, want string) {
			t.Helper()
			if got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
		expect(o.counts("a", 0), "1 waiting, 1 running, 1 succeeded, 2 failed, 0 cancelled")
		expect(o.listed(Selector{Group: "a"}), "a-Bad a-Slow a-delayed a-hangs a-ok")
		expect(o.listed(Selector{Status: StatusRunning}), "a-hangs b-hangs")
		expect(o.listed(Selector{Group: "b", Status: StatusWaiting}), "b-delayed")
		expect(o.listed(Selector{ErrorType: "Slow"}), "a-Slow b-Slow")
		expect(o.listed(Selector{Until: later, Status: dispatch.StatusFailed}), "a-Bad a-Slow")
		expect(o.listed(Selector{Since: later}), "b-Bad b-Slow b-delayed b-hangs b-ok")
		expect(o.listed(Selector{Function: "f:live", Group: "c"})+o.listed(Selector{Group: "nobody"}), "")

		fixed.Store(true)
		expect(fmt.Sprint(o.calls.RedriveAll(t.Context(), "default", Selector{Group: "a", ErrorType: "Slow"})), "1 <nil>")
		o.until("a-Slow", StatusRunning)
		expect(o.listed(Selector{Group: "a"}), "a-Bad a-Slow a-delayed a-hangs a-ok")
		expect(o.listed(Selector{Status: dispatch.StatusFailed}), "a-Bad b-Bad b-Slow")

		expect(fmt.Sprint(o.calls.CancelAll(t.Context(), "default", Selector{Group: "b", Status: StatusWaiting})), "1 <nil>")
		expect(fmt.Sprint(o.calls.CancelAll(t.Context(), "default", Selector{Group: "a"})), "3 <nil>")
		expect(o.counts("a", time.Minute), "0 waiting, 0 running, 1 succeeded, 1 failed, 3 cancelled")
		expect(o.counts("b", 0), "0 waiting, 1 running, 1 succeeded, 2 failed, 1 cancelled")
		expect(o.listed(Selector{Group: "a", Status: dispatch.StatusCancelled}), "a-Slow a-delayed a-hangs")

		time.Sleep(2 * time.Hour) // the results expire, and the dead letters stay
		expect(o.listed(Selector{Group: "b", ErrorType: "Bad"}), "b-Bad")
		expect(fmt.Sprint(o.calls.RedriveAll(t.Context(), "default", Selector{ErrorType: "Bad"})), "2 <nil>")
	})
}

// countingInspector counts the messages that the leader has listed.
type countingInspector struct {
	events.Inspector
	read atomic.Int64
}

func (c *countingInspector) Browse(ctx context.Context, req *eventspb.BrowseRequest) (*eventspb.BrowseResponse, error) {
	page, err := c.Inspector.Browse(ctx, req)
	c.read.Add(int64(len(page.GetMessages())))
	return page, err
}

func TestCancelTakesAWholeBacklogAndAGroupCostsOnlyItsOwnCalls(t *testing.T) {
	t.Parallel()
	o, ctx := open(t, echo), t.Context()
	const backlog = 2*MaxList + 500
	for batch := range backlog / 250 {
		calls := make([]*dispatch.Submission, 250)
		for i := range calls {
			calls[i] = &dispatch.Submission{Call: plugins.NewCall(fmt.Sprint("c", batch, "-", i), "default", "f", "", nil), Delay: time.Hour}
		}
		calls[0].Group = "few"
		if err := o.calls.Accept(ctx, fmt.Sprint(batch), calls...); err != nil {
			t.Fatal(err)
		}
	}
	counter := &countingInspector{Inspector: o.calls.cfg.Inspector}
	o.calls.cfg.Inspector = counter
	few := len(strings.Fields(o.listed(Selector{Group: "few"})))
	if n, err := o.calls.CancelAll(ctx, "default", Selector{Group: "few"}); n != 10 || few != 10 || err != nil || counter.read.Load() > 50 {
		t.Errorf("listed %d and cancelled %d calls of the group, and read %d for that: %v", few, n, counter.read.Load(), err)
	}
	if n, err := o.calls.CancelAll(ctx, "default", Selector{Function: "f"}); n != backlog-10 || err != nil {
		t.Errorf("cancelled %d of the others: %v", n, err)
	}
	if s := o.until("c9-249", dispatch.StatusCancelled); s.Function != "f" || s.Accepted.IsZero() || s.Attempts != 0 {
		t.Errorf("the last call has the status %+v", s)
	}
}

func TestSelectorThatCannotBeMeantIsRefused(t *testing.T) {
	t.Parallel()
	o, ctx := open(t, echo), t.Context()
	_, everything := o.calls.CancelAll(ctx, "default", Selector{})
	_, ended := o.calls.CancelAll(ctx, "default", Selector{Status: dispatch.StatusFailed})
	_, live := o.calls.RedriveAll(ctx, "default", Selector{Status: StatusWaiting})
	_, unknown := o.calls.List(ctx, "default", Query{Selector: Selector{Status: "done"}})
	_, backwards := o.calls.List(ctx, "default", Query{Selector: Selector{Since: time.Unix(2, 0), Until: time.Unix(1, 0)}})
	for i, err := range []error{everything, ended, live, unknown, backwards} {
		if !errors.Is(err, errdefs.ErrInvalid) {
			t.Errorf("selector %d: %v", i, err)
		}
	}
}
