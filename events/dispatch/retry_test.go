package dispatch

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/plugins"
)

func TestAttemptsDependOnHowACallFails(t *testing.T) {
	raised := func(e plugins.FunctionError) func() (*plugins.Result, error) {
		return func() (*plugins.Result, error) { return &plugins.Result{FunctionError: &e}, nil }
	}
	returned := raised(plugins.FunctionError{Type: "Refused"})
	timedOut := func() (*plugins.Result, error) { return nil, plugins.ErrTimeout }
	type failures = []func() (*plugins.Result, error)
	for name, tc := range map[string]struct {
		failures    failures // in turn
		calls       int
		least, most time.Duration // from the first call to the last
		final       bool
	}{
		"a returned error":      {failures{returned}, 12, 10 * time.Minute, 5 * time.Hour, false},
		"an exception":          {failures{raised(plugins.FunctionError{Type: "ConnectionError", Unhandled: true})}, 12, 10 * time.Minute, 5 * time.Hour, false},
		"a timeout":             {failures{timedOut}, 3, 0, time.Minute, false},
		"a panic":               {failures{raised(plugins.FunctionError{Type: "Panic", Unhandled: true})}, 3, 0, time.Minute, false},
		"no memory":             {failures{raised(plugins.FunctionError{Type: plugins.TypeOutOfMemory, Unhandled: true})}, 3, 0, time.Minute, false},
		"a crash below a shell": {failures{raised(plugins.FunctionError{Type: "ExitCode", ExitCode: 139})}, 3, 0, time.Minute, false},
		"too long a delay":      {failures{raised(plugins.FunctionError{Type: "Later", RetryAfter: 8 * time.Hour})}, 1, 0, 0, false},
		"errors and timeouts":   {failures{returned, timedOut}, 6, 0, time.Hour, false},
		"a final error":         {failures{raised(plugins.FunctionError{Type: "Declined", Final: true})}, 1, 0, 0, true},
		"an unencodable result": {failures{raised(plugins.FunctionError{Type: "BadResult"})}, 1, 0, 0, true},
		"the same in Lambda":    {failures{raised(plugins.FunctionError{Type: "Runtime.MarshalError", Unhandled: true})}, 1, 0, 0, true},
		"a delay":               {failures{raised(plugins.FunctionError{Type: "Later", RetryAfter: time.Second})}, 12, 11 * time.Second, 12 * time.Second, false},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, b *fixture) {
				b.rule.Retry.Patient = true
				b.rule.Retry.MaxBackoff = time.Hour
				var times []time.Time
				b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) {
					times = append(times, time.Now())
					return tc.failures[(len(times)-1)%len(tc.failures)]()
				}
				b.call(t, "r1", nil)
				time.Sleep(6 * time.Hour)
				synctest.Wait()
				if took := times[len(times)-1].Sub(times[0]); len(times) != tc.calls || took < tc.least || took > tc.most {
					t.Errorf("%d calls in %v", len(times), took)
				}
				if r := b.result(t, "r1"); r.Status != StatusFailed || int(r.Attempts) != tc.calls || r.Final != tc.final {
					t.Errorf("the result is %+v", r)
				}
			})
		})
	}
}

func TestDelayDoesNotCountTowardsMaxAge(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) { return new(plugins.Result), nil }
		c := &Submission{Delay: 2 * b.rule.Retry.MaxAge}
		c.RequestID = "r1"
		_, err := b.Append(t.Context(), &eventspb.Append{Queue: "async/default/f", Message: events.Encode(c.Message(time.Now())), DelayMs: c.Delay.Milliseconds()})
		if err != nil || c.Delay == 0 {
			t.Fatal(c.Delay, err)
		}
		time.Sleep(c.Delay + time.Minute)
		synctest.Wait()
		if r := b.result(t, "r1"); r.Status != StatusSucceeded {
			t.Errorf("the result is %+v", r)
		}
	})
}
