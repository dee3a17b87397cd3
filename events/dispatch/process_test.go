package dispatch

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/plugins"
)

func TestNoCallBeginsUnderALapsedLease(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) {
			t.Error("the call has begun")
			return new(plugins.Result), nil
		}
		task := &events.Task{Lapsed: func() bool { return true }, Delivery: &eventspb.Delivery{
			Lease: &eventspb.Lease{Queue: asyncF, Attempt: 1}, Message: &eventspb.Message{Id: "m"},
		}}
		verdicts, err := b.d.Process(t.Context(), &events.Work{Queue: asyncF, Tasks: []*events.Task{task}})
		if err != nil || verdicts[0].GetVerdict() != eventspb.Verdict_VERDICT_RELEASE {
			t.Errorf("got %v, %v", verdicts, err)
		}
	})
}

func TestProcessAnswersOnlyOnceItsWritesAreDurable(t *testing.T) {
	const done, dead = eventspb.Verdict_VERDICT_DONE, eventspb.Verdict_VERDICT_DEAD
	for name, c := range map[string]struct {
		attempt         uint32 // the second is past the limit
		attribute       int    // its size
		destination     bool
		refusals        int // commits that meet a full quota
		verdict         eventspb.Verdict
		reason, failure string
	}{
		"success":             {attempt: 1, verdict: done},
		"dead letter":         {attempt: 2, verdict: dead, reason: "tried 1 times"},
		"full for a while":    {attempt: 2, refusals: 5, verdict: dead, reason: "tried 1 times"},
		"full until the end":  {attempt: 2, refusals: 1 << 30, failure: "store a dead letter"},
		"huge attributes":     {attempt: 2, attribute: 1 << 20, verdict: dead, reason: "too large to keep"},
		"refused destination": {attempt: 1, destination: true, verdict: dead, reason: "record was refused"},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, b *fixture) {
				b.rule.Retry.Attempts, b.rule.ResultRetention = 1, 0
				if c.destination {
					b.rule.OnSuccess = &Destination{Kind: ToQueue, Name: "next"}
				}
				var reason string
				b.fakeBroker.mu.Lock()
				b.fail = func(txn *eventspb.Txn) error {
					if c.refusals--; c.refusals >= 0 {
						return events.ErrQuota
					} else if reason = txn.GetAppends()[0].GetDeadReason(); reason == "" || proto.Size(txn) > 448<<10 {
						return events.ErrInvalid
					}
					txn.Appends = nil // the fake would deliver a dead letter
					return nil
				}
				b.fakeBroker.mu.Unlock()
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()
				verdicts, err := b.d.Process(ctx, &events.Work{Queue: asyncF, Tasks: []*events.Task{{Delivery: &eventspb.Delivery{
					Lease:   &eventspb.Lease{Queue: asyncF, Attempt: c.attempt},
					Message: &eventspb.Message{Id: "m", Attributes: map[string]string{"a": strings.Repeat("x", c.attribute)}},
				}}}})
				if c.failure != "" {
					if !errors.Is(err, events.ErrQuota) || !strings.Contains(err.Error(), c.failure) || verdicts != nil {
						t.Fatalf("got %v, %v", verdicts, err)
					}
				} else if err != nil || verdicts[0].GetVerdict() != c.verdict || !strings.Contains(reason, c.reason) {
					t.Fatalf("got %v, %v, and the dead letter %q", verdicts, err, reason)
				}
			})
		})
	}
}

func TestEventOfAnEngineMovesOnceAndWhole(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.rule.Retry.Attempts = 1
		b.rule.DeadLetter = &Destination{Kind: ToQueue, Name: "failed"}
		var moved *eventspb.Append
		b.fakeBroker.mu.Lock()
		b.fail = func(txn *eventspb.Txn) error {
			moved = txn.GetAppends()[0]
			txn.Appends = nil
			return nil
		}
		b.fakeBroker.mu.Unlock()
		verdicts, err := b.d.Process(t.Context(), &events.Work{Queue: asyncF, Tasks: []*events.Task{{Delivery: &eventspb.Delivery{
			Lease:   &eventspb.Lease{Queue: asyncF, Attempt: 2},
			Message: &eventspb.Message{Id: "m", Key: "ann", Tombstone: true, Attributes: map[string]string{"shop": "7"}},
		}}}})
		m := new(eventspb.Message)
		if err := errors.Join(err, proto.Unmarshal(moved.GetMessage(), m)); err != nil {
			t.Fatal(err)
		}
		if verdicts[0].GetVerdict() != eventspb.Verdict_VERDICT_DEAD || moved.GetDedup() == "" || moved.GetDeadReason() != "" {
			t.Errorf("got %v, and the append %v", verdicts, moved)
		}
		if m.GetKey() != "ann" || !m.GetTombstone() || m.GetAttributes()["shop"] != "7" {
			t.Errorf("the message is %v", m)
		}
	})
}

// engineTasks returns a task for each letter, with the same attempt and age.
func engineTasks(ids string, attempt uint32, age time.Duration) *events.Work {
	w := &events.Work{Queue: "trigger/default/t"}
	for _, id := range ids {
		w.Tasks = append(w.Tasks, &events.Task{Delivery: &eventspb.Delivery{
			Lease: &eventspb.Lease{Queue: w.Queue, Attempt: attempt}, Message: &eventspb.Message{Id: string(id), Body: []byte{byte(id)}}, AgeMs: age.Milliseconds(),
		}})
	}
	return w
}

func TestPartsOfABatchKeepItsFencingToken(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		w := engineTasks("ab", 1, 0)
		w.Tasks[0].Lease.Fence, w.Tasks[1].Lease.Fence = 7, 8
		b.fakeBroker.mu.Lock()
		b.rules[w.Queue] = &Rule{App: "default", Function: "f", Retry: DefaultRetry(), Payload: joinIDs("")}
		b.fakeBroker.mu.Unlock()
		var got []string
		b.invoke = func(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
			result := new(plugins.Result)
			if got = append(got, string(req.Body)+req.Attributes.Get(asserted.FencingToken)); len(req.Body) > 1 {
				result.Status = 400
			}
			return result, nil
		}
		if _, err := b.d.Process(t.Context(), w); err != nil || strings.Join(got, " ") != "ab8 a8 b8" {
			t.Errorf("got the calls %v, %v", got, err)
		}
	})
}

func TestOnlyAnEventsOwnFailureDeadLettersIt(t *testing.T) {
	const year = 365 * 24 * time.Hour
	failure := &plugins.Result{FunctionError: &plugins.FunctionError{Type: "Bad"}}
	rejection := new(plugins.Result)
	rejection.Status = 400
	redirect := new(plugins.Result)
	redirect.Status = 302
	for name, c := range map[string]struct {
		attempt, attempts int
		age               time.Duration
		result            *plugins.Result // of a call with b
		err               error
		calls, verdicts   string
	}{
		"first attempt":         {1, 3, 0, failure, nil, "abc", "retry retry retry"},
		"retry":                 {2, 3, 0, failure, nil, "a b", "done retry release"},
		"last retry":            {3, 3, 0, failure, nil, "a b c", "done dead done"},
		"crash":                 {3, 3, 0, nil, errors.New("the instance exited"), "a b c", "done dead done"},
		"only attempt":          {1, 1, 0, failure, nil, "abc", "dead dead dead"},
		"rejection":             {1, 3, 0, rejection, nil, "abc a b c", "done dead done"},
		"redirect":              {1, 3, 0, redirect, nil, "abc a b c", "done dead done"},
		"old backlog":           {1, 3, year, failure, nil, "abc", "retry retry retry"},
		"retry after a pause":   {2, 9, year, &plugins.Result{}, nil, "a b c", "done done done"},
		"failure beyond maxAge": {2, 9, year, failure, nil, "a b", "done dead release"},
		"old, and overloaded":   {2, 9, year, nil, &plugins.BusyError{RetryAfter: time.Second}, "a b", "done release release"},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, b *fixture) {
				w := engineTasks("abc", uint32(c.attempt), c.age)
				b.fakeBroker.mu.Lock()
				b.rules[w.Queue] = &Rule{App: "default", Function: "f", Retry: DefaultRetry(), Payload: joinIDs("")}
				b.rules[w.Queue].Retry.Attempts = c.attempts
				b.fail = func(txn *eventspb.Txn) error { txn.Appends = nil; return nil } // the fake would deliver a dead letter
				b.fakeBroker.mu.Unlock()
				b.invoke = func(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
					switch {
					case !strings.Contains(string(req.Body), "b"):
						return &plugins.Result{}, nil
					case c.err != nil:
						return nil, c.err
					}
					own := *c.result // the dispatcher releases it, and the cases run in parallel
					return &own, nil
				}
				settles, err := b.d.Process(t.Context(), w)
				var calls, verdicts []string
				for _, call := range b.requests() {
					calls = append(calls, string(call.Body))
				}
				for _, s := range settles {
					verdicts = append(verdicts, verdictName(s.GetVerdict()))
				}
				if err != nil || strings.Join(slices.Compact(calls), " ") != c.calls || strings.Join(verdicts, " ") != c.verdicts {
					t.Errorf("got the calls %v and the verdicts %v, %v", calls, verdicts, err)
				}
			})
		})
	}
}

func TestEventKeepsItsExecutionsNameInAnotherBatch(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		first, second := engineTasks("ab", 1, 0), engineTasks("bb", 1, 0)
		second.Tasks[1].Message.Body = []byte("another event with the same ID")
		b.fakeBroker.mu.Lock()
		b.rules[first.Queue] = &Rule{App: "default", Function: "f", Durable: true, Retry: DefaultRetry(), Payload: joinIDs("")}
		b.fakeBroker.mu.Unlock()
		var names []string
		b.invoke = func(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
			names = append(names, req.Execution)
			return new(plugins.Result), nil
		}
		for _, w := range []*events.Work{first, second} {
			if _, err := b.d.Process(t.Context(), w); err != nil {
				t.Fatal(err)
			}
		}
		if len(names) != 4 || names[0] == names[1] || names[1] != names[2] || names[2] == names[3] {
			t.Errorf("got the names %v", names)
		}
	})
}
