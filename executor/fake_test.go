package executor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/test/testenv"
)

// fakeLauncher starts in-memory instances and can inject failures.
type fakeLauncher struct {
	written func(sandbox.WrittenQuery) sandbox.Written
	hung    func(context.Context, time.Time) bool

	startPeriod time.Duration // of the image
	// launched, if set, is called for the nth start, counting from 1. It may block.
	onLaunch func(ctx context.Context, n int, f *fakeInstance) error

	mu       sync.Mutex
	started  []*fakeInstance // guarded by mu
	handler  func(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error)
	health   health
	ping     func(context.Context) error
	initTime time.Duration
	compiles time.Duration // how long that takes
	fetches  time.Duration // likewise
	compiled time.Time     // guarded by mu; when the first preparation ends
	holdErr  error

	cgroups      bool // which lets the executor overcommit
	maxInstances int
	maxDisks     int // scratch disks, one for each instance; 0 means no limit
	workers      int // of each instance
	serial       bool
	silent       bool // its calls report no usage
}

// fakeInstance implements both the process and the data plane.
type fakeInstance struct {
	l         *fakeLauncher
	n         int
	id        string
	owner     *instance
	readyErr  error
	gone      chan struct{}
	once      sync.Once
	hostCalls sync.WaitGroup // Close waits for them
	state     sandbox.State
	drains    bool // exits when drained

	mu      sync.Mutex
	memory  int64         // guarded by mu
	cpu     time.Duration // guarded by mu
	running int           // guarded by mu
	most    int           // guarded by mu
	calls   int           // guarded by mu
	killed  bool
	kills   int

	changed     time.Time // guarded by mu; cpu is complete up to then
	loop        bool      // guarded by mu; it computes on one thread
	computing   bool      // guarded by mu
	hasChildren bool
	threaded    bool
	blocked     bool          // guarded by mu; it answers no pings
	lag         time.Duration // guarded by mu; for how long a web server has left its calls unread
	weight      int           // guarded by mu
	expected    int64         // guarded by mu

	closed  bool
	drained bool
}

func (l *fakeLauncher) launch(ctx context.Context, in *instance) (*launched, error) {
	if l.maxDisks > 0 && l.living() >= l.maxDisks {
		return nil, &capacity.ScratchError{Reason: "the disk is full"}
	}
	l.mu.Lock()
	f := &fakeInstance{l: l, n: len(l.started) + 1, id: in.id, owner: in, gone: make(chan struct{}), memory: 1 << 20, drains: true}
	l.started = append(l.started, f)
	l.mu.Unlock()
	select {
	case <-time.After(l.fetches):
	case <-ctx.Done():
		f.exit(sandbox.State{})
		return nil, ctx.Err()
	}
	in.startPeriod = l.startPeriod
	in.spawned <- fakeProcess{f}
	if l.onLaunch != nil {
		if err := l.onLaunch(ctx, f.n, f); err != nil {
			f.exit(sandbox.State{})
			return nil, err
		}
	}
	return &launched{process: fakeProcess{f}, plane: fakePlane{f}, health: l.health, written: l.written, hung: l.hung, close: func() { f.set(func() { f.closed = true }) }}, nil
}

func (l *fakeLauncher) hold(ctx context.Context, _ *Spec) (func(), error) {
	if l.compiles == 0 {
		return func() {}, l.holdErr
	}
	l.mu.Lock()
	if l.compiled.IsZero() {
		l.compiled = time.Now().Add(l.compiles)
	}
	left := time.Until(l.compiled)
	l.mu.Unlock()
	select {
	case <-time.After(left):
		return func() {}, l.holdErr
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (l *fakeLauncher) LimitsMemory() bool { return l.cgroups }

func (l *fakeLauncher) AvailableCPU() (time.Duration, bool) { return 0, false }

func (l *fakeLauncher) LimitTotal(int64) error { return nil }

func (l *fakeLauncher) TotalMemory() (sum int64) {
	for _, f := range l.instances() {
		f.set(func() {
			if !f.state.Exited {
				sum += f.memory
			}
		})
	}
	return sum
}

func (l *fakeLauncher) Shortage(instances int) error {
	if l.maxInstances > 0 && instances >= l.maxInstances {
		return sandbox.ErrNoDescriptors
	}
	return nil
}

func (l *fakeLauncher) instances() []*fakeInstance {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]*fakeInstance(nil), l.started...)
}

// living counts the instances that have not exited.
func (l *fakeLauncher) living() (n int) {
	for _, f := range l.instances() {
		select {
		case <-f.gone:
		default:
			n++
		}
	}
	return n
}

// peakConcurrency returns the highest number of concurrent calls in the instance.
func (f *fakeInstance) peakConcurrency() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.most
}

func (f *fakeInstance) set(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.computing {
		f.cpu += time.Since(f.changed) * time.Duration(f.threads())
	}
	f.changed = time.Now()
	change()
}

func (f *fakeInstance) threads() int {
	if f.loop {
		return min(f.running, 1)
	}
	return f.running
}

// exit simulates the process exiting on its own.
func (f *fakeInstance) exit(state sandbox.State) {
	f.once.Do(func() {
		state.Exited = true
		f.set(func() {
			state.OOM = state.OOM || f.state.OOM // as in the sandbox, the exit keeps the kill of a child
			f.state = state
		})
		close(f.gone)
	})
}

type fakeProcess struct{ *fakeInstance }

func (p fakeProcess) Pid() int              { return 1000 + p.n }
func (p fakeProcess) Done() <-chan struct{} { return p.gone }

func (p fakeProcess) Usage() (u sandbox.Usage) {
	p.set(func() { u = sandbox.Usage{Peak: p.memory, CPU: p.cpu} })
	return u
}

func (p fakeProcess) Waited() (total, longest time.Duration) { return 0, 0 }

func (p fakeProcess) Waiting() (waiting bool) {
	p.set(func() { waiting = !p.computing })
	return waiting
}

// Runnable counts a thread for each call of an instance that computes.
func (p fakeProcess) Runnable() (n int) {
	p.set(func() {
		if p.computing {
			n = p.threads()
		}
	})
	return n
}

func (p fakeProcess) HasChildren() (has bool) {
	p.set(func() { has = p.hasChildren })
	return has
}

func (p fakeProcess) Threaded(string) (threaded bool) {
	p.set(func() { threaded = p.threaded })
	return threaded
}

func (fakeProcess) FileMemory() int64 { return 0 }

func (p fakeProcess) RecentMemory() int64 { return p.Usage().Peak }

func (p fakeProcess) Expect(memory int64) { p.set(func() { p.expected = memory }) }
func (p fakeProcess) DivideWeight(n int)  { p.set(func() { p.weight = n }) }

func (p fakeProcess) State() sandbox.State {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state
}

func (p fakeProcess) Kills() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.kills
}

func (p fakeProcess) Memory() (int64, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.memory, nil
}

func (p fakePlane) Kill() {
	p.set(func() { p.killed = true })
	p.exit(sandbox.State{Code: -1, Signal: syscall.SIGKILL})
}

type fakePlane struct{ *fakeInstance }

func (p fakePlane) Done() <-chan struct{} { return p.gone }
func (p fakePlane) Close() error          { p.hostCalls.Wait(); return nil }

func (p fakePlane) Wait()        {}
func (p fakePlane) Serial() bool { return p.l.serial }
func (p fakePlane) Workers() int { return p.l.workers }

func (p fakePlane) ReportsUsage() bool { return !p.l.silent }

func (p fakePlane) MaxWorkers() int { return 0 }

func (p fakePlane) Claim(context.Context, time.Time) (*plugins.Worker, error) { return nil, nil }

func (p fakePlane) Ping(ctx context.Context) error {
	var blocked bool
	if p.set(func() { blocked = p.blocked }); blocked {
		<-ctx.Done()
		return ctx.Err()
	}
	return p.l.ping(ctx)
}

func (p fakePlane) Progress() (read int, lag time.Duration) {
	if p.set(func() { lag = p.lag }); lag > 0 {
		return 0, lag
	}
	return math.MaxInt, 0
}

func (p fakePlane) Drain() {
	p.set(func() { p.drained = true })
	if p.drains {
		p.exit(sandbox.State{})
	}
}

func (p fakePlane) Ready(ctx context.Context) error {
	died := notStarted(&plugins.ExitError{Cause: plugins.ErrClosed})
	select {
	case <-p.gone:
		return died
	default:
	}
	timer := time.NewTimer(p.l.initTime)
	defer timer.Stop()
	select {
	case <-timer.C:
		return p.readyErr
	case <-p.gone:
		return died
	case <-ctx.Done():
		return fmt.Errorf("wait for READY: %w", context.Cause(ctx))
	}
}

func notStarted(err error) error { return fmt.Errorf("%w: %w", err, plugins.ErrNotStarted) }

// Invoke runs the handler. The call fails if the process exits first.
func (p fakePlane) Invoke(ctx context.Context, call *plugins.Call) (*plugins.Result, error) {
	select {
	case <-p.gone:
		return nil, notStarted(&plugins.ExitError{Cause: plugins.ErrClosed})
	default:
	}
	p.set(func() { p.calls++; p.running++; p.most = max(p.most, p.running) })
	settled := make(chan struct{})
	type result struct {
		reply *plugins.Result
		err   error
	}
	// As in a real process, the handler may keep running after cancellation.
	results := make(chan result, 1)
	inner, cancel := context.WithCancel(ctx)
	copied := *call
	go func() {
		defer cancel()
		reply, err := p.l.handler(inner, p.fakeInstance, &copied)
		p.set(func() { p.running-- })
		results <- result{reply, err}
		close(settled)
	}()
	if call.RunToEnd {
		ctx = context.WithoutCancel(ctx)
	}
	select {
	case r := <-results:
		return r.reply, r.err
	case <-p.gone:
		cancel()
		return nil, &plugins.ExitError{Cause: plugins.ErrClosed}
	case <-ctx.Done():
		return nil, canceledCall{ctx.Err(), settled}
	case <-time.After(time.Until(call.Deadline)):
		cancel()
		return nil, canceledCall{context.DeadlineExceeded, settled}
	}
}

// canceledCall is the data plane's error for a cancelled call.
type canceledCall struct {
	error
	settled <-chan struct{}
}

func (c canceledCall) Unwrap() error            { return c.error }
func (c canceledCall) Settled() <-chan struct{} { return c.settled }

// echo returns the call's body.
func echo(_ context.Context, _ *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
	return &plugins.Result{Body: call.Body, Result: frame.Result{ContentType: call.ContentType}}, nil
}

// rig is an executor that runs on fakes.
type rig struct {
	*Executor
	l      *fakeLauncher
	cancel context.CancelFunc
	ended  chan error
}

func testConfig(t testing.TB) Config {
	cfg := DefaultConfig()
	cfg.DataDir = t.TempDir()
	cfg.Node = "node-1"
	cfg.Memory = 64 << 30
	cfg.CPUs = 1000
	cfg.Registerer = prometheus.NewRegistry()
	cfg.Logger = zerolog.Nop()
	return cfg
}

// newRig starts an executor. stop shuts it down and fails the test on any leak.
func newRig(t testing.TB, change func(*Config, *fakeLauncher)) *rig {
	t.Helper()
	cfg, l := testConfig(t), &fakeLauncher{handler: echo, ping: func(context.Context) error { return nil }}
	if change != nil {
		change(&cfg, l)
	}
	e, err := newExecutor(cfg, l, l)
	if err != nil {
		t.Fatal(err)
	}
	return startRig(t, e, l)
}

func startRig(t testing.TB, e *Executor, l *fakeLauncher) *rig {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	r := &rig{Executor: e, l: l, cancel: cancel, ended: make(chan error, 1)}
	go func() { r.ended <- e.Run(ctx) }()
	for phase(e.phase.Load()) != phaseRunning {
		synctest.Wait()
	}
	return r
}

func (r *rig) stop(t testing.TB) {
	t.Helper()
	r.cancel()
	if err := <-r.ended; err != nil {
		t.Errorf("Run returned %v", err)
	}
	if n := r.l.living(); n != 0 {
		t.Errorf("%d instances outlived Run", n)
	}
	var instances []*instance
	for _, f := range r.l.instances() {
		instances = append(instances, f.owner)
	}
	checkLeftovers(t, r.Executor, instances)
}

// onFakes runs a test on fakes and a fake clock.
func onFakes(t *testing.T, change func(*Config, *fakeLauncher), test func(t *testing.T, r *rig)) {
	t.Helper()
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		r := newRig(t, change)
		test(t, r)
		r.stop(t)
	})
}

func testSpec(change ...func(*Spec)) *Spec {
	s := &Spec{
		Key: Key{App: "default", Function: "hello", Version: 1}, Runtime: "go", Digest: "d1", Memory: 128 << 20,
		Timeout: 30 * time.Second, IdleTTL: 10 * time.Minute, Concurrency: 1, Queue: 128,
	}
	for _, c := range change {
		c(s)
	}
	return s
}

func request(id string) *plugins.Call {
	return &plugins.Call{Invoke: frame.Invoke{RequestID: id}, Body: []byte(id)}
}

// call invokes the function and checks that the response matches the request.
func (r *rig) call(ctx context.Context, spec *Spec, id string) error {
	resp, err := r.Invoke(ctx, spec, request(id))
	if err != nil {
		return err
	}
	defer resp.Release()
	if string(resp.Body) != id {
		return fmt.Errorf("answer to %s is %q", id, resp.Body)
	}
	return nil
}

// barrier is a handler that holds every call until it is opened.
type barrier struct {
	mu      sync.Mutex
	holding int
	open    chan struct{}
}

func newBarrier() *barrier { return &barrier{open: make(chan struct{})} }

func (b *barrier) handle(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
	b.count(1)
	defer b.count(-1)
	select {
	case <-b.open:
		return echo(ctx, f, call)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (b *barrier) count(d int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.holding += d
}

func (b *barrier) held() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.holding
}

// fakeStream is a streamed response controlled by the test.
type fakeStream struct {
	io.Reader
	closed  bool
	settled chan struct{}
}

func (s *fakeStream) Close() error             { s.closed = true; return nil }
func (s *fakeStream) Settled() <-chan struct{} { return s.settled }

var errInjected = errors.New("injected fault")

// rampTime is enough for a new instance to take a few calls.
const rampTime = 200 * time.Millisecond
