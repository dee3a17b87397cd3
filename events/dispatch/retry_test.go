package dispatch

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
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

func TestRequestedDelayUsesNoAttempt(t *testing.T) {
	later := func(d time.Duration) *plugins.Result {
		return &plugins.Result{FunctionError: &plugins.FunctionError{Type: "Throttled", RetryAfter: d}}
	}
	tooMany := &plugins.Result{Result: frame.Result{Status: 429, Attributes: plugins.Attributes{{Name: "Retry-After", Value: "1"}}}}
	for name, tc := range map[string]struct {
		refusal       *plugins.Result
		free, watched bool
		calls         int
		least         time.Duration
		status        string
		attempts      uint32
	}{
		"a second":            {later(time.Second), true, false, 45, 44 * time.Second, StatusSucceeded, 1},
		"less than a second":  {later(time.Millisecond), true, false, 45, 44 * time.Second, StatusSucceeded, 1},
		"a status and header": {tooMany, true, false, 45, 44 * time.Second, StatusSucceeded, 1},
		"until its maxAge":    {later(25 * time.Minute), true, false, 15, 350 * time.Minute, StatusFailed, 1},
		"with attempts set":   {later(time.Second), false, false, 3, 2 * time.Second, StatusFailed, 3},
		"in a map":            {later(time.Second), true, true, 3, 2 * time.Second, StatusFailed, 3},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, b *fixture) {
				b.rule.Retry.FreeDelays = tc.free
				var times []time.Time
				b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) {
					if times = append(times, time.Now()); len(times) == 45 {
						return new(plugins.Result), nil
					}
					return &plugins.Result{Result: tc.refusal.Result, FunctionError: tc.refusal.FunctionError}, nil
				}
				b.call(t, "r1", func(c *Submission) { c.Watched = tc.watched })
				time.Sleep(7 * time.Hour)
				synctest.Wait()
				if took := times[len(times)-1].Sub(times[0]); len(times) != tc.calls || took < tc.least {
					t.Errorf("%d calls in %v", len(times), took)
				}
				if r := b.result(t, "r1"); r.Status != tc.status || r.Attempts != tc.attempts {
					t.Errorf("the result is %+v", r)
				}
			})
		})
	}
}

func TestChainedCallsWaitCountsOnlyTowardsAnExplicitMaxAge(t *testing.T) {
	waited := (7 * time.Hour).Milliseconds()
	d := &eventspb.Delivery{Lease: &eventspb.Lease{Attempt: 2}, LastReason: "down", AgeMs: waited + 10_000, WaitedMs: waited}
	failure := &plugins.FunctionError{Type: "Down"}
	retry := DefaultRetry()
	if s := retry.After(d, failure); s.GetVerdict() != eventspb.Verdict_VERDICT_RETRY || s.GetWaitedMs() != waited {
		t.Errorf("with the default, got %v", s)
	}
	retry.FreeWaits = false
	if s := retry.After(d, failure); s != nil {
		t.Errorf("with an explicit maxAge, got %v", s)
	}
}
