package dispatch

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

const queueQ = "queue/default/q"

// batches delivers messages a, b and c as one batch.
func (b *fixture) batches(t *testing.T, change func(*Rule)) {
	t.Helper()
	r := &Rule{App: "default", Function: "f", Retry: DefaultRetry(), Partial: true}
	r.Payload = joinIDs(",")
	if change != nil {
		change(r)
	}
	b.fakeBroker.mu.Lock()
	b.rules[queueQ] = r // the dispatcher reads this only after leasing, which takes the same lock
	b.batch = 10
	b.fakeBroker.mu.Unlock()
	var all []*eventspb.Append
	for _, id := range []string{"a", "b", "c"} {
		all = append(all, &eventspb.Append{Queue: queueQ, Message: events.Encode(&eventspb.Message{Id: id, Body: []byte(id), TimeUnixMs: time.Now().UnixMilli()})})
	}
	if _, err := b.Append(t.Context(), all...); err != nil {
		t.Fatal(err)
	}
}

func TestPartialResponseRetriesOnlyListedMessages(t *testing.T) {
	for _, c := range []struct {
		response string
		again    string
	}{
		{`{"batchItemFailures":[{"itemIdentifier":"b"}]}`, "b"},
		{`{"batchItemFailures":[]}`, ""},
		{`{"batchItemFailures":[{"itemIdentifier":"stranger"}]}`, "a,b,c"},
		{``, ""},
	} {
		t.Run(c.response, func(t *testing.T) {
			run(t, func(t *testing.T, b *fixture) {
				b.invoke = func(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
					if b.invoked() > 1 {
						return &plugins.Result{}, nil
					}
					return &plugins.Result{Body: []byte(c.response)}, nil
				}
				b.batches(t, nil)
				time.Sleep(time.Second / 10)
				synctest.Wait()
				if string(b.requests()[0].Body) != "a,b,c" || b.requests()[0].RequestID != "a" {
					t.Fatalf("first call %+v", b.requests()[0])
				}
				time.Sleep(time.Minute)
				synctest.Wait()
				again := map[string]bool{}
				for _, call := range b.requests()[1:] {
					for _, id := range strings.Split(string(call.Body), ",") {
						again[id] = true
					}
				}
				for _, id := range []string{"a", "b", "c"} {
					if again[id] != strings.Contains(c.again, id) {
						t.Errorf("retried %v, want %q", again, c.again)
					}
				}
				if left := b.left(queueQ); len(left) != 0 {
					t.Errorf("left %v", left)
				}
			})
		})
	}
}

func TestRefusedMessageDoesNotHoldItsBatchBack(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.batches(t, func(r *Rule) {
			r.Check = func(_ context.Context, m *eventspb.Message) (invalid, err error) {
				if m.GetId() == "b" {
					return errors.New("n is missing"), nil
				}
				return nil, nil
			}
		})
		synctest.Wait()
		left := b.left(queueQ)
		if len(left) != 1 || left[0].GetState() != eventspb.State_STATE_DEAD || left[0].GetReason() != "n is missing" {
			t.Errorf("left %v", left)
		}
	})
}

func TestUndecidedMessagesAreNotLost(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.batches(t, func(r *Rule) {
			r.Filter = func(m *eventspb.Message) (bool, error) {
				if m.GetId() == "a" {
					return false, errors.New("too many steps")
				}
				return true, nil
			}
			r.Check = func(context.Context, *eventspb.Message) (invalid, err error) { return nil, errors.New("no memory") }
		})
		synctest.Wait()
		left := b.left(queueQ)
		for _, m := range left {
			if dead := m.GetState() == eventspb.State_STATE_DEAD; dead != (m.GetReason() == "too many steps") {
				t.Errorf("left %v", m)
			}
		}
		if len(left) != 3 {
			t.Errorf("left %v", left)
		}
	})
}

func TestOversizedBatchIsSplit(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.invoke = func(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
			if ids := string(req.Body); strings.Contains(ids, ",") || ids == "b" {
				return nil, fmt.Errorf("%w: %w", plugins.ErrNotStarted, frame.ErrTooLarge)
			}
			return &plugins.Result{}, nil
		}
		b.batches(t, nil)
		synctest.Wait()
		left := b.left(queueQ)
		if len(left) != 1 || left[0].GetState() != eventspb.State_STATE_DEAD || left[0].GetMessage().GetId() != "b" {
			t.Errorf("left %v", left)
		}
	})
}

func TestLongReasonIsTruncated(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) {
			return nil, errors.New(strings.Repeat("\xff", 1<<20))
		}
		b.batches(t, func(r *Rule) { r.Retry.Attempts = 1 })
		synctest.Wait()
		for _, m := range b.left(queueQ) {
			if n := len(m.GetReason()); n == 0 || n > 3*maxReason || !utf8.ValidString(m.GetReason()) {
				t.Errorf("%s: a reason of %d bytes", m.GetMessage().GetId(), n)
			}
		}
	})
}

func TestBatchThatEncodesOnlySinglyIsDeliveredInTurn(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.batches(t, func(r *Rule) {
			encode := r.Payload
			r.Payload = func(queue string, batch []*eventspb.Delivery) (*Payload, error) {
				if len(batch) > 1 {
					return nil, errors.New("the format has no batches")
				}
				return encode(queue, batch)
			}
		})
		synctest.Wait()
		var delivered []string
		for _, call := range b.requests() {
			delivered = append(delivered, string(call.Body))
		}
		if got := strings.Join(delivered, " "); got != "a b c" || len(b.left(queueQ)) > 0 {
			t.Errorf("the function got %q, and %v is left", got, b.left(queueQ))
		}
	})
}

func TestUnencodableMessageDoesNotFailItsBatch(t *testing.T) {
	for _, c := range []struct {
		name      string
		bad       string // the messages that cannot be encoded
		delivered string
		dead      string
	}{
		{"first", "a", "b,c", "a"},
		{"two", "ac", "b", "a,c"},
		{"all", "abc", "", "a,b,c"},
	} {
		t.Run(c.name, func(t *testing.T) {
			run(t, func(t *testing.T, b *fixture) {
				b.batches(t, func(r *Rule) {
					encode := r.Payload
					r.Payload = func(queue string, batch []*eventspb.Delivery) (*Payload, error) {
						for _, d := range batch {
							if id := d.GetMessage().GetId(); strings.Contains(c.bad, id) {
								return nil, errors.New(id + " has no media type")
							}
						}
						return encode(queue, batch)
					}
				})
				synctest.Wait()
				var delivered, dead []string
				for _, call := range b.requests() {
					delivered = append(delivered, string(call.Body))
				}
				for _, m := range b.left(queueQ) {
					id := m.GetMessage().GetId()
					dead = append(dead, id)
					if m.GetState() != eventspb.State_STATE_DEAD || !strings.HasSuffix(m.GetReason(), ": "+id+" has no media type") {
						t.Errorf("left %v", m)
					}
				}
				if strings.Join(delivered, " ") != c.delivered || strings.Join(dead, ",") != c.dead {
					t.Errorf("the function got %q, want %q; dead are %q, want %q", delivered, c.delivered, dead, c.dead)
				}
			})
		})
	}
}

func TestBatchWithALostLeaseSettlesTheOthers(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) {
			b.lose("b", events.ErrLeaseLost)
			return &plugins.Result{}, nil
		}
		b.batches(t, nil)
		synctest.Wait()
		if left := b.left(queueQ); len(left) != 1 || left[0].GetMessage().GetId() != "b" {
			t.Errorf("left %v", left)
		}
	})
}

func TestSlotsLimitConcurrency(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		running, peak := 0, 0
		b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) {
			b.mu.Lock()
			running++
			peak = max(peak, running)
			b.mu.Unlock()
			time.Sleep(time.Second)
			b.mu.Lock()
			running--
			b.mu.Unlock()
			return &plugins.Result{}, nil
		}
		for i := range 2 * testSlots {
			b.call(t, fmt.Sprint("r", i), nil)
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		if peak != testSlots || len(b.left(asyncF)) != 0 {
			t.Errorf("%d ran concurrently, %d are left", peak, len(b.left(asyncF)))
		}
	})
}

func TestFailedMessageWaitsAsLongAsItAsks(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) {
			if b.invoked() > 1 {
				return &plugins.Result{}, nil
			}
			return &plugins.Result{Body: []byte(`{"batchItemFailures":[{"itemIdentifier":"a","delaySeconds":7200},
				{"itemIdentifier":"b","delaySeconds":5},{"itemIdentifier":"c","delaySeconds":"soon"}]}`)}, nil
		}
		began := time.Now()
		b.batches(t, func(r *Rule) { r.Retry.MinBackoff, r.Retry.MaxBackoff = time.Minute, time.Minute })
		for i, next := range []struct {
			id    string
			after time.Duration
		}{{"b", 5 * time.Second}, {"c", time.Minute}, {"a", 2 * time.Hour}} {
			time.Sleep(time.Until(began.Add(next.after - time.Second)))
			early := b.invoked() > i+1
			time.Sleep(3 * time.Second)
			if calls := b.requests(); early || len(calls) != i+2 || string(calls[i+1].Body) != next.id {
				t.Fatalf("%s did not return after %v; there are %d calls", next.id, next.after, len(calls))
			}
		}
	})
}

func TestABatchIsDividedOnlyIfItsEventsMayRunAgain(t *testing.T) {
	for name, c := range map[string]struct {
		attempts int
		failure  plugins.FunctionError
		calls    int
	}{
		"a final error":                 {3, plugins.FunctionError{Type: "Declined", Final: true}, 4},
		"one attempt":                   {1, plugins.FunctionError{Type: "Declined"}, 1},
		"one attempt and a final error": {1, plugins.FunctionError{Type: "Declined", Final: true}, 1},
		"an unencodable result":         {3, plugins.FunctionError{Type: frame.ErrorBadResult, Final: true}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, b *fixture) {
				calls := 0
				b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) {
					calls++
					return &plugins.Result{FunctionError: &c.failure}, nil
				}
				b.batches(t, func(r *Rule) { r.Retry.Attempts = c.attempts })
				time.Sleep(time.Hour)
				synctest.Wait()
				left := b.left(queueQ)
				if calls != c.calls || len(left) != 3 {
					t.Fatalf("%d calls have left %v", calls, left)
				}
				for _, m := range left {
					if m.GetState() != eventspb.State_STATE_DEAD || !strings.Contains(m.GetReason(), c.failure.Type) {
						t.Errorf("want a dead letter, got %v", m)
					}
				}
			})
		})
	}
}
