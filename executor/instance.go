package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/executor/keepalive"
	"github.com/covey-dev/covey/executor/logs"
	"github.com/covey-dev/covey/executor/network"
	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/internal/wake"
	"github.com/covey-dev/covey/plugins"
)

// State is the lifecycle state of an instance.
type State int

// Instance states, as Instances reports them.
const (
	StateStarting State = iota
	StateReady
	StateBusy
	StateDraining
	StateDead
)

// String returns the state's name.
func (s State) String() string {
	return [...]string{"starting", "ready", "busy", "draining", "dead"}[s]
}

// process is the subset of *sandbox.Process that the executor uses.
type process interface {
	Pid() int
	Done() <-chan struct{}
	State() sandbox.State
	Kills() int
	Memory() (int64, error)
	Usage() sandbox.Usage
	Waited() (total, longest time.Duration)
	Waiting() bool
	Runnable() int
	Threaded(program string) bool
	HasChildren() bool
	FileMemory() int64
	RecentMemory() int64
	Expect(memory int64)
	DivideWeight(n int)
}

// plane is the subset of *plugins.Client that the executor uses.
type plane interface {
	Ready(ctx context.Context) error
	Invoke(ctx context.Context, call *plugins.Call) (*plugins.Result, error)
	Ping(ctx context.Context) error
	Progress() (read int, lag time.Duration)
	Workers() int
	MaxWorkers() int
	Serial() bool
	ReportsUsage() bool
	Claim(ctx context.Context, deadline time.Time) (*plugins.Worker, error)
	Done() <-chan struct{}
	Drain()
	Kill()
	Close() error
	Wait()
}

// launched holds the resources of a started instance.
type launched struct {
	process process
	plane   plane
	health  health
	link    *network.Link // may be nil
	dir     string        // the instance's private directory, whose contents are untrusted
	// fetch and spawn are the times taken to get the code and the process.
	fetch, spawn time.Duration
	// hung is [plugins.Client.Hung], and written [sandbox.Process.Written]. Both may be nil.
	hung    func(ctx context.Context, deadline time.Time) bool
	written func(sandbox.WrittenQuery) sandbox.Written
	// listeners is [sandbox.Process.Listeners], or nil.
	listeners func() []netip.AddrPort
	// tasks is [plugins.Client.Tasks]. It may be nil.
	tasks func() []byte
	// linkInput is [sandbox.Process.LinkInput], and takesInputFiles [plugins.Client.TakesInputFiles]. Both may be nil.
	linkInput       func(file, name string) (string, func(), error)
	takesInputFiles func() bool
	// close releases the remaining resources after the process has stopped, and
	// waits for their output to be logged. It may be nil.
	close func()
}

// launcher starts instances. Tests replace it to inject failures.
type launcher interface {
	// hold prepares a version's code, and keeps it until release. It is not subject to the start timeout.
	hold(ctx context.Context, spec *Spec) (release func(), _ error)
	launch(ctx context.Context, in *instance) (*launched, error)
	// LimitsMemory reports whether the kernel enforces memory limits.
	LimitsMemory() bool
}

const (
	// drainGrace is the default of Spec.StopTimeout.
	drainGrace = time.Second
	// disconnectGrace is how long to wait for an exit code after a process disconnects,
	// before killing it. On a busy node, an exiting process can wait long for a CPU.
	disconnectGrace = 2 * time.Second
	// exitGrace is how long to wait for EOF after the processes are gone.
	exitGrace = 250 * time.Millisecond
)

// instance is one execution environment of a version. Its supervise goroutine owns the
// process; other goroutines can only request a stop.
type instance struct {
	id   string
	p    *pool
	spec *Spec
	memoryLimits
	startup
	*launched // set by the supervisor once the process is running
	log       *logs.Instance
	secrets   Secrets // set by the supervisor before the instance is ready

	// ctx is cancelled when the supervisor should end the process, or that has exited.
	ctx    context.Context
	cancel context.CancelFunc
	dead   chan struct{} // closed when its processes are gone and its memory is free
	hurry  chan struct{} // cuts its stop timeout short
	exit   *Exit         // set before dead is closed; nil if the process never ran

	sharing   *sharing               // nil if it runs one call at a time; set before it is ready
	handover  *handover              // nil without Spec.SingleVersion
	woken     chan struct{}          // tells the supervisor that the instance has had a call
	charged   atomic.Int64           // bytes of the memory budget; once it is ready, written under p.mu
	modelHost atomic.Pointer[string] // see noteLookup
	database  atomic.Pointer[string] // see knownDatabase
	probing   atomic.Bool            // see replaceIfHung
	cpu       cpuUse                 // guarded by pool.mu
	kills     killCount
	watched   atomic.Bool   // it has had a call with Spec.WatchedTimeout
	peak      atomic.Int64  // highest memory reading
	metered   time.Duration // CPU time passed to Config.MeterCPU; only the supervisor uses it

	// Guarded by p.mu.
	scale.Instance
	stopping  stop
	replaces  *replacement // may be nil
	successor *replacement // the one that is starting in its place, or nil
	expired   int          // calls that only a kill can stop
	spare     []*slot      // for reuse
	lastUsed  time.Time
	idle      idleUse
	clock     keepalive.Clock // at the last use

	// timeoutsInARow counts the timeouts that it has outlived since its last success.
	timeoutsInARow atomic.Int32
}

// Exit describes how an instance exited. It is the Cause of a *plugins.ExitError.
type Exit struct {
	Instance string
	sandbox.State
	// Reason is why the executor stopped the instance, or empty if it exited on its
	// own.
	Reason string
	// Memory is the instance's limit in bytes.
	Memory int64
	// Worker is true if only the call's worker process has exited.
	Worker bool
	// Calls is the number of calls that were sharing the instance.
	Calls int
}

// Error describes the exit for the function's author.
func (e *Exit) Error() string {
	if e.Calls < 2 || e.Pressure {
		return e.cause()
	}
	return fmt.Sprintf("%s (%d calls shared the instance, and any of them may be the cause; a lower --concurrency keeps them apart)", e.cause(), e.Calls)
}

func (e *Exit) cause() string {
	switch {
	case e.Pressure:
		return "instance was killed because its node ran short of memory, and it had outgrown what its version used before; " +
			"the node now reserves more for it, so retry the call"
	case e.OOM:
		return fmt.Sprintf("instance exceeded its memory limit of %v, which includes files in /tmp; raise --memory", setting.Bytes(e.Memory))
	case e.Unmeasurable != nil:
		return "instance was stopped: " + e.Unmeasurable.Error()
	case e.Reason != "":
		return "instance was stopped: " + e.Reason
	case e.Worker:
		return (&plugins.WorkerExitError{Code: e.Code, Signal: e.Signal}).Error()
	case e.Signal != 0:
		return "instance was killed by signal: " + e.Signal.String()
	default:
		return fmt.Sprintf("instance exited with code %d", e.Code)
	}
}

// ExitCode returns the code that a shell would report, or 0 if the executor stopped the instance.
func (e *Exit) ExitCode() int {
	switch {
	case e.Reason != "" && !e.OOM:
		return 0
	case e.Signal != 0:
		return 128 + int(e.Signal)
	}
	return e.Code
}

// idleLocked reports whether the instance is ready and has no calls.
func (in *instance) idleLocked() bool { return in.State() == scale.StateReady && in.Busy() == 0 }

// lastCallLocked is lastUsed, or zero for a prewarmed instance that has had no call.
func (in *instance) lastCallLocked() time.Time {
	if in.prewarmed && in.Calls() == 0 {
		return time.Time{}
	}
	return in.lastUsed
}

// forks reports whether the instance runs its calls in workers.
func (in *instance) forks() bool { return in.plane.Workers() > 0 }

// supervise runs an instance from start to cleanup.
func (in *instance) supervise() {
	p := in.p
	defer in.disconnect()
	if err := in.prepareAndStart(); err != nil {
		in.removeDead(in.startFailed(err))
		return
	}
	p.markReady(in)
	if in.link != nil {
		in.link.Recheck() // the policy may have changed during the start
	}
	in.watch()
	p.mu.Lock()
	in.detachLocked()
	var asked stop
	if in.endingLocked() {
		asked = in.stopping
	}
	calls := in.Busy()
	p.mu.Unlock()
	if calls > 0 && asked.when == notStopping {
		p.crashed(in.process.State())
	}
	in.finish(asked.when, asked.reason)
	if asked.when == notStopping {
		in.exit.Calls = calls
	}
	in.removeDead(nil)
}

// disconnect closes the data plane of a dead instance. That waits for its host calls, one of which
// may be a call of this very instance, so calls must not wait for it.
func (in *instance) disconnect() {
	in.cancel()
	if in.launched == nil {
		return
	}
	if err := in.plane.Close(); err != nil && !errors.Is(err, plugins.ErrClosed) {
		in.p.e.log.Debug().Str("instance", in.id).Err(err).Msg("close data plane")
	}
	in.plane.Wait()
}

// crashed records that a process has died during a call, which is not a failed start.
func (p *pool) crashed(state sandbox.State) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failing.succeed()
	if state.Pressure {
		p.raiseEstimateLocked(time.Now())
	}
}

// finish ends the process and records its exit status.
func (in *instance) finish(how when, why string) {
	grace := time.Duration(0)
	switch {
	case why == "":
		grace = disconnectGrace // it exited or disconnected on its own
	case how == afterCalls, how == makeRoomAfterCalls:
		in.plane.Drain()
		grace = cmp.Or(in.spec.StopTimeout, drainGrace)
	case why == evictPressure.why:
		in.log.Platform(killedForPressure)
	}
	if grace > 0 {
		select {
		case <-in.process.Done():
		case <-time.After(grace):
			if why == "" {
				why = reasonDisconnected
			} else {
				in.log.Platform(fmt.Sprintf("warning: the instance was killed, because it had not exited after %v; raise stopTimeout if it was still working", grace))
			}
		case <-in.hurry:
			if how == makeRoomAfterCalls {
				in.log.Platform(killedForPressure)
			}
		case <-in.p.e.ctx.Done():
		}
	}
	// Kill even after a clean exit, in case the process left children. Kill waits until
	// they are all gone.
	in.plane.Kill()
	// Let the data plane read to EOF, so that it can determine which calls had started.
	select {
	case <-in.plane.Done():
	case <-time.After(exitGrace):
	}
	if in.close != nil {
		in.close()
	}
	in.exit = &Exit{Instance: in.id, State: in.process.State(), Reason: why, Memory: in.limit}
	in.exit.Pressure = in.exit.Pressure || why == reasonPressure
	in.exit.OOM = in.exit.OOM || in.exit.Pressure
	in.observePeak(in.exit.Peak)
	countKills(in)
	in.meterCPU(in.exit.CPUTime)
}

// removeDead removes a dead instance from its pool. If it was the last one, queued
// calls fail with cause.
func (in *instance) removeDead(cause error) {
	p := in.p
	p.mu.Lock()
	// A crash belongs to a call. Only an instance that exits on its own before its
	// first call counts as a failed start.
	exitedItself := in.exit != nil && (!in.endingLocked() || in.exit.OOM)
	crashedUnused := exitedItself && !in.exit.Pressure && in.Calls() == 0
	if crashedUnused && in.State() != scale.StateStarting {
		p.failing.fail(time.Now(), in.requestedAt, "", in.exit.Error())
	}
	in.replaces.endLocked(cmp.Or(cause, errStoppedEarly))
	delete(p.instances, in)
	p.mu.Unlock()
	if in.exit != nil {
		in.report()
	}
	// Any earlier, the instance could still be using its memory.
	charged := in.charged.Load()
	if charged > 0 {
		p.holders.Add(-1)
		p.e.memory.release(in, charged, time.Now())
	}
	close(in.dead)
	if charged > 0 && p.e.memory.contended.Load() > 0 {
		p.e.wakeMemoryWaiter()
	}
	p.exited(in, cause)
}

// report records the exit in the log and metrics.
func (in *instance) report() {
	reason := "ended"
	if in.exit.Reason == "" || in.exit.Reason == reasonDisconnected {
		reason = "exited"
	}
	if in.exit.Pressure {
		reason = "pressure"
	} else if in.exit.OOM {
		reason = "oom"
	}
	in.p.m.exits.WithLabelValues(reason).Inc()
	event := in.p.e.log.Debug()
	if reason != "ended" {
		event = in.p.e.log.Info()
		in.log.Exited(in.exit.Error())
	}
	event.Str("function", in.p.key.String()).Str("instance", in.id).Str("reason", in.exit.Error()).
		Int64("peak_bytes", in.peak.Load()).Msg("instance exited")
}

// observePeak records the highest memory reading.
func (in *instance) observePeak(bytes int64) {
	for {
		old := in.peak.Load()
		if bytes <= old || in.peak.CompareAndSwap(old, bytes) {
			return
		}
	}
}

// health configures the health checks of an instance. They find a process that is
// stopped or hung but still connected. The zero value turns them off.
type health struct{ interval, timeout time.Duration }

// defaultHealth costs an idle instance four wake-ups a minute, and finds a hung one
// within half a minute.
func defaultHealth() health { return health{interval: 15 * time.Second, timeout: 10 * time.Second} }

// watch measures the instance and checks its health until it exits, disconnects or is stopped.
func (in *instance) watch() {
	var probing sync.WaitGroup
	defer probing.Wait()
	ctx, cancel := context.WithCancel(in.ctx)
	defer cancel()
	probing.Go(func() { in.probe(ctx) })
	if in.handover != nil {
		probing.Go(func() { in.handOver(ctx) })
	}

	checks := time.Tick(in.health.interval)
	next := time.NewTimer(minSampleInterval)
	defer next.Stop()
	in.lookForThreads()
	waited, _ := in.process.Waited()
	s := &sampler{interval: minSampleInterval, at: in.readyAt, previous: in.atReady, waited: waited, told: in.charged.Load()}
	files := newFileWatch(in)
	defer files.early.Stop()
	defer files.clearHealth()
	var woken <-chan struct{} // nil unless the instance is idle
	for {
		select {
		case <-files.early.C:
			files.look()
		case <-next.C:
			woken = in.woken
			if wait := in.sample(s); wait > 0 {
				woken = nil
				next.Reset(wait)
			}
		case <-woken:
			s.interval = minSampleInterval
			s.at = time.Now()
			woken = nil
			next.Reset(s.interval)
		case <-in.plane.Done():
			return
		case <-in.process.Done():
			return
		case <-in.ctx.Done():
			files.lastLook()
			return
		case <-checks:
			files.look()
			if woken != nil { // it may have begun to work in the background
				next.Reset(0)
			}
		}
	}
}

// probe sends the instance's pings, which must not overlap, until ctx is done.
func (in *instance) probe(ctx context.Context) {
	var asked chan struct{}
	if in.sharing != nil {
		asked = in.sharing.ping
	}
	var stall stall
	for checks := time.Tick(in.health.interval); ctx.Err() == nil; {
		select {
		case <-ctx.Done():
		case <-checks:
			in.checkHealth(ctx)
			in.replaceIfBlocked(ctx, &stall)
		case <-asked:
			attempt, cancel := context.WithTimeout(ctx, defaultHealth().timeout)
			_ = in.plane.Ping(attempt) // an error is an answer too
			in.p.mu.Lock()
			in.sharing.answered = attempt.Err() == nil
			if !in.sharing.answered {
				wake.Up(asked)
			}
			in.p.mu.Unlock()
			cancel()
		}
	}
}

// checkHealth kills an idle instance that fails a ping. A busy one is left to its
// call's timeout, because a single-threaded runtime cannot respond while the function
// computes.
func (in *instance) checkHealth(ctx context.Context) {
	p := in.p
	p.mu.Lock()
	idle := in.idleLocked()
	calls := in.Calls()
	p.mu.Unlock()
	if !idle {
		return
	}
	attempt, cancel := context.WithTimeout(ctx, in.health.timeout)
	defer cancel()
	err := in.plane.Ping(attempt)
	p.mu.Lock()
	defer p.mu.Unlock()
	stayedIdle := in.idleLocked() && in.Calls() == calls
	if err != nil && ctx.Err() == nil && stayedIdle {
		in.stopLocked(stop{when: killNow, reason: "health check failed: " + err.Error()})
	}
}
