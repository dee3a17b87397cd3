package async

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/eventstest"
	"github.com/covey-dev/covey/events/notify"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/egress"
	"github.com/covey-dev/covey/internal/prefetch"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/test/testenv"
)

// fixture runs asynchronous calls end to end on a real broker, with one test-defined
// function "f".
type fixture struct {
	t     *testing.T
	calls *Calls

	mu    sync.Mutex
	blobs map[string][]byte // guarded by mu
	work  func(ctx context.Context, req *plugins.Call) (*plugins.Result, error)
	// full makes the app's storage seem full.
	full atomic.Bool
}

func open(t *testing.T, work func(ctx context.Context, req *plugins.Call) (*plugins.Result, error)) *fixture {
	t.Helper()
	o := &fixture{t: t, blobs: map[string][]byte{}, work: work}
	store := statetest.New(t)
	store.Node("n")
	store.Deploy("default", "f", nil)
	backend := eventstest.New(t, func(string) events.Policy {
		return events.Policy{Serve: true, Ordered: true, Batch: 1, MaxInFlight: 4, Attempts: 9}
	})
	rules := func(string) *dispatch.Rule {
		return &dispatch.Rule{
			App: "default", Function: "f", ResultRetention: time.Hour, Retry: dispatch.Retry{Attempts: 2, MinBackoff: time.Millisecond, MaxBackoff: time.Millisecond},
			Check: func(_ context.Context, m *eventspb.Message) (invalid, err error) {
				if string(m.GetBody()) == "nonsense" {
					return errors.New("it makes no sense"), nil
				}
				return nil, nil
			},
		}
	}
	var err error
	o.calls, err = New(Config{
		Store: backend, Inspector: backend, Blobs: o, View: store.View, Rules: rules, Clock: clock.System{},
		Fresh: func(context.Context) (*state.View, error) { return store.View(), nil },
		Dates: func() (time.Time, bool) { return time.Now(), true },
		Fits: func(context.Context, string, uint64) error {
			if o.full.Load() {
				return events.ErrQuota
			}
			return nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	cfg := dispatch.DefaultConfig()
	cfg.Log, cfg.Store, cfg.Invoker, cfg.Blobs, cfg.Sender = backend, backend, o, o, o
	cfg.Notify = func(context.Context, string, string, notify.Event) error { return errors.ErrUnsupported }
	cfg.Rules = rules
	cfg.RunSchedule = o.calls.RunSchedule
	cfg.Exists = func(string, dispatch.Destination) bool { return true }
	cfg.Source = func(app string, to dispatch.Destination) *clusterpb.Source {
		return &clusterpb.Source{Kind: to.Kind, App: app, Name: to.Name}
	}
	cfg.Registerer, cfg.Logger = prometheus.NewRegistry(), zerolog.New(zerolog.NewTestWriter(t))
	d, err := dispatch.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- d.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return o
}

// Deliver implements dispatch.Invoker.
func (o *fixture) Deliver(ctx context.Context, req *plugins.Call, _ string) (*plugins.Result, string, error) {
	resp, err := o.work(ctx, req)
	return resp, "", err
}

// Send implements dispatch.Sender.
func (o *fixture) Send(context.Context, string, *http.Request) (*egress.Response, error) {
	return &egress.Response{Status: http.StatusOK}, nil
}

// Put implements dispatch.Blobs.
func (o *fixture) Put(_ context.Context, r io.Reader) (string, int64, error) {
	body, err := io.ReadAll(r)
	o.mu.Lock()
	defer o.mu.Unlock()
	digest := fmt.Sprintf("%064d", len(o.blobs))
	o.blobs[digest] = body
	return digest, int64(len(body)), err
}

// Open implements dispatch.Blobs.
func (o *fixture) Open(_ context.Context, digest string) (io.ReadCloser, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return io.NopCloser(bytes.NewReader(o.blobs[digest])), nil
}

func (o *fixture) accept(id string, change func(*dispatch.Submission)) string {
	o.t.Helper()
	call := &dispatch.Submission{Call: plugins.Call{Invoke: frame.Invoke{RequestID: id, App: "default", Function: "f"}, Body: []byte("event")}}
	if change != nil {
		change(call)
	}
	if err := errors.Join(o.calls.Accept(o.t.Context(), "", call), call.Refused); err != nil {
		o.t.Fatal(err)
	}
	return call.RequestID
}

// until waits for a call to reach a status.
func (o *fixture) until(id, status string) *Status {
	o.t.Helper()
	var s *Status
	testenv.Eventually(o.t, id+" becomes "+status, func() (err error) {
		if s, err = o.calls.Status(o.t.Context(), "default", id); err == nil && s.Status != status {
			return fmt.Errorf("it is %+v", s)
		}
		return err
	})
	return s
}

func echo(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
	return &plugins.Result{Result: frame.Result{ContentType: "text/plain"}, Body: req.Body}, nil
}

func TestLookupFindsUnfinishedCallsOnlyOnRequest(t *testing.T) {
	t.Parallel()
	o := open(t, func(ctx context.Context, req *plugins.Call) (*plugins.Result, error) {
		if req.RequestID == "slow" {
			<-t.Context().Done()
		}
		return echo(ctx, req)
	})
	for id, status := range map[string]string{"quick": dispatch.StatusSucceeded, "slow": StatusRunning} {
		o.accept(id, func(c *dispatch.Submission) { c.Body = []byte(id) })
		o.until(id, status)
	}
	for _, unfinished := range []bool{false, true} {
		found, err := o.calls.Lookup(t.Context(), "default", []string{"slow", "unknown", "quick"}, unfinished)
		if err != nil || len(found) != 3 {
			t.Fatalf("got %v, %v", found, err)
		}
		if (found[0] != nil) != unfinished || found[1] != nil || string(found[2].Body) != "quick" {
			t.Errorf("with unfinished %v, got %+v", unfinished, found)
		}
	}
	if found, err := o.calls.Lookup(t.Context(), "other", []string{"slow", "quick"}, true); err != nil || found[0] != nil || found[1] != nil {
		t.Errorf("another app sees %v, %v", found, err)
	}
}

func TestAcceptedCallRunsAndKeepsItsResult(t *testing.T) {
	t.Parallel()
	o := open(t, echo)
	large := strings.Repeat("x", events.MaxInlineBody+1)
	for id, body := range map[string]string{"small": "event", "large": large} {
		o.accept(id, func(c *dispatch.Submission) { c.Body = []byte(body) })
		s := o.until(id, dispatch.StatusSucceeded)
		r, err := o.calls.OpenResponse(t.Context(), "default", &s.Result)
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(r)
		if err = errors.Join(err, r.Close()); err != nil || string(got) != body || s.Bytes != int64(len(body)) || s.ContentType != "text/plain" {
			t.Errorf("%s: %d bytes, %v, status %+v", id, len(got), err, s)
		}
	}
	if _, err := o.calls.Status(t.Context(), "other", "small"); !errors.Is(err, events.ErrNotFound) {
		t.Errorf("another app sees the call: %v", err)
	} else if text := err.Error(); !strings.HasPrefix(text, "app other has no call small") || !strings.Contains(text, "option app") {
		t.Errorf("the error lacks the app or the remedy: %v", err)
	}
	all, err := o.calls.List(t.Context(), "default", Query{Limit: 10})
	if err != nil || all.More || len(all.Calls) != 2 {
		t.Errorf("list %+v, %v", all, err)
	}
}

func TestFailedCallSaysWhy(t *testing.T) {
	t.Parallel()
	o := open(t, func(context.Context, *plugins.Call) (*plugins.Result, error) {
		return &plugins.Result{FunctionError: &plugins.FunctionError{Type: "Boom", Message: "no"}}, nil
	})
	o.accept("r1", nil)
	if s := o.until("r1", dispatch.StatusFailed); s.Attempts != 2 || !strings.Contains(s.Reason, "Boom") {
		t.Errorf("status %+v", s)
	}
}

func TestInvalidCallsAreRejectedUpFront(t *testing.T) {
	t.Parallel()
	o := open(t, echo)
	err := o.calls.Accept(t.Context(), "", &dispatch.Submission{Call: plugins.Call{Invoke: frame.Invoke{RequestID: "r", App: "default", Function: "g"}}})
	if !errors.Is(err, plugins.ErrNotFound) {
		t.Errorf("unknown function: %v", err)
	}
	if err := o.acceptAll("", "nonsense")[0]; !errors.Is(err, ErrRefused) {
		t.Errorf("event against the schema: %v", err)
	}
}

func TestDuplicateCallReturnsOriginalID(t *testing.T) {
	t.Parallel()
	o := open(t, echo)
	once := func(c *dispatch.Submission) { c.Dedup = "once" }
	if first, second := o.accept("r1", once), o.accept("r2", once); first != "r1" || second != "r1" {
		t.Errorf("accepted as %s and %s", first, second)
	}
}

func TestCancelledCallsStopOrNeverRun(t *testing.T) {
	t.Parallel()
	var ran sync.Map
	o := open(t, func(ctx context.Context, req *plugins.Call) (*plugins.Result, error) {
		ran.Store(req.RequestID, true)
		<-ctx.Done()
		return nil, plugins.ErrCanceled
	})
	// Four run concurrently and the rest wait.
	for i := range 6 {
		o.accept(fmt.Sprint("r", i), nil)
	}
	for i := range 4 {
		o.until(fmt.Sprint("r", i), StatusRunning)
	}
	for _, id := range []string{"r5", "r0"} {
		if err := o.calls.Cancel(t.Context(), "default", id); err != nil {
			t.Fatal(err)
		}
		o.until(id, dispatch.StatusCancelled)
	}
	if _, ok := ran.Load("r5"); ok {
		t.Error("a call ran although it was cancelled while it waited")
	}
	if err := o.calls.Cancel(t.Context(), "default", "r5"); !errors.Is(err, events.ErrNotFound) {
		t.Errorf("cancelled again: %v", err)
	}
}

func TestCallLookupIgnoresOtherQueues(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct{ name, queue string }{
		{"another app's call", events.Name(events.KindAsync, "other", "f")},
		{"an event of the same app", events.Name(events.KindQueue, "default", "q")},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			o := open(t, func(ctx context.Context, _ *plugins.Call) (*plugins.Result, error) {
				<-ctx.Done()
				return nil, plugins.ErrCanceled
			})
			// The other message arrives first and stays queued.
			other := &eventspb.Append{
				Queue: tc.queue, Message: events.Encode(&eventspb.Message{Id: "r"}),
				DelayMs: time.Hour.Milliseconds(),
			}
			if _, err := o.calls.cfg.Store.Commit(t.Context(), &eventspb.Txn{Appends: []*eventspb.Append{other}}); err != nil {
				t.Fatal(err)
			}
			if err := o.calls.Cancel(t.Context(), "default", "r"); !errors.Is(err, events.ErrNotFound) {
				t.Errorf("cancel before there is a call: %v", err)
			}
			o.accept("r", nil)
			o.until("r", StatusRunning)
			if err := o.calls.Cancel(t.Context(), "default", "r"); err != nil {
				t.Fatal(err)
			}
			o.until("r", dispatch.StatusCancelled)
			left, err := o.calls.cfg.Inspector.Browse(t.Context(), &eventspb.BrowseRequest{Queue: tc.queue})
			if err != nil || len(left.GetMessages()) != 1 {
				t.Errorf("the other queue has %v, %v", left, err)
			}
		})
	}
}

func TestCallThatRunsOnceNeverRunsLater(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		o := open(t, echo)
		const delay = 2 * time.Minute
		for id, once := range map[string]bool{"once": true, "ordinary": false} {
			call := &dispatch.Submission{Call: plugins.NewCall(id, "default", "f", "", nil), Once: once}
			late := &eventspb.Append{Queue: events.Name(events.KindAsync, "default", "f"), Message: events.Encode(call.Message(time.Now())), DelayMs: delay.Milliseconds()}
			if _, err := o.calls.cfg.Store.Commit(t.Context(), &eventspb.Txn{Appends: []*eventspb.Append{late}}); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(delay)
		o.until("ordinary", dispatch.StatusSucceeded)
		if s := o.until("once", dispatch.StatusFailed); s.Attempts != 0 {
			t.Errorf("it has run: %+v", s)
		}
	})
}

// Offer implements dispatch.Invoker. The test's function needs no place.
func (*fixture) Offer(*plugins.Call) (prefetch.Offer, bool) { return prefetch.Offer{}, false }

// Reserve implements dispatch.Invoker.
func (*fixture) Reserve(*plugins.Call) dispatch.Place { return nil }

func (*fixture) Fetch(_ context.Context, req *plugins.Call) (*plugins.Input, func(), error) {
	return req.Input, func() {}, nil
}
