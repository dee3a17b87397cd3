package localrun

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	goruntime "runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cmd/covey/cli/build"
	"github.com/covey-dev/covey/cmd/covey/cli/manifest"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/executor/network"
	"github.com/covey-dev/covey/executor/runtimes"
	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/internal/egress"
	"github.com/covey-dev/covey/internal/etxtbsy"
	"github.com/covey-dev/covey/internal/netpolicy"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
)

// nodeName is the node name that the function sees.
const nodeName = "local"

// Config configures a Runner. All fields except Program and EgressProxy are required.
type Config struct {
	App, Name string
	// Runtime is fixed for the life of a Runner.
	Runtime string
	// Program is the path of the covey binary, which hosts some runtimes itself.
	Program string
	// EgressProxy is the URL of a proxy for the function's connections.
	EgressProxy string
	// Warm keeps an instance ready, so that startup failures appear before the first
	// call.
	Warm bool
	// Line receives the function's log lines, in order, from one goroutine.
	Line func(executor.LogLine)
	// Logger receives the executor's and sandbox's logs.
	Logger zerolog.Logger
}

// Runner runs successive versions of one function. It is safe for concurrent use.
type Runner struct {
	cfg  Config
	dir  string
	box  *sandbox.Sandbox
	exec *executor.Executor
	// program stays open so that processes can be started from it. It may be nil.
	program *os.File
	// Runtime is a human-readable description of the runtime.
	Runtime string

	mu   sync.Mutex // serializes Use
	spec atomic.Pointer[executor.Spec]
	wire wire.FunctionSpec

	stop     context.CancelFunc
	stopped  chan struct{} // closed when the executor's Run has returned
	lines    sync.WaitGroup
	printed  int // lines passed to Config.Line; owned by follow, then by Close
	stopLogs context.CancelFunc
}

// ErrNoRuntime means that this machine cannot host the function's runtime.
var ErrNoRuntime = errors.New("not available on this machine")

// Start prepares a directory and starts an executor in it. The Runner must be
// closed.
func Start(ctx context.Context, cfg Config) (_ *Runner, err error) {
	r := &Runner{cfg: cfg, stopped: make(chan struct{}), stop: func() {}, stopLogs: func() {}}
	if r.dir, err = os.MkdirTemp("", "covey-run-"); err != nil {
		return nil, fmt.Errorf("create data directory: %w", err)
	}
	defer func() {
		if err != nil {
			close(r.stopped)
			err = errors.Join(err, r.Close())
		}
	}()
	proxy, err := egress.ParseProxy(cfg.EgressProxy)
	if err != nil {
		return nil, fmt.Errorf("--egress-proxy: %w", err)
	}
	box := sandbox.DefaultConfig()
	if box.Gateway, err = network.New(network.Config{Proxy: proxy}); err != nil {
		return nil, err
	}
	box.DataDir, box.Links, box.Logger = r.dir, runtimes.Links(r.dir, runtimes.Sources()), cfg.Logger
	if r.box, err = sandbox.New(box); err != nil {
		return nil, fmt.Errorf("prepare sandbox: %w", err)
	}
	runtimes, err := r.runtimes(ctx)
	if err != nil {
		return nil, err
	}
	e := executor.DefaultConfig()
	e.DataDir, e.Node, e.Sandbox, e.Code, e.Runtimes, e.Logger = r.dir, nodeName, r.box, r.open, runtimes, cfg.Logger
	if r.exec, err = executor.New(e); err != nil {
		return nil, err
	}
	if err := os.Mkdir(r.codeDir(), 0o700); err != nil {
		return nil, fmt.Errorf("create code directory: %w", err)
	}
	return r, r.run(ctx)
}

// runtimes detects only the function's runtime, because probing interpreters is slow.
func (r *Runner) runtimes(ctx context.Context) ([]runtimes.Runtime, error) {
	if r.Runtime = r.cfg.Runtime; r.Runtime == manifest.Go {
		return nil, nil
	}
	detect := runtimes.DetectConfig{DataDir: r.dir, Sandbox: r.box, Logger: r.cfg.Logger}
	for _, src := range runtimes.Sources() {
		if src.Name == r.cfg.Runtime {
			detect.Sources = append(detect.Sources, src)
		}
	}
	if len(detect.Sources) == 0 {
		return nil, fmt.Errorf("runtime %s: %w: this release does not include it", r.cfg.Runtime, ErrNoRuntime)
	}
	if r.cfg.Program != "" {
		var err error
		if r.program, err = os.Open(r.cfg.Program); err != nil {
			return nil, fmt.Errorf("open covey binary: %w", err)
		}
		detect.Program = r.program
	}
	found, err := runtimes.Detect(ctx, detect)
	if err != nil {
		return nil, fmt.Errorf("detect runtimes: %w", err)
	}
	if err := found.Missing[r.cfg.Runtime]; err != nil {
		return nil, fmt.Errorf("runtime %s: %w: %w", r.cfg.Runtime, ErrNoRuntime, err)
	}
	if found.Runtimes[0].Version != "" {
		r.Runtime += " (" + found.Runtimes[0].Version + ")"
	}
	return found.Runtimes, nil
}

// run starts the executor and waits until it accepts calls.
func (r *Runner) run(ctx context.Context) error {
	running, stop := context.WithCancel(context.Background())
	r.stop = stop
	go func() { // stopped by Close
		defer close(r.stopped)
		if err := r.exec.Run(running); err != nil {
			r.cfg.Logger.Error().Err(err).Msg("run executor")
		}
	}()
	reading, stopLogs := context.WithCancel(context.Background())
	r.stopLogs = stopLogs
	r.lines.Go(func() { r.follow(reading) })
	// The executor has no readiness signal, so poll with an invalid spec until the
	// error is no longer ErrClosed.
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for {
		if _, err := r.exec.Invoke(ctx, new(executor.Spec), new(plugins.Call)); !errors.Is(err, executor.ErrClosed) {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
	}
}

func (r *Runner) codeDir() string { return filepath.Join(r.dir, "code") }

// open supplies code to the executor.
func (r *Runner) open(_ context.Context, digest string) (*os.File, error) {
	return os.Open(filepath.Join(r.codeDir(), digest))
}

// Use switches to a new version with the given code and configuration. Calls in flight
// finish on the old one. It reports whether anything changed.
func (r *Runner) Use(ctx context.Context, code *build.Code, spec wire.FunctionSpec) (bool, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if code.Runtime != r.cfg.Runtime {
		return false, fmt.Errorf("the runtime changed to %s from %s; restart covey run", code.Runtime, r.cfg.Runtime)
	}
	artifact, err := localArtifact(code.Artifacts)
	if err != nil {
		return false, err
	}
	digest, err := r.storeCode(artifact.Path)
	if err != nil {
		return false, err
	}
	old := r.spec.Load()
	next := r.version(code, spec, digest)
	if old != nil && old.Digest == digest && old.Handler == next.Handler && reflect.DeepEqual(spec, r.wire) {
		return false, nil
	}
	if problem := r.NetworkProblem(); problem != "" && next.Network.Restricted() {
		return false, fmt.Errorf("this machine cannot enforce network: %v (%s); pass --network internet to run without restrictions", next.Network.Allow, problem)
	}
	next.Version = 1
	if old != nil {
		next.Version = old.Version + 1
	}
	if err := r.exec.Prepare(ctx, next); err != nil {
		return false, fmt.Errorf("prepare code: %w", err)
	}
	r.spec.Store(next)
	r.wire = spec
	r.exec.Reconcile([]executor.Spec{*next})
	if old != nil && old.Digest != digest {
		_ = os.Remove(filepath.Join(r.codeDir(), old.Digest)) // Close removes any leftovers
	}
	return true, nil
}

// localArtifact returns the artifact for this machine.
func localArtifact(artifacts []build.Artifact) (build.Artifact, error) {
	for _, a := range artifacts {
		if (a.OS == "" || a.OS == goruntime.GOOS) && (a.Arch == "" || a.Arch == goruntime.GOARCH) {
			return a, nil
		}
	}
	return build.Artifact{}, fmt.Errorf("the code is for %s/%s, and this machine is %s/%s",
		artifacts[0].OS, artifacts[0].Arch, goruntime.GOOS, goruntime.GOARCH)
}

// storeCode copies an artifact into the code directory, named by its digest.
func (r *Runner) storeCode(path string) (digest string, err error) {
	in, err := os.Open(path)
	if err != nil {
		return "", fmt.Errorf("store code: %w", err)
	}
	defer in.Close() // read-only
	out, err := os.CreateTemp(r.codeDir(), "new-")
	if err != nil {
		return "", fmt.Errorf("store code: %w", err)
	}
	sum := sha256.New()
	_, err = io.Copy(io.MultiWriter(out, sum), in)
	// A different user executes the file through its descriptor.
	err = errors.Join(err, out.Chmod(0o555), out.Close())
	digest = "sha256:" + hex.EncodeToString(sum.Sum(nil))
	etxtbsy.Settle(out.Name())
	if err == nil {
		err = os.Rename(out.Name(), filepath.Join(r.codeDir(), digest))
	}
	if err != nil {
		return "", fmt.Errorf("store code: %w", err)
	}
	return digest, nil
}

// version builds an executor spec, applying the cluster's defaults.
func (r *Runner) version(code *build.Code, spec wire.FunctionSpec, digest string) *executor.Spec {
	ms := func(n uint64, fallback time.Duration) time.Duration {
		if n == 0 {
			return fallback
		}
		return time.Duration(n) * time.Millisecond
	}
	s := &executor.Spec{
		Key:     executor.Key{App: r.cfg.App, Function: r.cfg.Name},
		Runtime: code.Runtime, Handler: code.Handler, Digest: digest,
		Memory: int64(spec.MemoryBytes), Timeout: ms(spec.TimeoutMS, state.DefaultTimeout),
		StartTimeout: ms(spec.StartTimeoutMS, state.DefaultStartTimeout(code.Runtime)), IdleTTL: ms(spec.IdleTTLMS, state.DefaultIdleTTL),
		Concurrency: int(cmp.Or(spec.Concurrency, state.DefaultConcurrency(code.Runtime))),
		Queue:       state.DefaultQueue, Max: int(spec.Max), Min: int(spec.Min),
		Env: spec.Env, MinLevel: sandbox.Level(spec.MinSandbox), Network: netpolicy.Policy{Allow: spec.Network, Trusted: true},
	}
	if len(spec.Network) == 0 {
		s.Network.Allow = netpolicy.List{netpolicy.Internet}
	}
	if s.Memory == 0 {
		s.Memory = state.DefaultMemory
	}
	if spec.MaxQueued != nil {
		s.Queue = int(*spec.MaxQueued)
	}
	if r.cfg.Warm {
		s.Min = max(s.Min, 1)
	}
	return s
}

// NewCall returns a call of the runner's function, generating a request ID if id is empty.
func (r *Runner) NewCall(id, contentType string, body []byte) *plugins.Call {
	return new(plugins.NewCall(id, r.cfg.App, r.cfg.Name, contentType, body))
}

// Invoke calls the latest version. The caller must release the result.
func (r *Runner) Invoke(ctx context.Context, req *plugins.Call) (*plugins.Result, error) {
	return r.exec.Invoke(ctx, r.spec.Load(), req)
}

// NetworkProblem returns why this machine cannot enforce network rules, or "".
func (r *Runner) NetworkProblem() string { return r.box.NetworkProblem() }

// Version returns the current version number, starting at 1.
func (r *Runner) Version() uint64 { return r.spec.Load().Version }

// follow forwards log lines as they arrive.
func (r *Runner) follow(ctx context.Context) {
	for line, err := range r.exec.Logs(ctx, executor.LogQuery{App: r.cfg.App, Function: r.cfg.Name, Follow: true}) {
		if err != nil {
			r.cfg.Logger.Error().Err(err).Msg("follow log")
			return
		}
		r.cfg.Line(line)
		r.printed++
	}
}

// flushLog forwards the lines that follow did not reach.
func (r *Runner) flushLog() {
	skip := r.printed
	for line, err := range r.exec.Logs(context.Background(), executor.LogQuery{App: r.cfg.App, Function: r.cfg.Name}) {
		if err != nil {
			return
		}
		if skip--; skip < 0 {
			r.cfg.Line(line)
		}
	}
}

// drainTimeout bounds how long Close waits for calls.
const drainTimeout = 5 * time.Second

// Close briefly drains calls in flight, flushes the log, stops the executor and deletes
// the directory.
func (r *Runner) Close() error {
	var errs []error
	if r.exec != nil {
		ctx, cancel := context.WithTimeout(context.Background(), drainTimeout)
		errs = append(errs, r.exec.Drain(ctx))
		cancel()
		r.stopLogs()
		r.lines.Wait()
		r.flushLog()
	}
	r.stop()
	<-r.stopped
	if r.box != nil {
		errs = append(errs, r.box.Close())
	}
	if r.program != nil {
		errs = append(errs, r.program.Close())
	}
	return errors.Join(append(errs, archive.Remove(r.dir))...)
}
