package invoke

import (
	"errors"
	"fmt"
	"testing"

	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/scheduler"
)

func TestWhatFollowsAFailedAttempt(t *testing.T) {
	t.Parallel()
	here, there := scheduler.Decision{Node: "a", Local: true}, scheduler.Decision{Node: "b"}
	lost, exited := errors.New("the link broke"), &plugins.ExitError{Cause: errors.New("exit 1")}
	event, ordered := plugins.Call{Event: &plugins.Event{Queue: "q"}}, plugins.Call{Event: &plugins.Event{Queue: "q", Exclusive: true}}
	for _, c := range []struct {
		name       string
		call       plugins.Call
		idempotent bool
		before     search
		failure    failedAttempt
		want       step
		// rest has the excluded and the crowded nodes, the hops, the unknown outcomes, and whether it is saturated.
		rest string
	}{
		{name: "a final error", failure: failedAttempt{there, final, plugins.ErrTimeout}, want: failNow},
		{name: "a refusal here", failure: failedAttempt{here, refused, executor.ErrQueueFull}, rest: "[a] [] 0 0 false"},
		{name: "a refusal elsewhere", failure: failedAttempt{there, refused, executor.ErrQueueFull}, rest: "[b] [] 1 0 false"},
		{name: "a busier peer", failure: failedAttempt{there, refused, errOverloaded}, rest: "[] [b] 0 0 false"},
		{name: "a node that prepares", failure: failedAttempt{there, refused, executor.ErrPreparing}, rest: "[b] [] 0 0 false"},
		{name: "an event and a full queue", call: event, failure: failedAttempt{there, refused, executor.ErrQueueFull}, rest: "[b] [] 1 0 true"},
		{name: "an event and a node that prepares", call: event, failure: failedAttempt{there, refused, executor.ErrPreparing}, rest: "[b] [] 0 0 true"},
		{name: "a session and a full queue", call: plugins.Call{Session: 1}, failure: failedAttempt{there, refused, executor.ErrQueueFull}, want: failBusy},
		{name: "an unknown outcome", failure: failedAttempt{there, unknown, lost}, want: failUnknown},
		{name: "an idempotent function", idempotent: true, failure: failedAttempt{there, unknown, lost}, rest: "[b] [] 1 1 false"},
		{name: "too many unknown outcomes", idempotent: true, before: search{unknown: maxUnknown}, failure: failedAttempt{there, unknown, lost}, want: failUnknown},
		{name: "a replay", call: plugins.Call{Replay: true}, idempotent: true, failure: failedAttempt{there, unknown, exited}, want: failUnknown},
		{name: "an ordered call that may still run", call: ordered, idempotent: true, failure: failedAttempt{there, unknown, lost}, want: failUnknown},
		{name: "an ordered call that has exited", call: ordered, idempotent: true, failure: failedAttempt{there, unknown, exited}, rest: "[b] [] 1 1 false"},
	} {
		s, next := c.before.after(&c.call, c.idempotent, c.failure)
		rest := fmt.Sprint(s.exclude, s.crowded, s.hops, s.unknown, s.saturated)
		if next != c.want || next == placeAgain && rest != c.rest {
			t.Errorf("%s: got step %d with %s, want %d with %s", c.name, next, rest, c.want, c.rest)
		}
	}
}

func TestAFailedStartOutranksALaterRefusal(t *testing.T) {
	t.Parallel()
	start := new(executor.StartError)
	s, _ := search{}.after(new(plugins.Call), false, failedAttempt{verdict: refused, err: start})
	s, _ = s.after(new(plugins.Call), false, failedAttempt{verdict: refused, err: executor.ErrQueueFull})
	if !errors.Is(s.last, start) {
		t.Errorf("the caller would get %v", s.last)
	}
}
