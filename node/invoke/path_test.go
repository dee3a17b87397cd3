package invoke

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/prefetch"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/scheduler"
	"github.com/covey-dev/covey/test/testenv"
)

const self state.NodeID = "node-a"

// fixture is an invocation path with the real state and scheduler, and a fake executor
// and peer link.
type fixture struct {
	t     *testing.T
	store *statetest.Cluster
	path  *Path
	sched *scheduler.Scheduler

	placer  countingPlacer
	results atomic.Int64 // not yet released

	mu       sync.Mutex
	local    func(req *plugins.Call) (*plugins.Result, error)
	remote   func(node state.NodeID, call *plugins.Call) (*plugins.Result, error)
	load     capacity.Load
	asked    []string // the nodes asked, in order, with the attempt
	warmed   []int    // the instances that Warm was asked for
	stopping state.NodeID
	behind   *state.View // what this node knows, if it is not the newest
	noQuorum error

	roomOf executor.Key // from the latest call of Room
}

func (w *fixture) view() *state.View {
	if w.behind != nil {
		return w.behind
	}
	return w.store.View()
}

func newFixture(t *testing.T, config *clusterpb.VersionConfig) *fixture {
	t.Helper()
	w := &fixture{t: t, store: statetest.New(t)}
	w.local = func(*plugins.Call) (*plugins.Result, error) { return answer("local"), nil }
	w.remote = func(node state.NodeID, _ *plugins.Call) (*plugins.Result, error) {
		return &plugins.Result{Body: []byte("remote")}, nil
	}
	for _, id := range []state.NodeID{self, "node-b", "node-c"} {
		w.store.Node(id)
	}
	w.store.Deploy("default", "f", config)
	// No test reaches this limit, but with it every call takes a place that it must free.
	w.store.Do(&clusterpb.Command{Op: &clusterpb.Command_PutLimits{PutLimits: &clusterpb.PutLimits{App: "default", Limits: &clusterpb.Limits{MaxConcurrency: 100_000}}}})

	sc := scheduler.DefaultConfig()
	sc.Self = self
	sched, err := scheduler.New(sc)
	if err != nil {
		t.Fatal(err)
	}
	var nodes []scheduler.Node
	for _, m := range w.store.View().Members() {
		nodes = append(nodes, scheduler.Node{Member: m, Usable: true})
	}
	sched.SetNodes(nodes)
	w.sched = sched
	w.placer.Placer = sched
	w.path, err = NewPath(Config{
		Self: self, View: w.view, Consistent: func(context.Context) (*state.View, error) { return w.store.View(), w.noQuorum }, Placer: &w.placer, Local: w, Remote: w, Records: NewRecords(8), Clock: clock.System{},
		Budget: budget.New(1 << 30), Fleet: w, Closed: func() bool { return w.stopping == self },
		Logs: func(state.FunctionKey, string) []byte { return []byte("log line\n") },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(w.checkLeftovers)
	return w
}

func answer(body string) *plugins.Result {
	return &plugins.Result{Body: []byte(body), Steps: []plugins.Step{{Name: plugins.StepRun, Took: time.Millisecond}}}
}

// Alive implements assign.Fleet.
func (*fixture) Alive(state.NodeID) bool { return true }

// Draining implements assign.Fleet.
func (w *fixture) Draining(node state.NodeID) bool { return node == w.stopping }

// Invoke implements Local.
func (w *fixture) Invoke(_ context.Context, _ *executor.Spec, req *plugins.Call) (*plugins.Result, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.asked = append(w.asked, fmt.Sprintf("%s/%d", self, req.Attempt))
	return w.held(w.local(req))
}

// Load implements Local.
func (w *fixture) Load(executor.Key) capacity.Load {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.load
}

// Offer implements Local.
func (w *fixture) Offer(spec *executor.Spec) prefetch.Offer {
	w.roomOf = spec.Key
	return prefetch.Offer{Now: w.Load(spec.Key).Free}
}

// Reserve implements Local.
func (*fixture) Reserve(*executor.Spec) *executor.Place { return nil }

// Warm implements Local.
func (w *fixture) Warm(_ *executor.Spec, instances int) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.warmed = append(w.warmed, instances)
	return nil
}

// Call implements Remote.
func (w *fixture) Call(_ context.Context, node state.NodeID, call *plugins.Call) (*plugins.Result, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.asked = append(w.asked, fmt.Sprintf("%s/%d", node, call.Attempt))
	return w.held(w.remote(node, call))
}

func (w *fixture) invoke(req *plugins.Call) (*plugins.Result, error) {
	w.t.Helper()
	req.App = "default"
	if req.Function == "" {
		req.Function = "f"
	}
	resp, err := w.path.Invoke(w.t.Context(), req)
	w.t.Cleanup(resp.Release)
	return resp, err
}

func TestWarmCallRunsHere(t *testing.T) {
	t.Parallel()
	w := newFixture(t, nil)
	w.load = capacity.Load{Instances: 1, Free: 1}
	resp, err := w.invoke(&plugins.Call{Invoke: frame.Invoke{RequestID: "r1"}, WantLogs: true})
	if err != nil {
		t.Fatal(err)
	}
	if string(resp.Body) != "local" || resp.Node != string(self) || resp.Cold || resp.Attempts != 1 || string(resp.LogTail) != "log line\n" {
		t.Errorf("unexpected response %+v", resp)
	}
	rec, ok := w.path.cfg.Records.Find("r1")
	if !ok || rec.Outcome != "ok" || len(rec.Attempts) != 1 || rec.Attempts[0].Reason != "warm" || rec.Version != 1 {
		t.Errorf("record %+v, %v", rec, ok)
	}
	var names []string
	for _, s := range resp.Steps {
		names = append(names, s.Name)
	}
	if diff := cmp.Diff([]string{"place", "run"}, names); diff != "" {
		t.Error(diff)
	}
}

func TestInvalidStatusFailsTheCall(t *testing.T) {
	t.Parallel()
	for status, valid := range map[uint16]bool{0: true, 200: true, 599: true, 7: false, 101: false, 600: false} {
		w := newFixture(t, nil)
		w.load = capacity.Load{Instances: 1, Free: 1}
		w.local = func(*plugins.Call) (*plugins.Result, error) {
			return &plugins.Result{Result: frame.Result{Status: status}}, nil
		}
		if resp, err := w.invoke(&plugins.Call{}); err != nil || (resp.FunctionError == nil) != valid {
			t.Errorf("status %d: got %+v, %v", status, resp, err)
		}
	}
}

func TestRefusedCallIsSentElsewhereAsTheSameAttempt(t *testing.T) {
	t.Parallel()
	w := newFixture(t, nil)
	w.load = capacity.Load{Instances: 1, Free: 1}
	w.local = func(*plugins.Call) (*plugins.Result, error) { return nil, executor.ErrQueueFull }
	refusals := 0
	w.remote = func(node state.NodeID, _ *plugins.Call) (*plugins.Result, error) {
		if refusals++; refusals == 1 {
			return &plugins.Result{Load: &capacity.Load{Full: true}}, executor.ErrQueueFull
		}
		return &plugins.Result{}, nil
	}
	resp, err := w.invoke(&plugins.Call{})
	if err != nil {
		t.Fatal(err)
	}
	if len(w.asked) != 3 || w.asked[0] != "node-a/1" || resp.Attempts != 1 {
		t.Errorf("asked %v, attempts %d", w.asked, resp.Attempts)
	}
	seen := map[string]bool{}
	for _, a := range w.asked {
		if seen[a] || !strings.HasSuffix(a, "/1") {
			t.Errorf("asked %v: each node once, always as attempt 1", w.asked)
		}
		seen[a] = true
	}
}

func TestCrowdedNodesKeepTheCallWhenTheyMust(t *testing.T) {
	t.Parallel()
	w := newFixture(t, nil)
	w.load = capacity.Load{Instances: 1, InFlight: 1, Queued: 50, Busy: 9}
	w.remote = func(node state.NodeID, call *plugins.Call) (*plugins.Result, error) {
		load := &capacity.Load{Instances: 1, InFlight: 1, Busy: 2}
		if !call.Force {
			return &plugins.Result{Load: load}, errOverloaded
		}
		return &plugins.Result{Load: load}, nil
	}
	resp, err := w.invoke(&plugins.Call{Invoke: frame.Invoke{RequestID: "r"}})
	if err != nil {
		t.Fatal(err)
	}
	rec, _ := w.path.cfg.Records.Find("r")
	if resp.Node == string(self) || resp.Attempts != 1 || len(rec.Attempts) < 2 || rec.Attempts[0].Started {
		t.Errorf("asked %v: want another asked, and then one told to keep the call", w.asked)
	}
}

func TestCrowdedNodeRefusesWhatItNeedNotKeep(t *testing.T) {
	t.Parallel()
	w := newFixture(t, nil)
	call := &plugins.Call{Invoke: frame.Invoke{RequestID: "r", App: "default", Function: "f", Version: 1}}
	for _, c := range []struct {
		name string
		load capacity.Load
		must bool
		want bool
	}{
		{"free", capacity.Load{Instances: 1, Free: 1, Busy: 1}, false, true},
		{"no slot", capacity.Load{Instances: 1, InFlight: 1, Busy: 1}, false, false},
		{"no processor", capacity.Load{Instances: 1, Free: 1, Busy: 2}, false, false},
		{"must", capacity.Load{Instances: 1, InFlight: 1, Busy: 7}, true, true},
	} {
		w.load, call.Force = c.load, c.must
		resp, err := w.path.Serve(t.Context(), "node-b", call)
		resp.Release()
		if (err == nil) != c.want || (err != nil && (!errors.Is(err, scheduler.ErrOverloaded) || !errors.Is(err, plugins.ErrNotStarted))) {
			t.Errorf("%s: got %v", c.name, err)
		}
		if resp.Load.Busy != c.load.Busy {
			t.Errorf("%s: told busy %d, is %d", c.name, resp.Load.Busy, c.load.Busy)
		}
	}
}

func TestFullClusterIsBusy(t *testing.T) {
	t.Parallel()
	w := newFixture(t, nil)
	w.local = func(*plugins.Call) (*plugins.Result, error) { return nil, executor.ErrQueueFull }
	w.remote = func(state.NodeID, *plugins.Call) (*plugins.Result, error) {
		return &plugins.Result{Load: &capacity.Load{Full: true}}, executor.ErrQueueFull
	}
	_, err := w.invoke(&plugins.Call{Invoke: frame.Invoke{RequestID: "r"}})
	busy, ok := errors.AsType[*plugins.BusyError](err)
	if !ok || busy.RetryAfter <= 0 {
		t.Fatalf("got %v, want a BusyError with advice", err)
	}
	if len(w.asked) > maxSends {
		t.Errorf("asked %d times", len(w.asked))
	}
	if rec, _ := w.path.cfg.Records.Find("r"); rec.Outcome != "refused" || len(rec.Attempts) != len(w.asked) {
		t.Errorf("record %+v", rec)
	}
}

func TestCallWaitsHereWhenNoNodeHasMemory(t *testing.T) {
	t.Parallel()
	w := newFixture(t, nil)
	w.local = func(req *plugins.Call) (*plugins.Result, error) {
		if req.Wait {
			return answer("waited"), nil
		}
		return nil, executor.ErrNoCapacity
	}
	w.remote = func(state.NodeID, *plugins.Call) (*plugins.Result, error) {
		return &plugins.Result{Load: &capacity.Load{}}, executor.ErrNoCapacity
	}
	resp, err := w.invoke(&plugins.Call{Invoke: frame.Invoke{RequestID: "r"}})
	if err != nil || string(resp.Body) != "waited" {
		t.Fatalf("got %+v, %v", resp, err)
	}
	rec, _ := w.path.cfg.Records.Find("r")
	last := rec.Attempts[len(rec.Attempts)-1]
	if last.Reason != "wait" || last.Node != string(self) || len(rec.Attempts) < 2 {
		t.Errorf("attempts %+v: want the others asked before this node waits", rec.Attempts)
	}
	w.local = func(*plugins.Call) (*plugins.Result, error) { return nil, executor.ErrNoCapacity }
	if _, err := w.invoke(&plugins.Call{}); !errors.As(err, new(*plugins.BusyError)) {
		t.Errorf("in vain: got %v", err)
	}
}

// errLost is a link that broke after the call's last byte.
var errLost = errors.New("link broke")

func TestUnknownOutcomeIsRepeatedOnlyIfIdempotent(t *testing.T) {
	t.Parallel()
	for _, idempotent := range []bool{false, true} {
		t.Run(fmt.Sprintf("idempotent=%v", idempotent), func(t *testing.T) {
			t.Parallel()
			w := newFixture(t, &clusterpb.VersionConfig{Idempotent: idempotent})
			w.load = capacity.Load{Instances: 1, Free: 1}
			failures := 1
			lose := func() error {
				if failures--; failures >= 0 {
					return errLost
				}
				return nil
			}
			w.local = func(*plugins.Call) (*plugins.Result, error) {
				if err := lose(); err != nil {
					return nil, err
				}
				return answer("again"), nil
			}
			resp, err := w.invoke(&plugins.Call{})
			if !idempotent {
				unknown, ok := errors.AsType[*plugins.UnknownOutcomeError](err)
				if !ok || !errors.Is(unknown, errLost) || len(w.asked) != 1 {
					t.Fatalf("got %v after asking %v, want an unknown outcome after one", err, w.asked)
				}
				return
			}
			if err != nil || resp.Attempts != 2 || len(w.asked) != 2 || !strings.HasSuffix(w.asked[1], "/2") {
				t.Errorf("got %v after asking %v, want the second attempt to answer", err, w.asked)
			}
		})
	}
}

func TestAttemptsGoOnFromEarlierOnes(t *testing.T) {
	t.Parallel()
	w := newFixture(t, nil)
	w.load = capacity.Load{Instances: 1, Free: 1}
	resp, err := w.invoke(&plugins.Call{Invoke: frame.Invoke{RequestID: "r"}, Event: &plugins.Event{Queue: "queue/default/q", Earlier: 4}})
	if err != nil || resp.Attempts != 1 || w.asked[0] != "node-a/5" {
		t.Fatalf("got %v after asking %v, want the function to see its fifth attempt", err, w.asked)
	}
	if rec, _ := w.path.cfg.Records.Find("r"); rec.Queue != "queue/default/q" || rec.EarlierAttempts != 4 {
		t.Errorf("record %+v", rec)
	}
}

func TestPoisonousEventStopsBeingRepeated(t *testing.T) {
	t.Parallel()
	w := newFixture(t, &clusterpb.VersionConfig{Idempotent: true})
	w.local = func(*plugins.Call) (*plugins.Result, error) { return nil, errLost }
	w.remote = func(state.NodeID, *plugins.Call) (*plugins.Result, error) { return nil, errLost }
	_, err := w.invoke(&plugins.Call{})
	if _, ok := errors.AsType[*plugins.UnknownOutcomeError](err); !ok || len(w.asked) != maxUnknown+1 {
		t.Errorf("got %v after asking %v, want an unknown outcome after %d", err, w.asked, maxUnknown+1)
	}
}

func TestFunctionErrorIsAnAnswer(t *testing.T) {
	t.Parallel()
	w := newFixture(t, nil)
	w.load = capacity.Load{Instances: 1, Free: 1}
	for _, c := range []struct {
		err  error
		want plugins.FunctionError
	}{
		{&plugins.FunctionError{Type: "Bad", Message: "input"}, plugins.FunctionError{Type: "Bad", Message: "input"}},
		{&plugins.ExitError{Cause: io.EOF}, plugins.FunctionError{Type: "Runtime.ExitError", Message: "EOF", Unhandled: true}},
	} {
		w.local = func(*plugins.Call) (*plugins.Result, error) { return answer(""), c.err }
		resp, err := w.invoke(&plugins.Call{})
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(&c.want, resp.FunctionError); diff != "" {
			t.Error(diff)
		}
	}
}

func TestFinalErrorsAreNotRepeated(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		err  error
		is   func(error) bool
	}{
		{"timeout", plugins.ErrTimeout, func(err error) bool { return errors.Is(err, plugins.ErrTimeout) }},
		{"too large", fmt.Errorf("%w: %w", frame.ErrTooLarge, plugins.ErrNotStarted), func(err error) bool { return errors.Is(err, frame.ErrTooLarge) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			w := newFixture(t, &clusterpb.VersionConfig{Idempotent: true})
			w.load = capacity.Load{Instances: 1, Free: 1}
			w.local = func(*plugins.Call) (*plugins.Result, error) { return nil, c.err }
			_, err := w.invoke(&plugins.Call{})
			if !c.is(err) || len(w.asked) != 1 {
				t.Errorf("got %v after asking %v", err, w.asked)
			}
		})
	}
}

func TestFailedStartIsTriedOnAnotherNode(t *testing.T) {
	t.Parallel()
	key := executor.Key{App: "default", Function: "f", Version: 1}
	for text, failure := range map[string]error{
		"traceback": &executor.StartError{Key: key, Reason: "bad config", Log: "traceback", Err: &plugins.InitError{}},
		"segfault":  &executor.CrashLoopError{Key: key, Reason: "segfault"},
	} {
		for _, elsewhere := range []error{nil, failure, executor.ErrDraining} {
			w := newFixture(t, nil)
			w.load = capacity.Load{Instances: 1, Free: 1}
			w.local = func(*plugins.Call) (*plugins.Result, error) { return nil, failure }
			w.remote = func(state.NodeID, *plugins.Call) (*plugins.Result, error) { return new(plugins.Result), elsewhere }
			_, err := w.invoke(&plugins.Call{})
			right := err == nil
			if elsewhere != nil {
				right = isStart(text)(err)
			}
			if !right || len(w.asked) < 2 {
				t.Errorf("%s, and %v elsewhere: got %v after asking %v", text, elsewhere, err, w.asked)
			}
		}
	}
}

func isStart(text string) func(error) bool {
	return func(err error) bool {
		start, ok := errors.AsType[*plugins.StartError](err)
		return ok && strings.Contains(start.Reason, text)
	}
}

func TestNoOtherNodeIsAskedAfterTheDeadline(t *testing.T) {
	t.Parallel()
	w := newFixture(t, nil)
	w.load = capacity.Load{Instances: 1, Free: 1}
	deadline := time.Now().Add(20 * time.Millisecond)
	w.local = func(req *plugins.Call) (*plugins.Result, error) {
		if !req.Deadline.Equal(deadline) {
			t.Errorf("the executor got the deadline %v, want %v", req.Deadline, deadline)
		}
		time.Sleep(time.Until(deadline))
		return nil, fmt.Errorf("waited: %w: %w", context.DeadlineExceeded, plugins.ErrNotStarted)
	}
	_, err := w.invoke(&plugins.Call{Deadline: deadline})
	if !errors.Is(err, plugins.ErrTimeout) || len(w.asked) != 1 {
		t.Errorf("got %v after asking %v", err, w.asked)
	}
}

func TestRefusalsBeforePlacement(t *testing.T) {
	t.Parallel()
	w := newFixture(t, nil)
	if _, err := w.invoke(&plugins.Call{Invoke: frame.Invoke{Function: "nope"}}); !errors.Is(err, plugins.ErrNotFound) {
		t.Errorf("unknown function: %v", err)
	}
	if _, err := w.invoke(&plugins.Call{Qualifier: "7"}); !errors.Is(err, plugins.ErrNotFound) || err.Error() != "cannot call default/f: no such version" {
		t.Errorf("unknown version: %v", err)
	}
	if _, err := w.invoke(&plugins.Call{Invoke: frame.Invoke{Depth: plugins.MaxDepth + 1}}); !errors.Is(err, plugins.ErrTooDeep) {
		t.Errorf("too deep: %v", err)
	}
	w.stopping = self
	if _, err := w.invoke(&plugins.Call{}); !errors.Is(err, plugins.ErrDraining) {
		t.Errorf("draining: %v", err)
	}
	if len(w.asked) != 0 {
		t.Errorf("asked %v", w.asked)
	}
}

func TestNameDeployedElsewhereAMomentAgoIsFound(t *testing.T) {
	t.Parallel()
	w := newFixture(t, nil)
	w.load = capacity.Load{Instances: 1, Free: 1}
	w.behind = state.New().View()
	if _, err := w.invoke(&plugins.Call{}); err != nil {
		t.Errorf("with a quorum: %v", err)
	}
	w.noQuorum = errors.New("no leader")
	if _, err := w.invoke(&plugins.Call{}); !errors.Is(err, plugins.ErrNotFound) {
		t.Errorf("without a quorum: %v, want what this node knows", err)
	}
}

func TestServeRefusesWhatThisNodeDoesNotKnow(t *testing.T) {
	t.Parallel()
	w := newFixture(t, nil)
	_, err := w.path.Serve(t.Context(), "node-b", &plugins.Call{Invoke: frame.Invoke{App: "default", Function: "f", Version: 9}})
	if !errors.Is(err, plugins.ErrNotStarted) {
		t.Errorf("got %v, want a refusal that may be sent elsewhere", err)
	}
}

func TestServeCatchesUpWithANewFunction(t *testing.T) {
	t.Parallel()
	w := newFixture(t, nil)
	stale := w.store.View()
	w.path.cfg.View = func() *state.View { return stale }
	w.store.Deploy("default", "new", nil)
	result, err := w.path.Serve(t.Context(), "node-b", &plugins.Call{Invoke: frame.Invoke{App: "default", Function: "new", Version: 1}, Force: true})
	if err != nil {
		t.Fatal(err)
	}
	result.Release()
}

func TestAppLimitsBound(t *testing.T) {
	t.Parallel()
	w := newFixture(t, nil)
	w.load = capacity.Load{Instances: 1, Free: 1}
	w.store.Do(&clusterpb.Command{Op: &clusterpb.Command_PutLimits{PutLimits: &clusterpb.PutLimits{App: "default", Limits: &clusterpb.Limits{MaxConcurrency: 1}}}})
	first, err := w.path.Invoke(t.Context(), &plugins.Call{Invoke: frame.Invoke{App: "default", Function: "f"}})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.invoke(&plugins.Call{}); err == nil {
		t.Error("a second call ran at the same time")
	}
	first.Release()
	if _, err := w.invoke(&plugins.Call{}); err != nil {
		t.Errorf("after the first call's release: %v", err)
	}
}

func TestRecordsForgetTheOldest(t *testing.T) {
	t.Parallel()
	rs := NewRecords(2)
	for _, id := range []string{"a", "b", "b", "c"} {
		rs.Add(wire.Record{RequestID: id})
	}
	for id, want := range map[string]bool{"a": false, "b": true, "c": true} {
		if _, ok := rs.Find(id); ok != want {
			t.Errorf("found %s: %v", id, ok)
		}
	}
}

func BenchmarkInvokeLocal(b *testing.B) {
	w := newFixture(&testing.T{}, nil)
	w.load = capacity.Load{Instances: 1, Free: 1}
	w.local = func(*plugins.Call) (*plugins.Result, error) {
		resp := new(plugins.Result)
		resp.AddStep(plugins.StepRun, time.Millisecond)
		return resp, nil
	}
	ctx := context.Background()
	req := &plugins.Call{Invoke: frame.Invoke{RequestID: "r", App: "default", Function: "f"}}
	b.ReportAllocs()
	for b.Loop() {
		w.asked = w.asked[:0]
		r, err := w.path.Invoke(ctx, req)
		if err != nil {
			b.Fatal(err)
		}
		r.Release()
	}
}

func TestFloodOfRefusalsIsDelayed(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		w := newFixture(t, &clusterpb.VersionConfig{Rate: &clusterpb.Rate{PerSecond: 1}})
		w.load = capacity.Load{Instances: 1, Free: 1}
		began, calls := time.Now(), 0
		for ; time.Since(began) == 0 && calls < 2*refusalBurst; calls++ {
			_, _ = w.invoke(&plugins.Call{})
		}
		// One call runs, and the one after the burst is delayed.
		if took := time.Since(began); calls != refusalBurst+2 || took > retryAfter {
			t.Errorf("call %d was delayed by %v", calls, took)
		}
	})
}

// The dispatcher splits a batch only if it is sure that the call did not start.
func TestOversizedPayloadDoesNotStart(t *testing.T) {
	t.Parallel()
	w := newFixture(t, nil)
	w.store.Do(&clusterpb.Command{Op: &clusterpb.Command_PutLimits{PutLimits: &clusterpb.PutLimits{App: "default", Limits: &clusterpb.Limits{BodyBytes: 1}}}})
	if _, err := w.invoke(&plugins.Call{Body: []byte("xx")}); !errors.Is(err, frame.ErrTooLarge) || !errors.Is(err, plugins.ErrNotStarted) {
		t.Errorf("got %v", err)
	}
}

// A second attempt would lack the steps that the first has recorded, and run them again.
func TestReplayIsNotRepeatedEvenIfIdempotent(t *testing.T) {
	t.Parallel()
	w := newFixture(t, &clusterpb.VersionConfig{Idempotent: true, Durable: true})
	w.load = capacity.Load{Instances: 1, Free: 1}
	w.local = func(*plugins.Call) (*plugins.Result, error) { return nil, errLost }
	if _, err := w.invoke(&plugins.Call{Replay: true}); !errors.Is(err, errLost) || len(w.asked) != 1 {
		t.Errorf("got %v after asking %v, want an unknown outcome after one", err, w.asked)
	}
}

func TestRateLimitsTheStartsOfExecutionsAndNotTheirReplays(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		w := newFixture(t, &clusterpb.VersionConfig{Durable: true, Rate: &clusterpb.Rate{PerSecond: 1, Burst: 1}})
		w.load = capacity.Load{Instances: 1, Free: 1}
		w.path.cfg.Durable = func(context.Context, *state.Version, *plugins.Call) (*plugins.Result, error) {
			return answer("started"), nil
		}
		_, first := w.invoke(&plugins.Call{})
		_, second := w.invoke(&plugins.Call{})
		if _, replay := w.invoke(&plugins.Call{Replay: true}); first != nil || second == nil || replay != nil {
			t.Errorf("got %v, %v and %v; want only the second start refused", first, second, replay)
		}
	})
}

func TestLimitersEndWithTheirAppAndFunction(t *testing.T) {
	t.Parallel()
	w := newFixture(t, &clusterpb.VersionConfig{Rate: &clusterpb.Rate{PerSecond: 1, Burst: 1}})
	w.load = capacity.Load{Instances: 1, Free: 1}
	w.store.Do(&clusterpb.Command{Op: &clusterpb.Command_PutLimits{PutLimits: &clusterpb.PutLimits{App: "default", Limits: &clusterpb.Limits{MaxConcurrency: 1}}}})
	if _, err := w.invoke(&plugins.Call{}); err != nil {
		t.Fatal(err)
	}
	kept := func(want bool) {
		t.Helper()
		w.path.ForgetDeleted()
		_, app := w.path.limits.apps.Load(state.AppName("default"))
		_, function := w.path.limits.rates.Load(rateKey{function: state.FunctionKey{App: "default", Name: "f"}})
		if app != want || function != want {
			t.Errorf("the app has a limiter: %v, the function: %v, want %v", app, function, want)
		}
	}
	kept(true)
	w.path.cfg.View = statetest.New(t).View
	kept(false)
}

func TestNestedCallOfABacklogStaysMarked(t *testing.T) {
	t.Parallel()
	w := newFixture(t, nil)
	var marked []bool
	w.local = func(call *plugins.Call) (*plugins.Result, error) {
		marked = append(marked, call.Backlog)
		return answer("local"), nil
	}
	w.load = capacity.Load{Instances: 1, Free: 1}
	for _, caller := range []string{"default/batch:7", "default/web:1"} {
		call := plugins.NewCall("", "default", "f", "", nil)
		call.Depth, call.Caller = 1, caller
		call.Backlog = caller == "default/batch:7"
		if _, err := w.released(w.path.Invoke(t.Context(), &call)); err != nil {
			t.Fatal(err)
		}
	}
	if diff := cmp.Diff([]bool{true, false}, marked); diff != "" {
		t.Error(diff)
	}
}

func (*fixture) Fetch(_ context.Context, _ *executor.Spec, req *plugins.Call) (*plugins.Input, func(), error) {
	return req.Input, func() {}, nil
}
