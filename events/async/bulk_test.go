package async

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/test/testenv"
)

const queueOfF = "async/default/f"

// callsOf returns calls whose payloads are their IDs.
func callsOf(ids ...string) (calls []*dispatch.Submission) {
	for _, id := range ids {
		calls = append(calls, &dispatch.Submission{Call: plugins.NewCall(id, "default", "f", "", []byte(id))})
	}
	return calls
}

func (o *fixture) acceptAll(key string, ids ...string) (refused []error) {
	o.t.Helper()
	calls := callsOf(ids...)
	if err := o.calls.Accept(o.t.Context(), key, calls...); err != nil {
		o.t.Fatal(err)
	}
	for _, call := range calls {
		refused = append(refused, call.Refused)
	}
	return refused
}

func (o *fixture) queue() *eventspb.QueueInfo {
	o.t.Helper()
	q, err := o.calls.cfg.Store.Announce(o.t.Context(), queueOfF, nil)
	if err != nil {
		o.t.Fatal(err)
	}
	return q
}

func TestCallsInBulkAreDeduplicatedByTheirKeyAlone(t *testing.T) {
	t.Parallel()
	o := open(t, echo)
	for _, step := range []struct {
		key    string
		stored uint64
	}{{"first", 2}, {"first", 2}, {"second", 4}} {
		refused := o.acceptAll(step.key, "a", "nonsense", "b")
		if refused[0] != nil || !errors.Is(refused[1], ErrRefused) || refused[2] != nil {
			t.Errorf("%+v: refused %v", step, refused)
		}
		if got := o.queue().GetNewest(); got != step.stored {
			t.Errorf("%+v: %d calls were stored", step, got)
		}
	}
	if s := o.until("b", dispatch.StatusSucceeded); string(s.Body) != "b" {
		t.Errorf("got %+v", s)
	}
	if refused := o.acceptAll("third", "nonsense"); refused[0] == nil {
		t.Error("an invalid call was accepted")
	}
}

func TestACallInBulkReplacesTheEarlierOnesOfItsRequest(t *testing.T) {
	t.Parallel()
	o := open(t, echo)
	for range 2 { // a repeated request changes nothing
		calls := callsOf("plain", "second", "last", "late")
		for i, call := range calls {
			call.Dedup, call.Replace, call.Delay = "key", i == 1 || i == 2, time.Hour
		}
		if err := o.calls.Accept(t.Context(), "request", calls...); err != nil {
			t.Fatal(err)
		}
		if late := calls[3]; !late.Duplicate || late.RequestID != "last" || o.queue().GetDelayed() != 1 {
			t.Fatalf("the last call stands for %s, and the queue is %v", late.RequestID, o.queue())
		}
	}
	o.until("plain", dispatch.StatusCancelled)
	o.until("second", dispatch.StatusCancelled)
	o.until("last", StatusWaiting)
}

func TestAttributesCountForEachCallInBulk(t *testing.T) {
	t.Parallel()
	o := open(t, echo)
	calls := callsOf(strings.Fields(strings.Repeat("a ", 256))...)
	for _, call := range calls {
		call.Supply(map[string]string{"long": strings.Repeat("x", 2<<10)})
	}
	if err := o.calls.Accept(t.Context(), "key", calls...); !errors.Is(err, frame.ErrTooLarge) || o.queue() != nil {
		t.Errorf("got %v, and the queue %v", err, o.queue())
	}
}

func TestReleaseLeavesNothingOfFinishedCalls(t *testing.T) {
	t.Parallel()
	var fixed atomic.Bool
	o := open(t, func(ctx context.Context, req *plugins.Call) (*plugins.Result, error) {
		if req.RequestID == "slow" {
			<-t.Context().Done()
		}
		if strings.HasPrefix(req.RequestID, "bad") && !fixed.Load() {
			return &plugins.Result{FunctionError: &plugins.FunctionError{Type: "Boom"}}, nil
		}
		return echo(ctx, req)
	})
	o.acceptAll("first", "good", "bad", "bad", "bad-kept", "slow")
	for _, queue := range []string{queueOfF, "async/other/f", "queue/default/q"} { // as if each attempt had lost its node
		lost := &eventspb.Append{Queue: queue, Message: events.Encode(&eventspb.Message{Id: "lost"}), DeadReason: "its node was lost"}
		if _, err := o.calls.cfg.Store.Commit(t.Context(), &eventspb.Txn{Appends: []*eventspb.Append{lost}}); err != nil {
			t.Fatal(err)
		}
	}
	o.until("good", dispatch.StatusSucceeded)
	o.until("slow", StatusRunning)
	testenv.Until(t, "the calls have failed", func() bool { return o.queue().GetDead() == 4 })

	ids := []string{"slow", "good", "bad", "lost", "unknown"}
	for range 2 {
		if err := o.calls.Release(t.Context(), "default", ids); err != nil {
			t.Fatal(err)
		}
		found, err := o.calls.Lookup(t.Context(), "default", ids, true)
		if err != nil || found[0] == nil || fmt.Sprint(found[1:]) != "[<nil> <nil> <nil> <nil>]" {
			t.Fatalf("after the release, found %v, %v", found, err)
		}
	}
	all, err := o.calls.cfg.Inspector.Inspect(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	for _, q := range all.GetQueues() {
		if q.GetDead() != 1 {
			t.Errorf("%s has %d dead letters", q.GetQueue(), q.GetDead())
		}
	}
	b, err := o.calls.Backlog(t.Context(), state.FunctionKey{App: "default", Name: "f"}, "", 0)
	if err != nil || b != (Backlog{Running: 1}) {
		t.Errorf("the backlog is %+v, %v", b, err)
	}
	fixed.Store(true)
	o.acceptAll("second", "bad")
	o.until("bad", dispatch.StatusSucceeded)
}
