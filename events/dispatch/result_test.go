package dispatch

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/plugins"
)

func TestRecordOfAChangeHoldsTheEvent(t *testing.T) {
	t.Parallel()
	rule := &Rule{Function: "resize", Internal: true, Payload: func(string, []*eventspb.Delivery) (*Payload, error) {
		return &Payload{Body: []byte(`{"Records":[]}`)}, nil
	}}
	change := &eventspb.Delivery{Message: &eventspb.Message{Body: []byte("\x0a\xff")}}
	record, err := recordOf(rule, change, new(outcome), time.Unix(0, 0))
	if err != nil || !strings.Contains(string(record), `"requestPayload":{"Records":[]}`) {
		t.Errorf("got %s, %v", record, err)
	}
}

func TestResultThatDoesNotFitFailsOnce(t *testing.T) {
	limit := DefaultConfig().MaxBody
	for name, result := range map[string]plugins.Result{
		"buffered": {FunctionError: plugins.ResponseTooLarge(limit)},
		"streamed": {Stream: io.NopCloser(iotest.ErrReader(plugins.ResponseTooLarge(limit)))},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, b *fixture) {
				b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) { return new(result), nil }
				b.rule.OnFailure = &Destination{Kind: ToTopic, Name: "failures"}
				b.call(t, "r1", nil)
				synctest.Wait()
				if r := b.result(t, "r1"); r.Status != StatusFailed || r.Attempts != 1 || !strings.Contains(r.Reason, fmt.Sprint(limit)) {
					t.Errorf("result %+v", r)
				}
				if records := b.streams["topic/default/failures"]; len(records) != 1 || !bytes.Contains(records[0].GetBody(), []byte("--max-body")) {
					t.Errorf("the destination has %v", records)
				}
			})
		})
	}
}

func TestCallWhoseResponseIsDroppedFailsOnce(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) {
			b.blobError = events.ErrQuota
			return &plugins.Result{Body: make([]byte, maxInlineResult+1)}, nil
		}
		b.call(t, "r1", nil)
		synctest.Wait()
		if r := b.result(t, "r1"); r.Status != StatusFailed || r.Attempts != 1 || !strings.Contains(r.Reason, "was not kept") {
			t.Errorf("result %+v", r)
		}
	})
}

func TestDroppedResponseIsReportedForTheCallsRecord(t *testing.T) {
	for name, respond := range map[string]func(*fixture){
		"in memory": func(b *fixture) {
			b.blobError = events.ErrQuota
			b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) {
				return &plugins.Result{Body: make([]byte, maxInlineResult+1)}, nil
			}
		},
		"streamed": func(b *fixture) {
			b.pieces.Fail(events.ErrQuota)
			b.respond(1<<20, io.EOF)
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, b *fixture) {
				respond(b)
				b.call(t, "r1", nil)
				synctest.Wait()
				want := "default/r1: " + b.result(t, "r1").Reason
				b.mu.Lock()
				defer b.mu.Unlock()
				if len(b.dropped) != 1 || b.dropped[0] != want {
					t.Errorf("reported %q, want %q", b.dropped, want)
				}
			})
		})
	}
}
