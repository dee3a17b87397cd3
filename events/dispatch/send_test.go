package dispatch

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/notify"
	"github.com/covey-dev/covey/internal/egress"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

const sendF = "send/default/f"

func TestRecordForAURLIsSentUntilItArrives(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.response = func(req *http.Request) (*egress.Response, error) {
			b.mu.Lock()
			defer b.mu.Unlock()
			if len(b.sent) < 3 {
				return &egress.Response{Status: http.StatusBadGateway}, nil
			}
			return &egress.Response{Status: http.StatusOK}, nil
		}
		b.rule.OnSuccess = &Destination{Kind: ToURL, Name: "https://example.com/done"}
		b.call(t, "r1", nil)
		time.Sleep(10 * time.Minute)
		synctest.Wait()
		if len(b.sent) != 3 || len(b.left(sendF)) != 0 || b.invoked() != 1 {
			t.Fatalf("sent %d times, left %v", len(b.sent), b.left(sendF))
		}
		last := b.sent[2]
		body, err := io.ReadAll(last.Body)
		if err != nil || !strings.Contains(string(body), `"responsePayload":"ok"`) {
			t.Errorf("body %q, %v", body, err)
		}
		for name, want := range map[string]string{"Content-Type": "application/json", "X-Retry": "2", "X-Retry-Max": "29"} {
			if got := last.Header.Get(name); got != want {
				t.Errorf("%s is %q, want %q", name, got, want)
			}
		}
	})
}

func TestForbiddenURLIsNotRetried(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.response = func(*http.Request) (*egress.Response, error) { return nil, egress.ErrForbidden }
		b.rule.OnSuccess = &Destination{Kind: ToURL, Name: "http://169.254.169.254/"}
		b.call(t, "r1", nil)
		synctest.Wait()
		left := b.left(sendF)
		if len(b.sent) != 1 || len(left) != 1 || left[0].GetState() != eventspb.State_STATE_DEAD || !strings.Contains(left[0].GetReason(), "forbidden") {
			t.Errorf("sent %d times, left %v", len(b.sent), left)
		}
	})
}

func TestMissingDestinationWaitsAndThenIsADeadLetter(t *testing.T) {
	for _, comes := range []bool{true, false} {
		t.Run(map[bool]string{true: "created in time", false: "never created"}[comes], func(t *testing.T) {
			run(t, func(t *testing.T, b *fixture) {
				begun := time.Now()
				b.exists = func(Destination) bool { return comes && time.Since(begun) > time.Second }
				b.rule.OnSuccess = &Destination{Kind: ToBus, Name: "main"}
				b.call(t, "r1", nil)
				time.Sleep(time.Hour)
				synctest.Wait()
				records, left := b.streams["bus/default/main"], b.left(sendF)
				if comes && (len(records) != 1 || len(left) != 0 || records[0].GetAttributes()[events.AttrSource] != "lambda" || records[0].GetAttributes()[attrTo] != "") {
					t.Errorf("the bus has %v, left %v", records, left)
				}
				if !comes && (len(records) != 0 || len(left) != 1 || !strings.Contains(left[0].GetReason(), "bus main does not exist")) {
					t.Errorf("the bus has %v, left %v", records, left)
				}
				if b.invoked() != 1 {
					t.Errorf("the function ran %d times", b.invoked())
				}
			})
		})
	}
}

func TestRecordsKeepTheOrderOfAnOrderedQueue(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		for queue, key := range map[string]string{"ordered": events.KeyOrdered, "other": ""} {
			b.rule.OnSuccess = &Destination{Kind: ToQueue, Name: queue}
			b.call(t, "call-"+queue, nil)
			synctest.Wait()
			if left := b.left("queue/default/" + queue); len(left) != 1 || left[0].GetMessage().GetKey() != key {
				t.Errorf("the queue %s has %v, want a message with the key %q", queue, left, key)
			}
		}
	})
}

func TestLargePayloadsUseTheBlobStore(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		large := strings.Repeat("x", events.MaxInlineBody+1)
		digest := strings.Repeat("0f", 32)
		b.blobs[digest] = []byte(large)
		b.invoke = func(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
			return &plugins.Result{Body: req.Body}, nil
		}
		b.rule.OnSuccess = &Destination{Kind: ToQueue, Name: "done"}
		call := (&Submission{Call: plugins.Call{Invoke: frame.Invoke{RequestID: "r1", App: "default", Function: "f"}}}).Message(time.Now())
		call.Blob, call.BlobBytes = digest, int64(len(large))
		b.accept(t, call)
		synctest.Wait()
		r := b.result(t, "r1")
		if string(b.blobs[r.Blob]) != large || r.Bytes != int64(len(large)) || len(r.Body) != 0 {
			t.Errorf("result of %d bytes in %q", r.Bytes, r.Blob)
		}
		if put := b.items[ResultKeyspace("default")+"r1"]; len(put.GetBlobs()) != 1 {
			t.Errorf("the item keeps %v alive", put.GetBlobs())
		}
		if done := b.left("queue/default/done"); len(done) != 1 || len(b.blobs[done[0].GetMessage().GetBlob()]) < 2*len(large) {
			t.Errorf("the destination has %v", done)
		}
	})
}

func TestReceiverFailuresAreRetriedOrDeadLettered(t *testing.T) {
	for _, c := range []struct {
		name   string
		err    error
		outage time.Duration
		dead   bool
	}{
		{"unreachable for a while", io.EOF, 4 * time.Minute, false},
		{"unreachable for good", io.EOF, 24 * time.Hour, true},
		{"throttled", &notify.StatusError{Code: http.StatusTooManyRequests}, time.Minute, false},
		{"unauthorized", &notify.StatusError{Code: http.StatusUnauthorized}, time.Second, true},
		{"no such mailbox", notify.ErrUndeliverable, time.Second, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			run(t, func(t *testing.T, b *fixture) {
				start, delivered := time.Now(), 0
				b.notify = func(receiver string, e notify.Event) error {
					if time.Since(start) < c.outage {
						return c.err
					}
					if receiver == "chat" && strings.Contains(string(e.Body), `"responsePayload":"ok"`) {
						delivered++
					}
					return nil
				}
				b.rule.OnSuccess = &Destination{Kind: ToConnection, Name: "chat"}
				b.call(t, "r1", nil)
				time.Sleep(2 * time.Hour)
				synctest.Wait()
				left := b.left(sendF)
				dead := len(left) == 1 && left[0].GetState() == eventspb.State_STATE_DEAD
				if dead != c.dead || (delivered == 1) == c.dead || b.invoked() != 1 {
					t.Errorf("invoked %d times, delivered %d times, left %v", b.invoked(), delivered, left)
				}
			})
		})
	}
}

func TestRecordForAStreamWaitsForRoom(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.rule.OnSuccess = &Destination{Kind: "stream", Name: "done"}
		b.full.Store(true)
		b.call(t, "r1", nil)
		for want := range 2 {
			time.Sleep(24 * time.Hour)
			synctest.Wait()
			if left := b.left(sendF); len(left) != 1-want || b.invoked() != 1 {
				t.Fatalf("invoked %d times, left %v", b.invoked(), left)
			}
			b.full.Store(false)
		}
		if got := b.streams["stream/default/done"]; len(got) != 1 {
			t.Errorf("the stream has %v", got)
		}
	})
}

// A record holds both the request and the response, so it can be larger than either may be.
func TestRecordLargerThanACallArrivesWhole(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		large := `"` + strings.Repeat("x", int(b.d.cfg.MaxBody)*2/3) + `"`
		digest := strings.Repeat("0f", 32)
		b.blobs[digest] = []byte(large)
		b.invoke = func(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
			return &plugins.Result{Body: req.Body}, nil
		}
		b.rule.OnSuccess = &Destination{Kind: ToURL, Name: "https://example.com/done"}
		call := (&Submission{Call: plugins.Call{Invoke: frame.Invoke{RequestID: "r1", App: "default", Function: "f"}}}).Message(time.Now())
		call.Blob = digest
		call.BlobBytes = int64(len(large))
		b.accept(t, call)
		time.Sleep(time.Minute)
		synctest.Wait()
		if len(b.sent) != 1 {
			t.Fatalf("sent %d times", len(b.sent))
		}
		body, err := io.ReadAll(b.sent[0].Body)
		if err != nil || strings.Count(string(body), large) != 2 {
			t.Errorf("the record has %d bytes, and lacks the request or the response: %v", len(body), err)
		}
	})
}
