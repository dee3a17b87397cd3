package dispatch

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/bucket/buckettest"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/notify"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/egress"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/test/testenv"
)

const asyncF, testSlots = "async/default/f", 500

// fixture is a dispatcher with a fake broker and test-defined functions.
type fixture struct {
	full atomic.Bool
	*fakeBroker
	d     *Dispatcher
	stop  context.CancelFunc
	rule  *Rule
	rules map[string]*Rule

	mu      sync.Mutex
	calls   []*plugins.Call   // guarded by mu
	avoided []string          // guarded by mu; parallel to calls
	sent    []*http.Request   // guarded by mu
	blobs   map[string][]byte // guarded by mu
	dropped []string          // guarded by mu

	invoke   func(ctx context.Context, req *plugins.Call) (*plugins.Result, error)
	response func(*http.Request) (*egress.Response, error)
	notify   func(receiver string, e notify.Event) error
	exists   func(Destination) bool

	blobError error                 // fails Put
	opening   func(context.Context) // may delay Open
	pool      fakePool

	objects *bucket.Store
	pieces  *buckettest.Blobs
}

// Deliver implements Invoker. The nth call runs on node "n".
func (b *fixture) Deliver(ctx context.Context, req *plugins.Call, avoid string) (*plugins.Result, string, error) {
	b.mu.Lock()
	b.calls, b.avoided = append(b.calls, req), append(b.avoided, avoid)
	node := fmt.Sprint(len(b.calls))
	b.mu.Unlock()
	if req.Event.Place == nil {
		place := b.pool.reserve()
		defer place.Release()
		if !isReady(place) {
			return nil, node, ErrSaturated
		}
	}
	resp, err := b.invoke(ctx, req)
	return resp, node, err
}

// Send implements Sender.
func (b *fixture) Send(_ context.Context, _ string, req *http.Request) (*egress.Response, error) {
	b.mu.Lock()
	b.sent = append(b.sent, req)
	b.mu.Unlock()
	return b.response(req)
}

// Put implements Blobs.
func (b *fixture) Put(_ context.Context, r io.Reader) (string, int64, error) {
	body, err := io.ReadAll(r)
	b.mu.Lock()
	defer b.mu.Unlock()
	digest := fmt.Sprintf("%x", sha256.Sum256(body))
	b.blobs[digest] = body
	return digest, int64(len(body)), errors.Join(err, b.blobError)
}

// Open implements Blobs.
func (b *fixture) Open(ctx context.Context, digest string) (io.ReadCloser, error) {
	if b.opening != nil {
		b.opening(ctx)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	body, ok := b.blobs[digest]
	if !ok {
		d, err := blob.ParseDigest(blob.DigestPrefix + digest)
		if err != nil {
			return nil, err
		}
		return b.pieces.Stream(ctx, d, 0)
	}
	return io.NopCloser(bytes.NewReader(body)), nil
}

// requests returns the calls made so far.
func (b *fixture) requests() []*plugins.Call {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.calls)
}

func (b *fixture) invoked() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.calls)
}

// run runs a dispatcher in fake time until test returns.
func run(t *testing.T, test func(t *testing.T, b *fixture)) {
	t.Helper()
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		b := &fixture{fakeBroker: newFakeBroker(), rule: &Rule{App: "default", Function: "f", Retry: DefaultRetry(), ResultRetention: time.Hour}, blobs: map[string][]byte{}}
		b.rules = map[string]*Rule{asyncF: b.rule}
		b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) {
			return &plugins.Result{Body: []byte(`"ok"`)}, nil
		}
		b.response = func(*http.Request) (*egress.Response, error) { return &egress.Response{Status: 200}, nil }
		b.pool.size = 1000
		b.exists = func(Destination) bool { return true }
		cfg := DefaultConfig()
		cfg.Log, cfg.Store, cfg.Invoker, cfg.Blobs, cfg.Sender = b.fakeBroker, b.fakeBroker, b, b, b
		cfg.Vacate = b.vacate
		cfg.Notify = func(_ context.Context, _, receiver string, e notify.Event) error { return b.notify(receiver, e) }
		cfg.Rules = func(queue string) *Rule { return b.rules[queue] }
		cfg.Exists = func(_ string, to Destination) bool { return b.exists(to) }
		cfg.Source = func(app string, to Destination) *clusterpb.Source {
			return &clusterpb.Source{Kind: to.Kind, App: app, Name: to.Name, Ordered: to.Name == "ordered"}
		}
		cfg.Room = func(context.Context, string, uint64) (func(), error) {
			if b.full.Load() {
				return nil, events.ErrQuota
			}
			return func() {}, nil
		}
		b.pieces = buckettest.NewBlobs()
		b.objects = bucket.New(buckettest.NewItems(), b.pieces, cfg.Clock)
		cfg.Objects = b.objects
		cfg.Deleted = func(name string) bool { return name == "bucket/default/gone" }
		cfg.Dropped = func(app, requestID, reason string) {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.dropped = append(b.dropped, app+"/"+requestID+": "+reason)
		}
		cfg.Registerer = prometheus.NewRegistry()
		cfg.Budget, cfg.Slots = budget.New(128<<20), testSlots
		d, err := New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		b.d = d
		ctx, cancel := context.WithCancel(t.Context())
		b.stop = cancel
		ended := make(chan error, 1)
		go func() { ended <- d.Run(ctx) }()
		test(t, b)
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

// call accepts an asynchronous call of f.
func (b *fixture) call(t *testing.T, id string, change func(*Submission)) {
	t.Helper()
	c := &Submission{Call: plugins.Call{Invoke: frame.Invoke{RequestID: id, App: "default", Function: "f", ContentType: "application/json"}, Body: []byte(`{"n":1}`)}}
	if change != nil {
		change(c)
	}
	b.accept(t, c.Message(time.Now()))
}

// accept appends a call's message to f's queue.
func (b *fixture) accept(t *testing.T, m *eventspb.Message) {
	t.Helper()
	if _, err := b.Append(t.Context(), &eventspb.Append{Queue: "async/default/f", Message: events.Encode(m)}); err != nil {
		t.Fatal(err)
	}
}

// result returns a call's stored result.
func (b *fixture) result(t *testing.T, id string) *Result {
	t.Helper()
	b.fakeBroker.mu.Lock()
	defer b.fakeBroker.mu.Unlock()
	put := b.items[ResultKeyspace("default")+id]
	if put == nil {
		t.Fatalf("no result for %s", id)
	}
	r, err := ReadResult(&eventspb.Item{Key: id, Value: put.GetValue()})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestSuccessIsSettledWithItsResult(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.call(t, "r1", func(c *Submission) {
			c.Qualifier, c.Trace, c.Caller, c.Key, c.Depth = "beta", "00-trace", "token", "k", 2
			c.Supply(map[string]string{"width": "200", attrExecution: "forged"})
		})
		synctest.Wait()
		if left := b.left(asyncF); len(left) != 0 {
			t.Fatalf("left: %v", left)
		}
		req := b.requests()[0]
		if req.RequestID != "r1" || req.Qualifier != "beta" || req.Trace != "00-trace" || req.Caller != "token" || req.Key != "k" || req.Depth != 2 || req.Event.Queue != asyncF {
			t.Errorf("request %+v", req)
		}
		if req.Execution != "" || len(req.Attributes) != 2 || req.Attributes.Get("sender-covey-execution") != "forged" || req.Attributes.Get("width") != "200" {
			t.Errorf("attributes %v", req.Attributes)
		}
		if r := b.result(t, "r1"); r.Status != StatusSucceeded || string(r.Body) != `"ok"` || r.Attempts != 1 {
			t.Errorf("result %+v", r)
		}
	})
}

func TestFailedEventMovesToTheDeadLetterDestination(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) {
			return &plugins.Result{FunctionError: &plugins.FunctionError{Type: "Boom", Message: "no"}}, nil
		}
		b.rule.DeadLetter = &Destination{Kind: ToTopic, Name: "failures"}
		b.call(t, "r1", nil)
		time.Sleep(5 * time.Minute)
		synctest.Wait()
		if left, r := b.left(asyncF), b.result(t, "r1"); len(left) != 0 || r.Status != StatusFailed {
			t.Errorf("left %v, with the result %+v", left, r)
		}
		moved := b.streams["topic/default/failures"]
		if len(moved) != 1 || string(moved[0].GetBody()) != `{"n":1}` {
			t.Fatalf("the topic has %v", moved)
		}
		if got := moved[0].GetAttributes(); got["RequestID"] != "r1" || !strings.Contains(got["ErrorMessage"], "Boom") {
			t.Errorf("its attributes are %v", got)
		}
	})
}

func TestFailuresAreRetriedThenDeadLettered(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) {
			return &plugins.Result{FunctionError: &plugins.FunctionError{Type: "Boom", Message: "no"}}, nil
		}
		b.rule.OnFailure = &Destination{Kind: ToTopic, Name: "failures"}
		begun := time.Now()
		b.call(t, "r1", nil)
		time.Sleep(5 * time.Minute)
		synctest.Wait()
		left := b.left(asyncF)
		if len(left) != 1 || left[0].GetState() != eventspb.State_STATE_DEAD || !strings.Contains(left[0].GetReason(), "Boom") {
			t.Fatalf("left: %v", left)
		}
		if b.invoked() != 3 || b.requests()[2].Event.Earlier != 2 {
			t.Errorf("%d calls, the last %+v", b.invoked(), b.requests()[b.invoked()-1])
		}
		if r := b.result(t, "r1"); r.Status != StatusFailed || r.Attempts != 3 || !strings.Contains(string(r.Error), "Boom") || r.Finished.Sub(begun) > time.Minute {
			t.Errorf("result %+v after %v", r, r.Finished.Sub(begun))
		}
		records := b.streams["topic/default/failures"]
		if len(records) != 1 {
			t.Fatalf("the topic has %v", records)
		}
		var doc struct {
			RequestContext struct {
				RequestID, Condition   string
				ApproximateInvokeCount int
			}
			ResponsePayload struct{ ErrorType string }
			RequestPayload  struct{ N int }
		}
		if err := json.Unmarshal(records[0].GetBody(), &doc); err != nil {
			t.Fatal(err)
		}
		if c := doc.RequestContext; c.RequestID != "r1" || c.Condition != "RetriesExhausted" || c.ApproximateInvokeCount != 3 || doc.ResponsePayload.ErrorType != "Boom" || doc.RequestPayload.N != 1 {
			t.Errorf("record %s", records[0].GetBody())
		}
		if records[0].GetAttributes()[events.AttrDepth] != "1" {
			t.Errorf("attributes %v, want the depth to grow", records[0].GetAttributes())
		}
	})
}

func TestResponseDeterminesRetry(t *testing.T) {
	for _, c := range []struct {
		name     string
		resp     *plugins.Result
		err      error
		calls    int
		minDelay time.Duration // minimum delay before the second call
	}{
		{"bad request", &plugins.Result{Result: frame.Result{Status: 400}}, nil, 1, 0},
		{"request timeout", &plugins.Result{Result: frame.Result{Status: 408}}, nil, 3, 0},
		{"retry after", &plugins.Result{Result: frame.Result{Status: 429, Attributes: plugins.Attributes{frame.Attribute{Name: "retry-after", Value: "90"}}}}, nil, 3, 90 * time.Second},
		{"server error", &plugins.Result{Result: frame.Result{Status: 503}}, nil, 3, 0},
		{"timeout", nil, plugins.ErrTimeout, 3, 0},
		{"lost node", nil, &plugins.UnknownOutcomeError{Err: io.EOF}, 3, 0},
		{"loop", nil, plugins.ErrTooDeep, 1, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			run(t, func(t *testing.T, b *fixture) {
				var times []time.Time
				b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) {
					times = append(times, time.Now())
					return c.resp, c.err
				}
				b.call(t, "r1", nil)
				time.Sleep(10 * time.Minute)
				synctest.Wait()
				left := b.left(asyncF)
				if len(times) != c.calls || len(left) != 1 || left[0].GetState() != eventspb.State_STATE_DEAD || left[0].GetReason() == "" {
					t.Fatalf("called %d times, left %v", len(times), left)
				}
				if len(times) > 1 && times[1].Sub(times[0]) < c.minDelay {
					t.Errorf("the second call came after %v", times[1].Sub(times[0]))
				}
			})
		})
	}
}

func TestUnstartedCallsUseNoAttempts(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		begun := time.Now()
		b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) {
			switch since := time.Since(begun); {
			case since < 5*time.Minute:
				return nil, &plugins.BusyError{RetryAfter: time.Second}
			case since < 10*time.Minute:
				return nil, &plugins.StartError{Reason: "no node can run it"}
			}
			return &plugins.Result{}, nil
		}
		b.call(t, "r1", nil)
		time.Sleep(15 * time.Minute)
		synctest.Wait()
		if r := b.result(t, "r1"); r.Status != StatusSucceeded || r.Attempts != 1 || r.Finished.Sub(begun) > 12*time.Minute {
			t.Errorf("result %+v", r)
		}
		if n := b.invoked(); n > 200 {
			t.Errorf("asked %d times in 10 minutes", n)
		}
	})
}

func TestOldCallBeginsSoonAfterItsNodeHasJoined(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.rule.Retry.Attempts = 1 // such a call waits in its queue, and not on a node
		joined := time.Now().Add(10 * time.Minute)
		b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) {
			if time.Now().Before(joined) {
				return nil, &plugins.BusyError{RetryAfter: time.Second, Absent: true}
			}
			return &plugins.Result{}, nil
		}
		b.call(t, "r1", nil)
		time.Sleep(15 * time.Minute)
		synctest.Wait()
		if r := b.result(t, "r1"); r.Status != StatusSucceeded || r.Attempts != 1 || r.Finished.Sub(joined) > maxAbsentDelay {
			t.Errorf("result %+v", r)
		}
	})
}

func TestOldMessagesAreDeadLettered(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.rule.OnFailure = &Destination{Kind: ToQueue, Name: "late"}
		b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) {
			return nil, &plugins.StartError{Reason: "broken deploy"}
		}
		b.call(t, "r1", nil)
		time.Sleep(b.rule.Retry.MaxAge + time.Hour)
		synctest.Wait()
		left := b.left(asyncF)
		if len(left) != 1 || left[0].GetState() != eventspb.State_STATE_DEAD || !strings.Contains(left[0].GetReason(), "broken deploy") {
			t.Fatalf("left: %v", left)
		}
		if late := b.left("queue/default/late"); len(late) != 1 || !strings.Contains(string(late[0].GetMessage().GetBody()), `"condition":"EventAgeExceeded"`) {
			t.Errorf("the destination has %v", late)
		}
	})
}

func TestLostLeaseCancelsWithoutSettling(t *testing.T) {
	for _, cause := range []error{events.ErrLeaseLost, events.ErrCancelled} {
		t.Run(cause.Error(), func(t *testing.T) {
			run(t, func(t *testing.T, b *fixture) {
				stopped := false
				b.invoke = func(ctx context.Context, _ *plugins.Call) (*plugins.Result, error) {
					<-ctx.Done()
					stopped = true
					return nil, fmt.Errorf("%w: %w", plugins.ErrCanceled, ctx.Err())
				}
				b.call(t, "r1", nil)
				synctest.Wait()
				b.lose("r1", cause)
				synctest.Wait()
				left := b.left(asyncF)
				if !stopped {
					t.Fatal("the invocation is still running")
				}
				if errors.Is(cause, events.ErrLeaseLost) && (len(left) != 1 || left[0].GetAttempt() != 2) {
					t.Errorf("left: %v, want it for another node", left)
				}
				if errors.Is(cause, events.ErrCancelled) && (len(left) != 0 || b.result(t, "r1").Status != StatusCancelled) {
					t.Errorf("left: %v, want it gone", left)
				}
			})
		})
	}
}

func TestLoopsEndAsDeadLetters(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		// Both success and failure invoke the function again.
		b.rule.OnSuccess = &Destination{Kind: ToFunction, Name: "f"}
		b.rule.OnFailure = b.rule.OnSuccess
		b.call(t, "r1", nil)
		time.Sleep(time.Hour)
		synctest.Wait()
		if n := b.invoked(); n != plugins.MaxDepth+1 {
			t.Errorf("called %d times, want %d", n, plugins.MaxDepth+1)
		}
		left := b.left(asyncF)
		if len(left) != 1 || left[0].GetState() != eventspb.State_STATE_DEAD || !strings.Contains(left[0].GetReason(), "loop") {
			t.Errorf("left: %v, want one dead letter that mentions a loop", left)
		}
	})
}

func TestSettlementIsRetriedWithoutRerunning(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		refusals := 5
		b.fail = func(*eventspb.Txn) error {
			if refusals--; refusals >= 0 {
				return events.ErrUnavailable
			}
			return nil
		}
		b.call(t, "r1", nil)
		time.Sleep(time.Minute)
		synctest.Wait()
		if left := b.left(asyncF); len(left) != 0 || b.invoked() != 1 {
			t.Errorf("left %v after %d calls", left, b.invoked())
		}
	})
}

func TestStopReleasesMessages(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.invoke = func(ctx context.Context, _ *plugins.Call) (*plugins.Result, error) {
			return nil, &plugins.BusyError{RetryAfter: time.Second}
		}
		b.call(t, "r1", nil)
		synctest.Wait()
		b.d.Drain()
		synctest.Wait()
		left := b.left(asyncF)
		if len(left) != 1 || left[0].GetAttempt() != 1 || left[0].GetNotBeforeUnixMs() != 0 {
			t.Errorf("left %v, want it immediately available to another node", left)
		}
	})
}

func TestCallThatOutlastsTheStopGraceIsStillSettled(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.invoke = func(ctx context.Context, _ *plugins.Call) (*plugins.Result, error) {
			<-ctx.Done()
			time.Sleep(2 * stopGrace)
			return &plugins.Result{}, nil
		}
		b.call(t, "r", nil)
		synctest.Wait()
		b.stop()
		time.Sleep(3 * stopGrace)
		if left := b.left(asyncF); len(left) != 0 {
			t.Errorf("left %v, which would run again", left)
		}
	})
}

func TestInterruptedCallUsesUpNoAttempt(t *testing.T) {
	const stops = 5
	for attempts, want := range map[int]struct {
		calls          int
		status, reason string
	}{1: {1, StatusFailed, plugins.ErrInterrupted.Error()}, 2: {stops + 1, StatusSucceeded, ""}} {
		t.Run(fmt.Sprint(attempts, " attempts"), func(t *testing.T) {
			run(t, func(t *testing.T, b *fixture) {
				b.rule.Retry.Attempts = attempts
				b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) {
					if b.invoked() > stops {
						return &plugins.Result{}, nil
					}
					return nil, plugins.ErrInterrupted
				}
				b.call(t, "r", nil)
				synctest.Wait() // no time passes
				r := b.result(t, "r")
				if b.invoked() != want.calls || r.Status != want.status || r.Reason != want.reason || r.Attempts != 1 {
					t.Errorf("result %+v after %d calls", r, b.invoked())
				}
			})
		})
	}
}

func TestBacklogLeavesMemoryForHostCalls(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) {
			time.Sleep(time.Second)
			release, err := b.d.cfg.Budget.Reserve(budget.Share{Kind: budget.App, Name: "default"}, 4<<20)
			if err != nil {
				t.Error(err)
				return nil, err
			}
			defer release()
			time.Sleep(time.Second)
			return &plugins.Result{}, nil
		}
		digest, _, _ := b.Put(t.Context(), strings.NewReader(strings.Repeat("x", 1<<20)))
		for i := range 64 {
			m := &eventspb.Message{Id: fmt.Sprint(i), Blob: digest, BlobBytes: 1 << 20, TimeUnixMs: time.Now().UnixMilli()}
			if _, err := b.Append(t.Context(), &eventspb.Append{Queue: asyncF, Message: events.Encode(m)}); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Hour)
		if left := b.left(asyncF); len(left) != 0 || b.invoked() != 64 {
			t.Errorf("%d events are left after %d calls", len(left), b.invoked())
		}
	})
}

func (*fixture) Fetch(_ context.Context, req *plugins.Call) (*plugins.Input, func(), error) {
	return req.Input, func() {}, nil
}
