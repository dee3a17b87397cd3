package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/executor/logs"
	"github.com/covey-dev/covey/executor/runtimes"
	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/internal/language"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/internal/wake"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// phase is the lifecycle state of an Executor.
type phase int32

const (
	phaseNew phase = iota
	phaseRunning
	phaseDraining
	phaseClosed
)

// Executor runs calls in instances on this node. It accepts calls only while Run is
// running. All methods are safe for concurrent use.
type Executor struct {
	cfg     Config
	launch  launcher
	hosts   *runtimes.Pool // nil with a test launcher
	machine machine
	logs    *logs.Store
	m       *metrics
	log     zerolog.Logger

	cancelGrace time.Duration // tests with real processes raise it

	phase atomic.Int32

	// pools is copy-on-write under mu, so that a warm call finds its pool without
	// locking.
	pools            atomic.Pointer[map[Key]*pool]
	functionLimiters functionLimiters
	mu               sync.Mutex      // guards writes to pools; acquired before pool.mu
	ctx              context.Context // parent of instance contexts; cancelled when Run stops
	cancel           context.CancelFunc
	spawnMu          sync.Mutex     // orders the last wg.Go before wg.Wait
	wg               sync.WaitGroup // tracks all instance goroutines

	memory        *memoryBudget
	limitMu       sync.Mutex // orders the changes to the machine's total limit
	prewarming    prewarming
	warnings      warnings
	cpuShares     cpuShares
	appDemand     atomic.Pointer[appDemand]
	otherPrograms otherPrograms
	startSlots    startLimiter // limits concurrent starts
	waiters       waiters
	renewals      sync.Map      // of *renewal, by request ID
	preparations  sync.Map      // a set of the *preparation that are slow
	serial        atomic.Uint64 // last instance number
	boot          string        // keeps instance ids unique across restarts

	wake    chan struct{} // wakes Run when a pool's instances or demand change
	demand  atomic.Int64  // of all pools, in thousandths of a CPU
	sampled atomic.Int32  // pools that have rounds of samples
	// contended is the last logged state of memory contention. Only Run's goroutine
	// uses it.
	contended bool
}

// New validates cfg and creates an Executor. Call Run to start it.
func New(cfg Config) (*Executor, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("executor configuration: %w", err)
	}
	var e *Executor
	pool, err := runtimes.New(runtimes.Config{
		Authorities: cfg.Authorities, JavaTrust: cfg.JavaTrust,
		DataDir: cfg.DataDir, CacheDir: cfg.CacheDir, Sandbox: cfg.Sandbox, Code: cfg.Code, Runtimes: cfg.Runtimes, Logger: cfg.Logger,
		Charge: func(p *sandbox.Process) { e.chargeHelper(p) },
	})
	if err != nil {
		return nil, err
	}
	checks := defaultHealth()
	if cfg.NoHealthChecks {
		checks = health{}
	}
	e, err = newExecutor(cfg, cfg.Sandbox, &processLauncher{
		sandbox: cfg.Sandbox, code: cfg.Code, hosts: pool, host: cfg.Host, attach: cfg.Attach, maxBody: cfg.MaxBody, budget: cfg.Budget,
		scratch: cfg.Scratch, siblings: cfg.Siblings, health: checks, log: cfg.Logger, nodejs: runtimes.Detected{Runtimes: cfg.Runtimes}.Versions()[language.NodeJS],
	})
	if err != nil {
		return nil, err
	}
	e.hosts = pool
	return e, nil
}

// newExecutor is New with an injectable machine and launcher.
func newExecutor(cfg Config, machine machine, launch launcher) (*Executor, error) {
	cfg.Overcommit = cfg.Overcommit && launch.LimitsMemory()
	if cfg.Created == nil {
		cfg.Created = func(Key) int64 { return 1 }
	}
	if cfg.IsLive == nil {
		cfg.IsLive = func(Key) bool { return true }
	}
	store, err := openLogs(cfg)
	if err != nil {
		return nil, err
	}
	e := &Executor{
		cfg:         cfg,
		launch:      launch,
		machine:     machine,
		logs:        store,
		log:         cfg.Logger.With().Str("component", "executor").Logger(),
		memory:      &memoryBudget{budget: cfg.Memory, safe: budget.Memory(os.DirFS("/")) / 100 * 85, apps: map[string]int{}, yielding: map[*instance]int64{}},
		startSlots:  startLimiter{limit: cfg.CPUs},
		boot:        bootID(),
		cancelGrace: cancelGrace,
		wake:        make(chan struct{}, 1),
	}
	e.pools.Store(&map[Key]*pool{})
	e.appDemand.Store(new(appDemand))
	e.prewarming.open(cfg.DataDir)
	e.prewarming.unused.Store(cfg.Memory)
	e.ctx, e.cancel = context.WithCancel(context.Background())
	if e.m, err = newMetrics(cfg.Registerer, e); err != nil {
		return nil, fmt.Errorf("register metrics: %w", err)
	}
	return e, nil
}

// Run scales, monitors and evicts instances until ctx is done. It then kills all
// instances, including busy ones, and waits for cleanup to finish. Call Drain first to
// let calls complete. Run can be called only once.
func (e *Executor) Run(ctx context.Context) error {
	if !e.phase.CompareAndSwap(int32(phaseNew), int32(phaseRunning)) {
		return errors.New("executor is already running or closed")
	}
	var ahead sync.WaitGroup
	if e.hosts != nil {
		ahead.Go(func() { e.hosts.Run(ctx) })
	}
	if e.cfg.Overcommit {
		ahead.Go(func() { e.guardMemory(ctx) })
	}
	// The loop must stop before close, or it could start an instance that close misses.
	e.maintain(ctx)
	e.close()
	ahead.Wait()
	return nil
}

// close kills all instances and waits for their goroutines.
func (e *Executor) close() {
	e.spawnMu.Lock()
	e.phase.Store(int32(phaseClosed))
	e.spawnMu.Unlock()
	e.cancel()
	for _, p := range *e.pools.Load() {
		p.shutdown(ErrClosed)
	}
	e.wg.Wait()
	e.announce()
	e.m.unregister()
	if err := e.logs.Close(); err != nil {
		e.log.Warn().Err(err).Msg("close logs")
	}
}

// Invoke runs one call of the version in spec, queueing it or starting an instance if
// necessary. It returns when the response, or the start of a stream, arrives. ctx and
// the request's deadline end the wait for an instance. A synchronous call that has begun runs until
// it returns or times out, and ctx only signals it and ends its stream. ctx cancels an event's call.
//
// If the call reached an instance, the result reports its usage even
// on failure. An exclusive call returns, and its stream ends, only once the handler has stopped.
//
// An error that wraps plugins.ErrNotStarted means that the call did not start. The
// other errors are *plugins.FunctionError, plugins.ErrTimeout, *plugins.ExitError if the
// instance died during the call, plugins.ErrInterrupted if Drain ended an event's call, and ctx's error.
func (e *Executor) Invoke(ctx context.Context, spec *Spec, req *plugins.Call) (*plugins.Result, error) {
	if req.Input != nil && req.Input.File == "" {
		return e.fetchAndInvoke(ctx, spec, req)
	}
	// A slot's instance may have died unnoticed. The call has not started in that case,
	// so try another slot.
	for attempt := 0; ; attempt++ {
		p, err := e.pool(spec)
		if err != nil {
			return nil, err
		}
		if req.Backlog && req.Synchronous() && attempt == 0 {
			p.countNested(1)
			defer p.countNested(-1)
		}
		entered, err := e.enter(ctx, spec, req)
		if err != nil {
			return nil, err
		}
		share := 0
		if spec.Capped && !req.Synchronous() {
			share = entered.share()
		}
		g, err := p.acquire(ctx, req, share)
		if err != nil {
			entered.leave()
		}
		if errors.Is(err, errPoolGone) {
			e.dropPools([]*pool{p}) // Run may have done this already
			continue
		}
		if err != nil {
			return nil, err
		}
		p.remember(req.Session, g.slot.in)
		g.slot.functionLimiter = entered // released with the slot
		if err := entered.confirm(spec); err != nil {
			p.release(g.slot, time.Now(), 0)
			return nil, err
		}
		resp, err := g.slot.run(ctx, g, req)
		retry := err != nil && ctx.Err() == nil && lostSlot(err)
		if !retry || attempt == maxSlotTries {
			return resp, err
		}
	}
}

// maxSlotTries limits a call's retries on dead instances.
const maxSlotTries = 3

// lostSlot reports whether a call failed because its instance was already dead or had given up.
// Any other refusal does not count, since a retry would be refused too.
func lostSlot(err error) bool {
	wasDead := errors.As(err, new(*plugins.ExitError)) && errors.Is(err, plugins.ErrNotStarted)
	return wasDead || gaveUp(err) || errors.As(err, new(*plugins.NoWorkerError))
}

// gaveUp reports whether an instance refused a call because it takes no more.
func gaveUp(err error) bool {
	refusal, ok := errors.AsType[*plugins.RefusedError](err)
	return ok && refusal.Code == frame.RefusedDraining
}

// pool returns the version's pool, creating it if needed, and updates its spec.
func (e *Executor) pool(spec *Spec) (*pool, error) {
	switch phase(e.phase.Load()) {
	case phaseRunning:
	case phaseDraining:
		return nil, ErrDraining
	default:
		return nil, ErrClosed
	}
	p := (*e.pools.Load())[spec.Key]
	if p == nil {
		var err error
		if p, err = e.addPool(spec); err != nil {
			return nil, err
		}
	}
	if old := p.spec.Load(); old.Provisional || spec.Provisional {
		return e.provisionalPool(p, spec)
	} else if old != spec {
		p.adopt(spec)
	}
	return p, nil
}

// addPool creates a version's pool. The spec is validated here rather than on every
// call.
func (e *Executor) addPool(spec *Spec) (*pool, error) {
	if err := spec.Validate(); err != nil {
		return nil, fmt.Errorf("spec of %s: %w: %w", spec.Key, err, plugins.ErrNotStarted)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	old := *e.pools.Load()
	if p := old[spec.Key]; p != nil {
		return p, nil
	}
	e.forgetEarlierLocked(spec.Key)
	next := maps.Clone(old)
	p := newPool(e, spec)
	next[spec.Key] = p
	e.pools.Store(&next)
	return p, nil
}

// forgetEarlierLocked deletes the series of a deleted function whose instances are still stopping,
// before a new function with its name gets its first pool.
func (e *Executor) forgetEarlierLocked(key Key) {
	created := e.cfg.Created(Key{App: key.App, Function: key.Function})
	earlier := false
	for _, p := range *e.pools.Load() {
		if p.key.sameFunction(key) {
			earlier = true
			if p.created == created {
				return
			}
		}
	}
	if earlier {
		e.m.forget(key)
	}
}

// ForgetDeleted drops the logs and the concurrency limiters of deleted functions. Call it only once
// Config.Created reflects every deploy from before this node's start, or it deletes live logs.
func (e *Executor) ForgetDeleted() error {
	ls := &e.functionLimiters
	ls.mu.Lock()
	maps.DeleteFunc(ls.all, func(fn function, g *functionLimiter) bool {
		return g.running.Load()+g.waiting.Load() == 0 && e.cfg.Created(Key{App: fn.app, Function: fn.name}) == 0
	})
	ls.mu.Unlock()
	return e.logs.Sweep()
}

// dropPools removes closed pools.
func (e *Executor) dropPools(gone []*pool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	next := maps.Clone(*e.pools.Load())
	for _, p := range gone {
		if next[p.key] == p {
			delete(next, p.key)
		}
	}
	e.pools.Store(&next)
	for _, p := range gone {
		if !slices.ContainsFunc(slices.Collect(maps.Keys(next)), p.key.sameFunction) {
			e.m.forget(p.key)
		}
	}
}

// sameFunction reports whether both keys belong to the same function.
func (k Key) sameFunction(other Key) bool { return k.App == other.App && k.Function == other.Function }

// Reconcile sets the versions that this node should run. It keeps Min instances of each
// warm, prewarms up to Warm, and stops instances of other versions once they are idle. It does not block,
// and does nothing unless Run is running.
func (e *Executor) Reconcile(specs []Spec) {
	if phase(e.phase.Load()) != phaseRunning {
		return
	}
	wanted := make(map[Key]bool, len(specs))
	prewarm := make([]runtimes.Function, 0, len(specs))
	for _, s := range specs {
		spec := &s
		wanted[spec.Key] = true
		prewarm = append(prewarm, spec.function())
		known := (*e.pools.Load())[spec.Key] != nil
		if spec.Min+spec.Warm == 0 && !known {
			continue // the first call creates the pool
		}
		p, err := e.pool(spec)
		if err != nil {
			e.log.Warn().Str("function", spec.Key.String()).Err(err).Msg("reconcile version")
			continue
		}
		p.replaced.Store(spec.Replaced)
		p.recheckNetwork()
		p.markWanted()
	}
	for key, p := range *e.pools.Load() {
		if !wanted[key] && !p.spec.Load().Provisional {
			p.markUnwanted()
		}
	}
	e.serveLimiters()
	if e.hosts != nil {
		e.hosts.Want(prewarm)
	}
}

// Prepare fetches and precompiles the version's code. It blocks until done, which can
// take a minute for a large WebAssembly module.
func (e *Executor) Prepare(ctx context.Context, spec *Spec) error {
	if spec.traits().Code != runtimeinfo.Binary {
		if e.hosts == nil {
			return runtimes.ErrRuntime
		}
		return e.hosts.Prepare(ctx, spec.function())
	}
	code, err := e.cfg.Code(ctx, spec.Digest)
	if err != nil {
		return err
	}
	return code.Close()
}

// CheckBase is [runtimes.Pool.CheckBase].
func (e *Executor) CheckBase(ctx context.Context, base runtimes.Base) (version string, _ error) {
	return e.hosts.CheckBase(ctx, base)
}

// PrepareSharedLayer fetches, unpacks and compiles the archive that Spec.SharedLayer will name.
func (e *Executor) PrepareSharedLayer(ctx context.Context, digest string) error {
	if e.hosts == nil {
		return nil
	}
	return e.hosts.PrepareSharedLayer(ctx, digest)
}

// Running returns the number of calls that run or wait on this node's instances.
func (e *Executor) Running() (calls int) {
	for _, p := range *e.pools.Load() {
		l := p.load()
		calls += l.InFlight + l.Queued
	}
	return calls
}

// Stopping counts the instances that have been asked to stop, and have yet to exit.
func (e *Executor) Stopping() (instances int) {
	for _, p := range *e.pools.Load() {
		p.mu.Lock()
		for in := range p.instances {
			if in.stopping.when != notStopping || p.unwanted {
				instances++
			}
		}
		p.mu.Unlock()
	}
	return instances
}

// Drain refuses new calls, waits for running and queued calls, and then stops all
// instances. If ctx is done first, it kills them and returns ctx's error. Drain is
// idempotent and cannot be undone.
func (e *Executor) Drain(ctx context.Context) error {
	if !e.phase.CompareAndSwap(int32(phaseRunning), int32(phaseDraining)) &&
		phase(e.phase.Load()) != phaseDraining {
		return nil
	}
	err := poll(ctx, func() bool {
		idle := true
		for _, p := range *e.pools.Load() {
			if l := p.load(); l.InFlight+l.Queued > 0 {
				idle = false
			} else {
				p.shutdown(ErrDraining) // another version's job must not use up its time to stop
			}
		}
		return idle
	})
	// Either all calls have finished or time has run out.
	for _, p := range *e.pools.Load() {
		p.shutdown(ErrDraining)
	}
	// An instance releases its memory only after it is fully cleaned up.
	gone := func() bool { return e.memory.count() == 0 }
	if err != nil {
		return fmt.Errorf("drain executor: %w", err)
	}
	if err := poll(ctx, gone); err != nil {
		return fmt.Errorf("stop instances: %w", err)
	}
	return nil
}

// drainPoll is Drain's polling interval. Polling is fine because a node drains only
// once.
const drainPoll = 5 * time.Millisecond

// poll waits until done returns true or ctx is done.
func poll(ctx context.Context, done func() bool) error {
	for !done() {
		if !backoff.Sleep(ctx, drainPoll) {
			return ctx.Err()
		}
	}
	return nil
}

// Load returns a version's load on this node. The counts are zero for an unknown version.
func (e *Executor) Load(key Key) (l capacity.Load) {
	p := (*e.pools.Load())[key]
	if p != nil {
		l = p.offeredLoad()
	}
	l.Busy = int((e.demand.Load() + milliCPU/2) / milliCPU)
	l.Taken = int(e.otherPrograms.taken.Load())
	if p != nil && p.spec.Load().Capped {
		g := e.functionLimiters.of(e, key)
		l.Entered = int(g.running.Load())
		l.Waiting = int(g.waiting.Load())
	}
	return l
}

// spawn runs f on a goroutine that Run waits for. It returns false if the executor is
// closed.
func (e *Executor) spawn(f func()) bool {
	e.spawnMu.Lock()
	defer e.spawnMu.Unlock()
	if phase(e.phase.Load()) == phaseClosed {
		return false
	}
	e.wg.Go(f)
	return true
}

// notify wakes Run without blocking.
func (e *Executor) notify() { wake.Up(e.wake) }

// byKey orders keys by app, function and version.
func byKey(a, b Key) int {
	return cmp.Or(strings.Compare(a.App, b.App), strings.Compare(a.Function, b.Function), cmp.Compare(a.Version, b.Version))
}

// bootID returns a random prefix that keeps instance ids unique across executors and
// restarts.
func bootID() string { return strconv.FormatUint(rand.Uint64()>>24, 36) }
