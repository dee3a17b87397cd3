package dispatch

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/eventstest"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/plugins"
)

// Each event's key is its first letter. The test uses the real broker, which forms the
// batches.
func TestBatchHoldsEventsOfOneKeyInOrder(t *testing.T) {
	var hundred []string
	for i := range 100 {
		hundred = append(hundred, fmt.Sprint("a", i))
	}
	all := strings.Join(hundred, " ")
	const failA2 = `{"batchItemFailures":[{"itemIdentifier":"a2"}]}`
	for _, c := range []struct {
		name, sent, firstResponse, want string
		kinesis                         bool
	}{
		{name: "a hundred events", sent: all + " a100", want: all + " | a100"},
		{name: "partial failure", sent: "a1 b1 a2 a3 b2 a4", firstResponse: failA2, want: "a1 b1 a2 a3 b2 a4 | a2 | a3 a4"},
		{name: "Kinesis checkpoint", sent: "a1 a2 b1", firstResponse: failA2, kinesis: true, want: "a1 a2 b1 | b1 | a2"},
		{name: "total failure", sent: "a1 a2 a3", firstResponse: "batchItemFailures", want: "a1 a2 a3 | a1 | a2 | a3"},
	} {
		t.Run(c.name, func(t *testing.T) {
			run(t, func(t *testing.T, b *fixture) {
				rule := &Rule{App: "default", Function: "f", Partial: true, Payload: joinIDs(" ")}
				rule.Retry = Retry{Attempts: 2, MinBackoff: time.Minute, MaxBackoff: time.Minute}
				if c.kinesis {
					rule.Identify = func(d *eventspb.Delivery) string { return d.GetMessage().GetId() }
				}
				b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) {
					if b.invoked() > 1 {
						return &plugins.Result{}, nil
					}
					return &plugins.Result{Body: []byte(c.firstResponse)}, nil
				}
				broker := eventstest.New(t, func(string) events.Policy { return events.Policy{Serve: true, Batch: 100, Window: time.Millisecond} })
				cfg := b.d.cfg
				cfg.Log, cfg.Store, cfg.Registerer = broker, broker, prometheus.NewRegistry()
				cfg.Rules = func(string) *Rule { return rule }
				d, err := New(cfg)
				if err != nil {
					t.Fatal(err)
				}
				go d.Run(t.Context())
				for id := range strings.FieldsSeq(c.sent) {
					if _, err := broker.Append(t.Context(), &eventspb.Append{Queue: queueQ, Message: events.Encode(&eventspb.Message{Id: id, Key: id[:1]})}); err != nil {
						t.Fatal(err)
					}
				}
				time.Sleep(2 * time.Minute)
				synctest.Wait()
				var calls []string
				for _, call := range b.requests() {
					calls = append(calls, string(call.Body))
				}
				if got := strings.Join(calls, " | "); got != c.want {
					t.Errorf("calls:\n%s\nwant:\n%s", got, c.want)
				}
			})
		})
	}
}

// joinIDs returns a Rule.Payload that lists the IDs in a batch.
func joinIDs(separator string) func(string, []*eventspb.Delivery) (*Payload, error) {
	return func(_ string, batch []*eventspb.Delivery) (*Payload, error) {
		var ids []string
		for _, d := range batch {
			ids = append(ids, d.GetMessage().GetId())
		}
		return &Payload{Body: []byte(strings.Join(ids, separator))}, nil
	}
}

func TestLosingOneExclusiveLeaseCancelsItsBatch(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		lost, revoke := context.WithCancelCause(t.Context())
		forged := &eventspb.Message{Id: "a", Key: "k", Attributes: map[string]string{asserted.FencingToken: "99"}}
		work := &events.Work{Queue: queueQ, Tasks: []*events.Task{
			{Delivery: &eventspb.Delivery{Message: forged, Lease: &eventspb.Lease{Attempt: 1, Exclusive: true, Fence: 7}}, Revoked: lost},
			{Delivery: &eventspb.Delivery{Message: &eventspb.Message{Id: "b"}, Lease: &eventspb.Lease{Attempt: 1}}, Revoked: t.Context()},
		}}
		b.d.cfg.Rules = func(string) *Rule { return &Rule{App: "default", Function: "f", Retry: DefaultRetry()} }
		b.invoke = func(ctx context.Context, call *plugins.Call) (*plugins.Result, error) {
			if !call.Event.Exclusive || len(call.Attributes) != 2 || call.Attributes.Get("sender-fencing-token") != "99" || call.Attributes.Get("fencing-token") != "7" {
				t.Errorf("the call is %+v", call)
			}
			brief, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if b.d.AwaitCalls(brief); brief.Err() == nil {
				t.Error("a drain does not wait for the call")
			}
			revoke(events.ErrLeaseLost)
			if synctest.Wait(); ctx.Err() == nil {
				t.Error("the call goes on")
			}
			return nil, context.Canceled
		}
		batch := b.d.newBatch(work, b.d.holdings.join(work.Queue), false)
		batch.run(t.Context())
		if got := batch.outcomes; got[0].kind != leaseLost || got[1].kind != failed {
			t.Errorf("the outcomes are %+v", got)
		}
	})
}
