package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/executor/sibling"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/plugins"
)

const (
	// startBurst is how long a start that computes holds its place in the start limiter, so that
	// a few slow ones do not hold up every other function.
	startBurst = 250 * time.Millisecond
	// denialBackoff is the retry delay after a denial. A pool is woken sooner if memory is freed
	// and it is first in line.
	denialBackoff = 50 * time.Millisecond
	// probeFor is how long after the backoff a pool starts only one instance at a time.
	probeFor = time.Second
)

// denial is the latest start that the node had no memory or scratch space for, or whose secrets were sealed.
type denial struct {
	until  time.Time // end of the backoff
	sealed bool
}

func (d denial) recent(now time.Time) bool { return now.Before(d.until.Add(probeFor)) }

// startup is what the start of an instance produces. It does not change once the instance is ready.
type startup struct {
	requestedAt, began, readyAt time.Time
	preparedIn                  time.Duration
	// atReady is the usage when it was ready, or when its time to start ran out.
	atReady sandbox.Usage
	// ports are those on which a web app listened when its time to start ran out.
	ports []uint16
	// prewarmed means that no call has asked for the instance. Its start takes only what is free.
	prewarmed bool

	spawned chan process // the launcher sends the process before it waits for the handshake
	// The launcher takes these from the image, before it sends the process.
	startPeriod time.Duration
	volumes     []string
	attached    Attachment
	sibling     *sibling.Instance // nil unless it is a web server with its own network
}

// mayStartLocked reports whether the hard limits allow another instance.
func (p *pool) mayStartLocked(now time.Time) bool {
	return p.limitLocked(now) == "" && p.core.Limit() == ""
}

// limitLocked returns what keeps the node from starting another instance, or "".
func (p *pool) limitLocked(now time.Time) scale.Reason {
	counts := p.core.Counts()
	failFast := counts.Instances() == 0 && counts.Queued > 0 && counts.Patient == 0 // the calls can try another node
	backingOff := !failFast && now.Before(p.denied.until)
	probing := counts.Starting > 0 && p.denied.recent(now)
	denied := backingOff || probing
	switch {
	case p.closed != nil:
		return scale.Stopping
	case denied && p.denied.sealed:
		return scale.Sealed
	case denied:
		return scale.NoRoom
	case p.failing.active(now):
		return scale.FailedStarts
	}
	return ""
}

// startLocked starts an instance on a new goroutine. If Run has stopped, it closes the
// pool instead, and returns nil.
func (p *pool) startLocked(spec *Spec, now time.Time) *instance {
	return p.superviseLocked(spec, startup{requestedAt: now})
}

func (p *pool) superviseLocked(spec *Spec, s startup) *instance {
	e := p.e
	s.spawned = make(chan process, 1)
	in := &instance{
		id:           e.boot + "-" + strconv.FormatUint(e.serial.Add(1), 36),
		p:            p,
		spec:         spec,
		memoryLimits: e.limitsOf(spec),
		startup:      s,
		lastUsed:     s.requestedAt,
		clock:        e.memory.clock(),
		dead:         make(chan struct{}),
		hurry:        make(chan struct{}, 1),
		woken:        make(chan struct{}, 1),
	}
	if spec.SingleVersion {
		in.handover = newHandover()
	}
	in.ctx, in.cancel = context.WithCancel(e.ctx)
	in.log = e.logs.Instance(p.key.logSource(), in.id)
	if !e.spawn(in.supervise) {
		in.cancel()
		p.closeLocked(ErrClosed)
		return nil
	}
	in.Owner = in
	p.instances[in] = struct{}{}
	p.core.Start(&in.Instance)
	p.updateDemandLocked()
	return in
}

// markReady puts an instance into service and gives its slots to queued calls.
func (p *pool) markReady(in *instance) {
	if in.plane.Serial() {
		p.serial.Store(true)
	}
	p.kernelMetered.Store(!in.plane.ReportsUsage())
	in.atReady = in.process.Usage()
	in.observePeak(in.atReady.Peak)
	n := p.concurrency()
	if n > 1 {
		in.sharing = &sharing{idleMemory: in.process.RecentMemory(), ping: make(chan struct{}, 1)}
	}
	started := scale.Startup{Concurrency: min(n, cmp.Or(in.plane.MaxWorkers(), n)), Window: 1, Memory: in.roomAbove(in.atReady.Peak)}
	started.Forks = in.forks() && runtimeinfo.ServesTasks(in.spec.Handler) && !in.spec.Job
	if in.spec.traits().Code == runtimeinfo.Binary { // Go runs its goroutines on one thread for each CPU
		started.Threads = p.e.cfg.CPUs
	}
	// On an idle node, its threads would not have waited for a CPU. Their waits overlap, so only the longest counts.
	_, waited := in.process.Waited()
	alone := max(time.Since(in.began)-in.fetch-waited, in.atReady.CPU/time.Duration(p.e.cfg.CPUs))
	alone = min(alone, time.Since(in.began))
	connected := in.link.Connections() > 0
	if in.prewarmed {
		in.metered = in.atReady.CPU
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.warmth.start = scale.Average(p.warmth.start, alone)
	p.warmth.costly = p.warmth.costly || connected
	now := time.Now()
	if in.endingLocked() { // stopped during startup
		p.core.Retire(&in.Instance)
		return
	}
	if in.tasks != nil {
		p.tasks = in.tasks()
	}
	in.readyAt = now
	in.lastUsed = now
	started.Took = now.Sub(in.requestedAt) - in.preparedIn // later starts need no preparation
	if in.prewarmed {                                      // it has yielded to all calls, so its own time says little
		started.Took = alone
	}
	p.core.Configure(p.limitsLocked(now)) // it may have asked for one call at a time
	p.core.Ready(now, &in.Instance, started)
	p.denied = denial{}
	in.replaces.endLocked(nil)
	if !p.staleLocked(in) {
		p.dropStaleLocked()
	}
	p.carryOutLocked(now)
	p.stopIfUnwantedLocked(in)
	p.e.notify()
}

// start launches the instance and waits for READY. On error, no process is left
// running.
func (in *instance) start() error {
	p := in.p
	e := in.p.e
	if err := in.unseal(); err != nil {
		return err
	}
	leave := func() {}
	if !in.prewarmed {
		if err := e.startSlots.enter(in.ctx, p.key); err != nil {
			return err
		}
		leave = sync.OnceFunc(func() { e.startSlots.leave(p.key) })
	}
	defer leave()
	defer time.AfterFunc(startBurst, leave).Stop()
	extra := p.holders.Add(1) > 1
	if err := e.reserve(in, extra); err != nil {
		p.holders.Add(-1)
		return err
	}
	sampled := func(waiting bool) {
		if waiting {
			leave()
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		p.warmth.startComputes = !waiting
		p.core.SetComputing(&in.Instance, !waiting)
		p.carryOutLocked(time.Now())
	}

	ctx, cancel := context.WithCancelCause(in.ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() { cancel(in.awaitStartTimeout(ctx, sampled)) })
	defer watcher.Wait()
	defer cancel(nil)
	in.began = time.Now()
	var err error
	if in.launched, err = in.launchEvicting(ctx, extra); err != nil {
		if shortage := e.lacks(err); shortage != nil {
			return shortage
		}
		if errors.Is(err, errNoScratch) { // also if the start timeout ended its wait for room
			return err
		}
		return fmt.Errorf("launch: %w", cmp.Or(context.Cause(ctx), err))
	}
	in.tellKernel(new(sampler))
	if err = in.plane.Ready(ctx); err != nil {
		if ctx.Err() != nil {
			err = context.Cause(ctx)
			in.notePorts()
			in.atReady = in.process.Usage()
		}
		why := ""
		if _, died := errors.AsType[*plugins.ExitError](err); !died {
			why = err.Error()
		}
		in.finish(killNow, why)
		if in.exit.Pressure {
			return e.noMemory(in.charged.Load())
		} else if why == "" {
			return cmp.Or(plugins.CookieError(in.log.Tail()), err)
		}
		return err
	}
	p.m.starts.WithLabelValues("ok").Inc()
	p.m.startSeconds.Observe(time.Since(in.began).Seconds())
	e.log.Debug().Str("function", p.key.String()).Str("instance", in.id).Int("pid", in.process.Pid()).
		Float64("took_ms", time.Since(in.began).Seconds()*1e3).Msg("instance ready")
	return nil
}

func (in *instance) notePorts() {
	if in.listeners == nil || !in.spec.traits().WebServer {
		return
	}
	for _, at := range in.listeners() {
		in.ports = append(in.ports, at.Port())
	}
}

// refusal returns the queued calls' error after a denied start. Prewarming takes only what is free, so
// its denial refuses no call. Those calls get their own start, which may evict.
func (in *instance) refusal(denied error) error {
	if in.prewarmed && !errors.Is(denied, errSealed) {
		return nil
	}
	return denied
}

// excuse handles a failed start that is not the function's fault. It returns the error for the
// queued calls, or nil if they can keep waiting.
func (in *instance) excuse(err error) (excused bool, _ error) {
	p := in.p
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case in.ctx.Err() != nil:
		return true, p.closed
	case errors.Is(err, errSealed), errors.Is(err, errNoScratch):
		p.denied = denial{until: time.Now().Add(denialBackoff), sealed: errors.Is(err, errSealed)} // calls go to other nodes meanwhile
		return true, in.refusal(err)
	case errors.Is(err, ErrNoCapacity):
		p.m.starts.WithLabelValues("no_memory").Inc()
		p.denyMemoryLocked(time.Now())
		return true, in.refusal(err)
	}
	return false, nil
}

// startFailed records a failed start and returns the error for the queued calls, or nil
// if they can keep waiting.
func (in *instance) startFailed(err error) error {
	if excused, refusal := in.excuse(err); excused {
		return refusal
	}
	p := in.p
	// The reason comes from the function and is sent to other nodes, so it must be
	// valid UTF-8.
	cause := &StartError{Key: p.key, Reason: strings.ToValidUTF8(in.secrets.Masker.Text(err.Error()), "\uFFFD"), Log: in.log.Tail(), Ports: in.ports, Err: err}
	cause.StillBusy = errors.Is(err, errStillBusy)
	if _, died := errors.AsType[*plugins.ExitError](err); died && in.exit != nil {
		cause.Reason = in.exit.Error()
		if !in.exit.OOM {
			cause.Reason += " before it was ready"
		}
		killed := in.exit.Signal != 0 || in.exit.Reason != "" || in.exit.OOM
		if !killed && in.exit.Code == 0 {
			cause.Reason += ". A Go function must call covey.Serve or covey.ServeJSON. For a program that runs once per call, use --runtime exec"
		}
		cause.Err = &plugins.ExitError{Cause: in.exit}
	}
	message := "start failed: " + cause.Reason
	if initErr, ok := errors.AsType[*plugins.InitError](err); ok {
		in.maskSecrets(&initErr.Type, &initErr.Message, &initErr.Stack)
		cause.Type = strings.ToValidUTF8(initErr.Type[:min(len(initErr.Type), maxErrorType)], "\uFFFD")
		cause.Reason = strings.ToValidUTF8(initErr.Type+": "+initErr.Message, "\uFFFD")
		stack := strings.ToValidUTF8(initErr.Stack, "\uFFFD")
		merged, _ := mergeReason(stack, cause.Reason)
		merged = cmp.Or(merged, strings.TrimSpace(cause.Reason+"\n"+stack))
		message = "start failed: " + merged
		if _, printed := mergeReason(cause.Log, cause.Reason); !printed && stack != "" {
			cause.Log += merged
		}
	}
	cause.Download = cmp.Or(in.lookedUp(), modelHostIn(cause.Reason+cause.Log))
	advice := p.e.advice(cause.Reason + cause.Log)
	cause.Reason = cause.Reason + advice
	message = message + advice
	p.mu.Lock()
	p.failing.fail(time.Now(), in.requestedAt, cause.Type, cause.Reason)
	p.failing.unprepared = errors.Is(err, errUnprepared)
	p.failing.revision = max(in.spec.Revision, in.secrets.Revision)
	failures := p.failing.failures
	until := p.failing.until
	p.mu.Unlock()
	p.m.starts.WithLabelValues("failed").Inc()
	in.log.Platform(message)
	event := p.e.log.Debug()
	if failures == 1 || failures == freeFailures {
		event = p.e.log.Warn() // the first failure, and the one that triggers backoff
	}
	if !until.IsZero() {
		event = event.Time("next_start", until)
	}
	event.Str("function", p.key.String()).Str("instance", in.id).Int("failures", failures).
		Err(errors.New(in.secrets.Masker.Text(err.Error()))).Msg("instance failed to start")
	return cause
}

const (
	// freeFailures is the number of consecutive failures at which backoff begins.
	freeFailures = 3
	backoffBase  = 500 * time.Millisecond
	backoffMax   = 30 * time.Second
	// maxErrorType bounds a type that the function chose, which travels in a frame's head.
	maxErrorType = 256
)

// crashLoop counts consecutive instances that exited before their first call, and
// computes the start backoff. It is guarded by pool.mu.
type crashLoop struct {
	failures          int
	last              time.Time // when the last counted failure occurred
	until             time.Time
	errorType, reason string // of the last failure
	unprepared        bool   // whether that came before the start
	revision          uint64 // of the secrets in the last failed start
}

// fail records the failure of an instance requested at the given time. Instances that
// start together tend to fail together, so one requested before the last counted
// failure is not counted again.
func (c *crashLoop) fail(now, asked time.Time, errorType, reason string) {
	c.errorType = errorType
	c.reason = reason
	c.unprepared = false
	if !c.last.IsZero() && asked.Before(c.last) {
		return
	}
	c.failures++
	c.last = now
	if c.failures < freeFailures {
		return
	}
	delay := backoff.Exponential(backoffBase, backoffMax, c.failures-freeFailures)
	// 10% jitter keeps the nodes from retrying in lockstep.
	c.until = now.Add(delay - time.Duration(rand.Int64N(int64(delay/10))))
}

// succeed resets the backoff once an instance has run a call.
func (c *crashLoop) succeed() {
	if c.failures > 0 {
		*c = crashLoop{}
	}
}

// active reports whether starts are delayed.
func (c *crashLoop) active(now time.Time) bool { return now.Before(c.until) }

// err returns the error that calls get during the backoff.
func (c *crashLoop) err(key Key) error {
	return &CrashLoopError{Key: key, Until: c.until.Round(0), Failures: c.failures, Type: c.errorType, Reason: c.reason}
}
