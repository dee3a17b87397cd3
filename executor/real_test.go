//go:build linux && (amd64 || arm64)

package executor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/executor/logs"
	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/plugintest/program"
	"github.com/covey-dev/covey/test/testenv"
)

// newSandbox returns the strongest sandbox available.
func newSandbox(t testing.TB, change ...func(*sandbox.Config)) *sandbox.Sandbox {
	t.Helper()
	cfg := sandbox.DefaultConfig()
	cfg.NormalPriority = true
	cfg.DataDir = t.TempDir()
	for _, f := range change {
		f(&cfg)
	}
	cfg.Logger = zerolog.New(zerolog.NewTestWriter(t)).Level(zerolog.ErrorLevel)
	s, err := sandbox.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Errorf("close sandbox: %v", err)
		}
	})
	return s
}

// newReal runs an executor on real processes; the digest in a spec is the name
// of an example.
func newReal(t testing.TB, box *sandbox.Sandbox, change func(*Config)) *Executor {
	t.Helper()
	cfg := testConfig(t)
	cfg.CPUs = max(DefaultConfig().CPUs, 2) // tests overlap two events, and a new backlog begins with one for each CPU
	cfg.Sandbox = box
	cfg.Input = fetchStored
	cfg.Budget = budget.New(1 << 40)
	cfg.Code = func(_ context.Context, digest string) (*os.File, error) {
		path, err := examples.build(digest)
		if err != nil {
			return nil, err
		}
		return os.Open(path)
	}
	if change != nil {
		change(&cfg)
	}
	e, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- e.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("Run returned %v", err)
		}
		checkLeftovers(t, e, nil)
	})
	testenv.Poll(t, func() error {
		if phase(e.phase.Load()) != phaseRunning {
			return errors.New("not running")
		}
		return nil
	})
	return e
}

func realSpec(name string, change ...func(*Spec)) *Spec {
	s := testSpec(change...)
	s.Function, s.Digest, s.Memory = name, name, 64<<20
	return s
}

// operation builds a request for the conformance program.
func operation(t testing.TB, id string, in program.Input) *plugins.Call {
	t.Helper()
	body, err := json.Marshal(in)
	if err != nil {
		t.Fatal(err)
	}
	return &plugins.Call{Invoke: frame.Invoke{RequestID: id}, Body: body}
}

// A host call that never returns keeps the handlers busy.
func TestLimitsHoldOnRealProcesses(t *testing.T) {
	t.Parallel()
	open := make(chan struct{})
	var mu sync.Mutex
	held := 0
	e := newReal(t, newSandbox(t), func(cfg *Config) {
		cfg.Host = func(ctx context.Context, _ Guest, _ *plugins.HostCall) (*plugins.HostReply, error) {
			mu.Lock()
			held++
			mu.Unlock()
			select {
			case <-open:
				return &plugins.HostReply{}, nil
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
	})
	binary(t, "conformance")
	spec := realSpec("conformance", func(s *Spec) { s.Max, s.Queue, s.IdleTTL = 8, 64, 2*time.Second })
	spec.Timeout = time.Hour // the queue must refuse calls for its size, and none for their wait
	ok, full := 0, 0
	var wg sync.WaitGroup
	for i := range 200 {
		req := operation(t, fmt.Sprint("burst-", i), program.Input{Op: program.OpInvoke, Type: "barrier"})
		wg.Go(func() {
			resp, err := e.Invoke(t.Context(), spec, req)
			resp.Release()
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err == nil:
				ok++
			case errors.Is(err, ErrQueueFull):
				full++
			default:
				t.Errorf("call %d: %v", i, err)
			}
		})
	}
	testenv.Poll(t, func() error {
		mu.Lock()
		defer mu.Unlock()
		if held != 8 || full != 128 {
			return fmt.Errorf("%d calls run and %d were refused, want 8 and 128", held, full)
		}
		return nil
	})
	if l := e.Load(spec.Key); l.Instances != 8 || l.InFlight != 8 || l.Queued != 64 {
		t.Errorf("load while held is %+v", l)
	}
	close(open)
	wg.Wait()
	if ok != 72 {
		t.Errorf("%d calls succeeded, want 72", ok)
	}
	testenv.Poll(t, func() error {
		if all := e.Instances(); len(all) > 0 {
			return fmt.Errorf("%d instances are left", len(all))
		}
		return nil
	})
}

func TestTimeoutEndsARealProcess(t *testing.T) {
	t.Parallel()
	e := newReal(t, newSandbox(t), nil)
	binary(t, "conformance")
	spec := realSpec("conformance", func(s *Spec) { s.Timeout = 300 * time.Millisecond })
	if err := e.Warm(spec, 1); err != nil {
		t.Fatal(err)
	}
	var all []InstanceInfo
	testenv.Until(t, "the instance is ready", func() bool { all = e.Instances(); return len(all) == 1 && all[0].State == StateReady })
	_, err := e.Invoke(t.Context(), spec, operation(t, "r", program.Input{Op: program.OpHang}))
	if !errors.Is(err, plugins.ErrTimeout) {
		t.Fatalf("got %v", err)
	}
	pid := all[0].Pid
	if _, err := os.Stat(fmt.Sprintf("/proc/%d", pid)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("process %d is there when the timeout is reported: %v", pid, err)
	}
}

func TestRealCrashReportsExitStatus(t *testing.T) {
	t.Parallel()
	e := newReal(t, newSandbox(t), nil)
	binary(t, "conformance")
	spec := realSpec("conformance")
	_, err := e.Invoke(t.Context(), spec, operation(t, "r", program.Input{Op: program.OpExit, N: 7}))
	exit, ok := errors.AsType[*Exit](err)
	if !ok || exit.Code != 7 {
		t.Fatalf("got %v", err)
	}
	var last logs.Line
	for line, err := range e.Logs(t.Context(), logs.Query{App: spec.App, Function: spec.Function}) {
		if err != nil {
			t.Fatal(err)
		}
		last = line
	}
	if last.Stream != logs.Platform || !strings.Contains(last.Message, "code 7") || last.RequestID != "r" {
		t.Errorf("the log ends with %+v", last)
	}
}

// A stopped process keeps its connection open, so only a ping detects it.
func TestStoppedProcessFailsItsHealthCheck(t *testing.T) {
	t.Parallel()
	e := newReal(t, newSandbox(t), nil)
	binary(t, "echo")
	e.launch.(*processLauncher).health = health{interval: 20 * time.Millisecond, timeout: 3 * time.Second}
	spec := realSpec("echo")
	resp, err := e.Invoke(t.Context(), spec, request("r"))
	if err != nil {
		t.Fatal(err)
	}
	resp.Release()
	// Let several pings succeed first.
	healthy := time.After(time.Second)
	<-healthy
	all := e.Instances()
	if len(all) != 1 || all[0].State != StateReady {
		t.Fatalf("a healthy instance did not stay: %+v", all)
	}
	if err := syscall.Kill(all[0].Pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	testenv.Poll(t, func() error {
		if all := e.Instances(); len(all) > 0 {
			return fmt.Errorf("instances %+v are left", all)
		}
		return nil
	})
}

// Cancellation reaches the function and leaves its instance running.
func TestCancelledCallKeepsItsRealInstance(t *testing.T) {
	t.Parallel()
	binary(t, "conformance")
	e := newReal(t, newSandbox(t), nil)
	e.cancelGrace = testenv.Timeout
	spec := realSpec("conformance", func(s *Spec) { s.Max = 1 })
	warm, err := e.Invoke(t.Context(), spec, operation(t, "warm", program.Input{Op: program.OpEcho}))
	if err != nil {
		t.Fatal(err)
	}
	warm.Release()
	for i := range 3 {
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(50*time.Millisecond, cancel)
		if _, err := e.Invoke(ctx, spec, operation(t, "left", program.Input{Op: program.OpWait})); !errors.Is(err, context.Canceled) {
			t.Fatalf("the cancelled call got %v", err)
		}
		resp, err := e.Invoke(t.Context(), spec, operation(t, "next", program.Input{Op: program.OpCancelled}))
		if err != nil {
			t.Fatal(err)
		}
		if resp.Cold {
			t.Errorf("cancellation %d cost the instance", i)
		}
		resp.Release()
	}
	if load := e.Load(spec.Key); load.Instances != 1 || load.Free != 1 {
		t.Errorf("load afterwards is %+v", load)
	}
}

func TestCallsShareARealInstanceSafely(t *testing.T) {
	t.Parallel()
	binary(t, "conformance")
	holding, open := make(chan uint8, 1), make(chan struct{})
	e := newReal(t, newSandbox(t), func(cfg *Config) {
		cfg.Host = func(ctx context.Context, _ Guest, call *plugins.HostCall) (*plugins.HostReply, error) {
			holding <- call.Depth
			select {
			case <-open:
			case <-ctx.Done():
			}
			return &plugins.HostReply{}, nil
		}
	})
	spec := realSpec("conformance", func(s *Spec) { s.Max, s.Concurrency = 1, 4 }).sized(0)
	invoke := func(ctx context.Context, op string) error {
		req := operation(t, op, program.Input{Op: op, Type: "barrier"})
		req.Event, req.Depth = &plugins.Event{Queue: "orders"}, 3
		resp, err := e.Invoke(ctx, spec, req)
		resp.Release()
		return err
	}
	neighbour := make(chan error, 1)
	go func() { neighbour <- invoke(t.Context(), program.OpInvoke) }()
	if depth := <-holding; depth != 3 {
		t.Errorf("the host call has depth %d, want 3", depth)
	}
	var err error
	testenv.Until(t, "the instance takes a second event", func() bool { // it waits in its queue while the instance lags
		err = invoke(t.Context(), program.OpPanic)
		return !errors.Is(err, ErrBacklogged)
	})
	if !errors.As(err, new(*plugins.FunctionError)) {
		t.Errorf("the panic gave %v", err)
	}
	testenv.Until(t, "a call ignores its cancellation", func() bool { // it may also expire before it starts
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		return !errors.Is(invoke(ctx, program.OpHang), plugins.ErrNotStarted)
	})
	testenv.Until(t, "the instance is replaced", func() bool { return e.Load(spec.Key).Instances == 0 })
	close(open)
	if err := <-neighbour; err != nil {
		t.Errorf("the neighbour got %v", err)
	}
	testenv.Until(t, "the instance is killed", func() bool { return len(e.Instances()) == 0 })
}
