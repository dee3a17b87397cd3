package peer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/test/testenv"
)

func TestCallCarriesEverythingBothWays(t *testing.T) {
	t.Parallel()
	n := newNetwork()
	want := plugins.Result{
		Result: frame.Result{ContentType: "text/plain", Status: 201, Attributes: frame.Attributes{{Name: "k", Value: "v"}}},
		Body:   []byte("output"),
		Cold:   true,
		Load: &capacity.Load{
			InFlight: 1, Queued: 2, Free: 3, Instances: 4, Starting: 5, Busy: 7, Full: true, Taken: 8, LongLived: 1,
			Cost: capacity.Cost{Call: time.Second, CPU: time.Millisecond, Start: time.Minute, Weight: 0.25, Serial: true, Trickle: true},
		},
		Steps:   []plugins.Step{{Name: "queue", Took: time.Millisecond}, {Name: "run", Took: 2 * time.Millisecond}},
		Usage:   plugins.Usage{Billed: time.Second, Init: 2, CPU: 3 * time.Microsecond, MemoryLimit: 4, MemoryPeak: 5, BytesIn: 6, BytesOut: 7},
		LogTail: []byte("a line"),
	}
	want.Usage.Init = 2 * time.Microsecond
	var got plugins.Call
	var from state.NodeID
	n.start(t, "b", func(_ context.Context, id state.NodeID, c *plugins.Call) (*plugins.Result, error) {
		got, from = *c, id
		got.Body = bytes.Clone(c.Body)
		got.Deadline = time.Time{} // does not travel
		r := want
		return &r, nil
	})
	a := n.start(t, "a", echo)

	call := newCall("input")
	call.Remaining, call.Trace, call.Depth, call.WantLogs, call.Force = time.Second, "00-1", 3, true, true
	call.Event = &plugins.Event{Queue: "queue/default/q"}
	call.Attributes = frame.Attributes{{Name: "path", Value: "/x"}}
	reply, err := a.Call(t.Context(), "b", call)
	if err != nil {
		t.Fatal(err)
	}
	defer reply.Release()
	if from != "a" {
		t.Errorf("the handler saw node %q, want a", from)
	}
	if diff := cmp.Diff(*call, got); diff != "" {
		t.Errorf("call differs (-sent +served):\n%s", diff)
	}
	opts := cmp.FilterPath(func(p cmp.Path) bool {
		switch p.Last().String() {
		case ".steps", ".release", ".released", ".reply":
			return true
		}
		return false
	}, cmp.Ignore())
	if diff := cmp.Diff(want, *reply, opts); diff != "" {
		t.Errorf("reply differs (-served +got):\n%s", diff)
	}
}

func TestBodiesOfAllSizesArriveWhole(t *testing.T) {
	t.Parallel()
	n := newNetwork()
	n.start(t, "b", echo)
	a := n.start(t, "a", echo)
	var callers sync.WaitGroup
	for _, size := range []int{0, 1, 100, 32<<10 - 1, 32 << 10, 1 << 20, 1<<20 + 1, 6 << 20} {
		for range 3 {
			callers.Go(func() {
				body := bytes.Repeat([]byte{byte(size), 7, 9}, size/3+1)[:size]
				call := newCall("")
				call.Body = body
				reply, err := a.Call(t.Context(), "b", call)
				if err != nil {
					t.Errorf("%d bytes: %v", size, err)
					return
				}
				defer reply.Release()
				if !bytes.Equal(reply.Body, body) {
					t.Errorf("%d bytes came back as %d others", size, len(reply.Body))
				}
			})
		}
	}
	callers.Wait()
}

func TestBodyOverTheLimitIsRefusedHere(t *testing.T) {
	t.Parallel()
	n := newNetwork()
	n.start(t, "b", echo)
	a := n.start(t, "a", echo, func(c *Config) { c.BodyMax = 10 })
	_, err := a.Call(t.Context(), "b", newCall("eleven byte"))
	if !errors.Is(err, ErrTooLarge) || !errors.Is(err, ErrNotStarted) {
		t.Errorf("got %v, want ErrTooLarge that did not start", err)
	}
}

// A limit must look the same as on one node, or the caller would try again.
func TestLimitsKeepTheirErrorsAcrossTheLink(t *testing.T) {
	t.Parallel()
	n := newNetwork()
	n.start(t, "b", func(_ context.Context, _ state.NodeID, call *plugins.Call) (*plugins.Result, error) {
		switch string(call.Body) {
		case "body":
			return &plugins.Result{Body: make([]byte, 2<<20)}, nil
		case "head":
			return &plugins.Result{Result: frame.Result{ContentType: strings.Repeat("x", frame.MaxHead)}, Stream: io.NopCloser(strings.NewReader("x"))}, nil
		}
		return nil, errors.Join(frame.ErrTooLarge, ErrNotStarted)
	})
	a := n.start(t, "a", echo, func(c *Config) { c.BodyMax = 1 << 20 })
	for _, part := range []string{"body", "head"} {
		reply, err := a.Call(t.Context(), "b", newCall(part))
		reply.Release()
		if failure, _ := errors.AsType[*plugins.FunctionError](err); !failure.TooLarge() {
			t.Errorf("for a response with a large %s, got %v", part, err)
		}
	}
	for _, size := range []int{1, 2 << 20} { // refused there, and here
		reply, err := a.Call(t.Context(), "b", newCall(strings.Repeat("x", size)))
		reply.Release()
		if !errors.Is(err, frame.ErrTooLarge) || !errors.Is(err, ErrNotStarted) {
			t.Errorf("for a request of %d bytes, got %v", size, err)
		}
	}
}

func TestRefusalCarriesTheLoad(t *testing.T) {
	t.Parallel()
	n := newNetwork()
	n.start(t, "b", func(context.Context, state.NodeID, *plugins.Call) (*plugins.Result, error) {
		return &plugins.Result{Load: &capacity.Load{Queued: 9, Full: true}}, executor.ErrQueueFull
	})
	a := n.start(t, "a", echo)
	reply, err := a.Call(t.Context(), "b", newCall("x"))
	if !errors.Is(err, executor.ErrQueueFull) || !errors.Is(err, ErrNotStarted) {
		t.Fatalf("got %v, want ErrQueueFull", err)
	}
	defer reply.Release()
	if reply == nil || reply.Load == nil || !reply.Load.Full || reply.Load.Queued != 9 {
		t.Errorf("the refusal came without the load: %+v", reply)
	}
}

func TestCancelReachesTheHandler(t *testing.T) {
	t.Parallel()
	n := newNetwork()
	started, cancelled := make(chan struct{}), make(chan error, 1)
	n.start(t, "b", func(ctx context.Context, _ state.NodeID, _ *plugins.Call) (*plugins.Result, error) {
		close(started)
		<-ctx.Done()
		cancelled <- ctx.Err()
		return nil, ctx.Err()
	})
	a := n.start(t, "a", echo)
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-started
		cancel()
	}()
	_, err := a.Call(ctx, "b", newCall("x"))
	if !errors.Is(err, context.Canceled) || errors.Is(err, ErrNotStarted) {
		t.Errorf("got %v, want cancelled with an unknown outcome", err)
	}
	if err := <-cancelled; !errors.Is(err, context.Canceled) {
		t.Errorf("the handler's context ended with %v", err)
	}
}

func TestDisconnectIsSignalledAndTheResultStillArrives(t *testing.T) {
	t.Parallel()
	n := newNetwork()
	ctx, disconnect := context.WithCancel(t.Context())
	n.start(t, "b", func(ctx context.Context, _ state.NodeID, _ *plugins.Call) (*plugins.Result, error) {
		disconnect()
		<-ctx.Done()
		return &plugins.Result{Body: []byte("recorded")}, nil
	})
	call := newCall("x")
	call.RunToEnd = true
	reply, err := n.start(t, "a", echo).Call(ctx, "b", call)
	defer reply.Release()
	if err != nil || string(reply.Body) != "recorded" {
		t.Errorf("got %+v, %v", reply, err)
	}
}

func TestDeadlineTravelsAsRemainingTime(t *testing.T) {
	t.Parallel()
	n := newNetwork()
	var remaining time.Duration
	n.start(t, "b", func(_ context.Context, _ state.NodeID, c *plugins.Call) (*plugins.Result, error) {
		remaining = c.Remaining
		if left := time.Until(c.Deadline); left > time.Minute || left < 50*time.Second {
			t.Errorf("the handler's deadline is in %v", left)
		}
		return &plugins.Result{}, nil
	})
	a := n.start(t, "a", echo)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	call := newCall("x")
	reply, err := a.Call(ctx, "b", call)
	if err != nil {
		t.Fatal(err)
	}
	reply.Release()
	if remaining > time.Minute || remaining < 50*time.Second {
		t.Errorf("remaining is %v, want just under a minute", remaining)
	}
	if call.Remaining != 0 {
		t.Errorf("the caller's call was changed: remaining %v", call.Remaining)
	}
}

func TestNobodyWaitsLongerThanTheDeadline(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		n := newNetwork()
		n.pipes = true
		cancelled := make(chan error, 1)
		n.start(t, "b", func(ctx context.Context, _ state.NodeID, _ *plugins.Call) (*plugins.Result, error) {
			<-ctx.Done()
			cancelled <- ctx.Err()
			return nil, ctx.Err()
		})
		a := n.start(t, "a", echo)
		call := newCall("x")
		call.Remaining, call.Deadline = time.Minute, time.Now().Add(300*time.Millisecond)
		_, err := a.Call(t.Context(), "b", call)
		if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrNotStarted) {
			t.Errorf("got %v, want a deadline with an unknown outcome", err)
		}
		if err := <-cancelled; !errors.Is(err, context.Canceled) {
			t.Errorf("the handler's context ended with %v", err)
		}
	})
}

func TestTimeoutOfTheOtherSideIsItsOwnError(t *testing.T) {
	t.Parallel()
	n := newNetwork()
	n.start(t, "b", func(_ context.Context, _ state.NodeID, c *plugins.Call) (*plugins.Result, error) {
		time.Sleep(time.Until(c.Deadline))
		return nil, plugins.ErrTimeout
	})
	a := n.start(t, "a", echo)
	call := newCall("x")
	call.Remaining = 5 * time.Millisecond
	_, err := a.Call(t.Context(), "b", call)
	if !errors.Is(err, plugins.ErrTimeout) || errors.Is(err, ErrNotStarted) {
		t.Errorf("got %v, want ErrTimeout", err)
	}
}

// slowStream yields n pieces and then err.
type slowStream struct {
	n      int
	err    error
	closed chan struct{}
}

func (s *slowStream) Read(b []byte) (int, error) {
	if s.n == 0 {
		return 0, s.err
	}
	s.n--
	return copy(b, strings.Repeat("s", 64<<10)), nil
}

func (s *slowStream) Close() error {
	close(s.closed)
	return nil
}

func TestStreamsFlowAndEnd(t *testing.T) {
	t.Parallel()
	boom := &plugins.FunctionError{Type: "Boom", Message: "half-way"}
	for _, tc := range []struct {
		name string
		end  error
	}{{"well", io.EOF}, {"with a function error", boom}, {"with a refusal", executor.ErrQueueFull}} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			n := newNetwork()
			closed := make(chan struct{})
			n.start(t, "b", func(context.Context, state.NodeID, *plugins.Call) (*plugins.Result, error) {
				return &plugins.Result{Stream: &slowStream{n: 100, err: tc.end, closed: closed}}, nil
			})
			a := n.start(t, "a", echo)
			reply, err := a.Call(t.Context(), "b", newCall("x"))
			if err != nil {
				t.Fatal(err)
			}
			got, err := io.Copy(io.Discard, reply.Stream)
			if want := int64(100 * streamBuffer); got != want {
				t.Errorf("read %d bytes, want %d", got, want)
			}
			if errors.Is(err, ErrNotStarted) {
				t.Errorf("a stream that began is said not to have started: %v", err)
			}
			if fe, ok := errors.AsType[*plugins.FunctionError](err); errors.Is(tc.end, boom) && (!ok || fe.Type != "Boom") {
				t.Errorf("stream ended with %v, want the function's error", err)
			}
			if (err == nil) != errors.Is(tc.end, io.EOF) {
				t.Errorf("stream ended with %v after %v", err, tc.end)
			}
			reply.Release()
			<-closed
		})
	}
}

func TestStreamGivenUpIsCancelledThere(t *testing.T) {
	t.Parallel()
	n := newNetwork()
	closed := make(chan struct{})
	n.start(t, "b", func(context.Context, state.NodeID, *plugins.Call) (*plugins.Result, error) {
		return &plugins.Result{Stream: &slowStream{n: 1 << 30, err: io.EOF, closed: closed}}, nil
	})
	a := n.start(t, "a", echo)
	reply, err := a.Call(t.Context(), "b", newCall("x"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(reply.Stream, make([]byte, 10)); err != nil {
		t.Fatal(err)
	}
	reply.Release()
	<-closed
	if got := a.peers["b"].inFlight.Load(); got != 0 {
		t.Errorf("%d calls are still counted", got)
	}
}

func TestTooManyCallsAreRefused(t *testing.T) {
	t.Parallel()
	n := newNetwork()
	hold := make(chan struct{})
	var seen counter
	n.start(t, "b", seen.wrap(func(ctx context.Context, _ state.NodeID, _ *plugins.Call) (*plugins.Result, error) {
		<-hold
		return &plugins.Result{}, nil
	}))
	a := n.start(t, "a", echo, func(c *Config) { c.InFlightMax = 2 })
	var callers sync.WaitGroup
	for range 2 {
		callers.Go(func() {
			if r, err := a.Call(t.Context(), "b", newCall("x")); err != nil {
				t.Error(err)
			} else {
				r.Release()
			}
		})
	}
	testenv.Poll(t, func() error {
		if seen.n.Load() < 2 {
			return errors.New("not both serving")
		}
		return nil
	})
	if _, err := a.Call(t.Context(), "b", newCall("x")); !errors.Is(err, ErrBusy) || !errors.Is(err, ErrNotStarted) {
		t.Errorf("third call: got %v, want ErrBusy", err)
	}
	close(hold)
	callers.Wait()
}

func TestDrainingIsToldAndTakenBack(t *testing.T) {
	t.Parallel()
	n := newNetwork()
	b := n.start(t, "b", echo)
	var st states
	a := n.start(t, "a", echo, func(c *Config) { c.OnState = st.record })
	mustCall(t, a, "b")
	st.wait(t, "b:true")
	b.Drain(true)
	st.wait(t, "b:false")
	if _, err := a.Call(t.Context(), "b", newCall("x")); !errors.Is(err, ErrDraining) || !errors.Is(err, ErrNotStarted) {
		t.Errorf("got %v, want ErrDraining", err)
	}
	b.Drain(false)
	st.wait(t, "b:true")
	mustCall(t, a, "b")
}

func TestDrainingNodeClosesOnlyOnceItsCallersHaveTheirAnswers(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 2 << 20} { // a large call takes a lane
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			n, started := newNetwork(), make(chan struct{})
			b := n.start(t, "b", func(context.Context, state.NodeID, *plugins.Call) (*plugins.Result, error) {
				close(started)
				time.Sleep(100 * time.Millisecond) // sleeps so that a node that does not wait closes first
				return &plugins.Result{}, nil
			})
			a := n.start(t, "a", echo)
			var stopping sync.WaitGroup
			defer stopping.Wait()
			stopping.Go(func() {
				<-started
				b.Drain(true)
				b.AwaitCallers(t.Context())
				for _, s := range b.inboundSessions() {
					_ = s.Close()
				}
			})
			reply, err := a.Call(t.Context(), "b", newCall(strings.Repeat("x", size)))
			if reply.Release(); err != nil {
				t.Errorf("a call of %d bytes: %v", size, err)
			}
		})
	}
}

func mustCall(t testing.TB, l *Link, node state.NodeID) {
	t.Helper()
	reply, err := l.Call(t.Context(), node, newCall("hello"))
	if err != nil {
		t.Fatal(err)
	}
	defer reply.Release()
	if string(reply.Body) != "hello" {
		t.Fatalf("got %q", reply.Body)
	}
}

func TestCallOverTheBudgetDoesNotStart(t *testing.T) {
	t.Parallel()
	n, b := newNetwork(), budget.New(1<<20)
	n.start(t, "b", echo, func(c *Config) { c.Budget = b })
	a := n.start(t, "a", echo)
	for _, size := range []int{600 << 10, 3 << 20, 100 << 10} {
		reply, err := a.Call(t.Context(), "b", newCall(strings.Repeat("x", size)))
		reply.Release()
		if fits := size < 512<<10; fits && err != nil || !fits && !errors.Is(err, ErrNotStarted) {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
	testenv.Until(t, "everything is released", func() bool { return b.Used() == 0 })
}

func TestOnlyAFewPingsAreFreeOfTheBudget(t *testing.T) {
	t.Parallel()
	b := budget.New(1 << 20)
	reserve := (&Link{cfg: Config{Budget: b}}).reserver("a")
	for range 2 { // the first round's places come back
		var releases []func()
		for range freePings + 1 {
			release, err := reserve(frame.HostCallRequest, nil, frame.CallMemory)
			if err != nil {
				t.Fatal(err)
			}
			releases = append(releases, release)
		}
		if b.Used() != frame.CallMemory {
			t.Errorf("%d bytes are charged, want those of one call", b.Used())
		}
		for _, release := range releases {
			release()
		}
	}
}

func TestAnUploadSurvivesARefusalAndCarriesItsTrailer(t *testing.T) {
	t.Parallel()
	n := newNetwork()
	n.start(t, "full", func(context.Context, state.NodeID, *plugins.Call) (*plugins.Result, error) {
		return nil, executor.ErrQueueFull
	})
	n.start(t, "b", func(_ context.Context, _ state.NodeID, c *plugins.Call) (*plugins.Result, error) {
		body, err := io.ReadAll(c.Upload)
		return &plugins.Result{Stream: io.NopCloser(bytes.NewReader(body)), Trailer: c.Upload.Trailer}, err
	})
	a, call, body := n.start(t, "a", echo), newCall(""), strings.Repeat("abc", bodyWindow)
	call.Proxied = true
	call.Upload = &plugins.Upload{Source: strings.NewReader(body), Length: -1, Trailer: plugins.Attributes{{Name: "Sum", Value: "1"}}}
	reply, err := a.Call(t.Context(), "full", call)
	if reply.Release(); !errors.Is(err, ErrNotStarted) {
		t.Fatalf("got %v, want a refusal", err)
	}
	if reply, err = a.Call(t.Context(), "b", call); err != nil {
		t.Fatal(err)
	}
	defer reply.Release()
	if got, err := io.ReadAll(reply.Stream); err != nil || string(got) != body || reply.Trailer.Get("Sum") != "1" {
		t.Errorf("got %d of %d bytes, trailer %v, error %v", len(got), len(body), reply.Trailer, err)
	}
}

func TestOneAppsStreamsLeaveRoomForOthers(t *testing.T) {
	t.Parallel()
	n := newNetwork()
	n.start(t, "b", func(context.Context, state.NodeID, *plugins.Call) (*plugins.Result, error) {
		return &plugins.Result{Stream: io.NopCloser(strings.NewReader("x"))}, nil
	})
	a := n.start(t, "a", echo, func(c *Config) { c.InFlightMax = 16 })
	for range 2 { // the second round shows that the first has released everything
		var open []*plugins.Result
		admitted := map[string]int{}
		for _, app := range append(slices.Repeat([]string{"greedy"}, 16), "modest") {
			call := newCall("")
			call.App, call.Proxied = app, true
			if reply, err := a.Call(t.Context(), "b", call); err == nil {
				open = append(open, reply)
				admitted[app]++
			}
		}
		if admitted["greedy"] != 12 || admitted["modest"] != 1 {
			t.Errorf("admitted %v", admitted)
		}
		for _, reply := range open {
			reply.Release()
		}
	}
}
