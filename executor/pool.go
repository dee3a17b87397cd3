package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/internal/wake"
	"github.com/covey-dev/covey/plugins"
)

// errPoolGone makes Invoke retry when a pool is dropped concurrently.
var errPoolGone = errors.New("pool was dropped")

// pool holds one version's instances and queued calls.
//
// Under mu, the queue never exceeds queueLimitLocked.
type pool struct {
	e       *Executor
	key     Key
	created int64 // from Config.Created; guarded by Executor.mu
	m       *poolMetrics
	spec    atomic.Pointer[Spec]

	// serial is set once an instance has asked for one call at a time.
	serial atomic.Bool
	// python is set once a start has found a Python handler.
	python atomic.Bool
	// kernelMetered is set if its instances do not report the CPU time of each call.
	kernelMetered atomic.Bool
	// holders counts the instances that hold memory or are trying to reserve it.
	holders atomic.Int32
	// replaced is Spec.Replaced as of the last Reconcile. A late call may bring an older spec.
	replaced atomic.Bool
	// renewed is the revision from RenewSecrets. Unlike that of spec, a late call cannot lower it.
	renewed atomic.Uint64
	// warm is the last value passed to OnWarm. Only Run's goroutine uses it.
	warm bool

	mu sync.Mutex // guards the fields below

	closed      error       // if set, calls are refused with it
	unwanted    bool        // instances stop when idle
	killTimer   *time.Timer // see limitUnwantedLocked
	warmRequest warmRequest // set by Warm
	renewedAt   time.Time   // when renewed last rose

	instances instanceSet
	queue     waitQueue
	sessions  sessions

	failing crashLoop
	healing healing
	denied  denial
	profile memoryProfile
	warmth  warmth
	backlog backlog

	cpu               scale.CPU
	meanRun, meanCold time.Duration // moving averages, 0 while unknown
	rounds            rounds
	work              scale.Work
	demand            int64        // its part of Executor.demand
	spread            int          // from the latest decision
	reason            scale.Reason // likewise
}

// newPool returns an empty pool.
func newPool(e *Executor, spec *Spec) *pool {
	created := e.cfg.Created(spec.Key)
	p := &pool{e: e, key: spec.Key, created: created, m: e.m.pool(spec.Key)}
	p.instances.all = map[*instance]struct{}{}
	p.spec.Store(spec)
	p.replaced.Store(spec.Replaced)
	p.profile.expected.Store(spec.Memory)
	p.cpu = scale.CPU{Share: float64(e.cfg.CPUs), Each: 1}
	p.rounds.timer = time.AfterFunc(time.Hour, func() { e.spawn(p.round) })
	p.rounds.timer.Stop()
	return p
}

// adopt applies this node's new shares. Higher limits take effect immediately, and
// lower ones as instances exit.
func (p *pool) adopt(spec *Spec) {
	old := p.spec.Swap(spec)
	if spec.Live && !old.Live {
		p.endWarm()
	}
	if spec.Revision > old.Revision || spec.Base.Digest != old.Base.Digest {
		p.mu.Lock()
		p.failing.succeed() // the change may fix the start
		p.mu.Unlock()
	}
}

// acquire returns a free slot, queueing for one if necessary.
func (p *pool) acquire(ctx context.Context, req *plugins.Call) (grant, error) {
	p.mu.Lock()
	arrived := time.Now()
	if req.Queue != "" && p.closed == nil && !p.backlog.policy.Admit(arrived, p.nodeLocked(arrived)) {
		p.mu.Unlock()
		return grant{}, ErrBacklogged
	}
	p.countCallLocked(arrived, req)
	if in := p.pinnedLocked(req); in != nil {
		defer p.mu.Unlock()
		return p.takePinnedLocked(in, req)
	}
	p.work.Arrive(arrived, p.instances.inFlight-p.instances.longLived+1 >= p.instances.ready)
	if d := demandOf(req); p.queue.ahead(d) == 0 && p.closed == nil {
		if s := p.takeFreeLocked(d); s != nil {
			p.mu.Unlock()
			return grant{slot: s}, nil
		}
	}
	w, err := p.enqueueLocked(arrived, req)
	p.mu.Unlock()
	if err != nil {
		return grant{}, err
	}
	return p.await(ctx, req.Deadline, w)
}

// takeFreeLocked takes a free slot that fits the call, or returns nil.
func (p *pool) takeFreeLocked(d demand) *slot {
	passes := !d.backlog && p.inBacklogLocked()
	if !passes && !d.event && p.cpu.Saturated(p.instances.inFlight, p.meanRun) {
		return nil
	}
	in := p.instances.choose(p.spread, d, p.work.Cost().Call)
	if in == nil && passes {
		in = p.instances.besideBacklog(d, p.concurrency())
	}
	if in == nil {
		return nil
	}
	return p.takeLocked(in, d)
}

// takeLocked takes one of the instance's slots for a call.
func (p *pool) takeLocked(in *instance, d demand) (s *slot) {
	if n := len(in.spare); n > 0 {
		s = in.spare[n-1]
		in.spare = in.spare[:n-1]
	} else {
		s = &slot{in: in}
	}
	now := time.Now()
	s.demand = d
	s.meanCPU = p.work.Cost().CPU
	if in.sharing != nil {
		in.sharing.payload += d.payload
	}
	if d.backlog {
		s.beginBacklogLocked()
	}
	in.calls++
	if in.calls == 1 && p.instances.ready == 1 && p.queue.n == 0 {
		p.queue.firstReady = now
	}
	in.tally.Begin(now)
	in.busy++
	if in.busy == 1 {
		p.cpu.Busy++
		p.warmth.need.Busy(min(p.cpu.Busy, p.instances.inFlight+1-p.backlog.running))
		wake.Up(in.woken)
	}
	p.instances.inFlight++
	p.changedLocked()
	if !d.backlog {
		p.queue.policy.Served()
	}
	p.instances.update(in)
	p.unwanted = false // a call makes the pool wanted again
	return s
}

// enqueueLocked queues or refuses a call.
func (p *pool) enqueueLocked(now time.Time, req *plugins.Call) (*waiter, error) {
	if p.closed != nil {
		return nil, p.closed
	}
	spec := p.spec.Load()
	if p.instances.count() == 0 && p.failing.active(now) {
		p.m.crashLoop.Inc()
		return nil, p.failing.err(p.key)
	}
	if err := p.admitLocked(spec, now, demandOf(req)); err != nil {
		p.m.drops.Inc()
		return nil, err
	}
	w := p.e.waiters.get(now)
	// A call queued behind running instances keeps its place even if they are evicted.
	w.waitForMemory = req.Wait || p.instances.ready > 0
	w.demand = demandOf(req)
	p.queue.push(w)
	p.unwanted = false
	p.scaleLocked(now)
	if p.queue.n > p.queueLimitLocked(spec) {
		p.m.drops.Add(float64(p.queue.trim(p.queue.n-1, tooManyQueued(spec))))
	}
	p.changedLocked()
	return w, nil
}

// queueLimitLocked returns how many calls may wait. Calls that an instance will take once it has
// started or ramped up do not count against Spec.Queue.
func (p *pool) queueLimitLocked(spec *Spec) int {
	slots := p.concurrency()
	return spec.Queue + p.instances.starting*slots + max(p.instances.ready*slots-p.instances.inFlight, 0)
}

// await waits for the grant of a queued call.
func (p *pool) await(ctx context.Context, deadline time.Time, w *waiter) (grant, error) {
	// Without a deadline, wait no longer than one start plus one full call.
	var expired <-chan time.Time
	if _, bounded := ctx.Deadline(); !bounded || !deadline.IsZero() {
		spec := p.spec.Load()
		timeout := spec.Timeout + LongestStart(p.startTimeout(spec))
		if !deadline.IsZero() {
			timeout = deadline.Sub(w.since)
		}
		w.timer.Reset(timeout)
		expired = w.timer.C
	}
	var g grant
	var err error
	select {
	case g = <-w.ch:
	case <-ctx.Done():
		g = p.leave(w)
		err = ctx.Err()
	case <-expired:
		g = p.leave(w)
		err = context.DeadlineExceeded
	}
	g.waited = time.Since(w.since)
	p.e.waiters.put(w)
	if err != nil {
		p.m.gone.Inc()
		return grant{}, fmt.Errorf("wait for an instance of %s: %w: %w", p.key, err, plugins.ErrNotStarted)
	}
	return g, g.err
}

// leave removes a call from the queue, or releases the slot that it was just granted.
func (p *pool) leave(w *waiter) grant {
	p.mu.Lock()
	// If w has been dequeued, its grant was already sent under the lock.
	left := p.queue.remove(w)
	if left && !w.backlog {
		p.queue.policy.Left(p.waitedLocked(w.since, time.Now()))
	}
	p.serveLocked()
	if p.queue.n == 0 && p.e.memory.contended.Load() > 0 {
		p.e.memory.want(p.key, 0, time.Now())
	}
	p.mu.Unlock()
	if !left {
		if g := <-w.ch; g.slot != nil {
			p.release(g.slot, time.Now(), 0)
		}
	}
	return grant{}
}

// release gives a slot to the next queued call or to the free list. took is the
// duration of a completed call, for the pool's statistics, or 0 if the call did not
// complete.
func (p *pool) release(s *slot, now time.Time, took time.Duration) {
	in := s.in
	entered := s.functionLimiter
	s.functionLimiter = nil // reset before another call gets the slot
	s.call.Body = nil
	s.call.Upload = nil
	s.end(now)
	p.mu.Lock()
	in.busy--
	if in.busy == 0 {
		p.cpu.Busy--
	}
	if s.longLived {
		s.longLived = false
		took = 0
		in.longLived--
		p.instances.longLived--
	} else {
		in.tally.End(now)
	}
	if in.sharing != nil {
		in.sharing.payload -= s.payload
		in.sharing.finished++
	}
	if s.backlog {
		s.endBacklogLocked(took)
	}
	in.spare = append(in.spare, s)
	in.lastUsed = now
	in.clock = p.e.memory.clock()
	p.instances.inFlight--
	p.changedLocked()
	if took > 0 {
		if in.outdated() == "" { // otherwise it proves nothing about a start
			p.failing.succeed()
		}
		p.meanRun = average(p.meanRun, took)
		if in.sharing != nil && in.busy == 0 {
			in.sharing.window.Emptied()
		}
	}
	contended := p.e.memory.contended.Load() > 0
	if contended {
		p.yieldLocked(in, now)
	}
	p.instances.update(in)
	p.serveLocked()
	p.stopIfUnwantedLocked(in)
	in.endIfDueLocked()
	idle := in.idleLocked()
	if contended && p.queue.n == 0 {
		p.e.memory.want(p.key, 0, now)
	}
	p.mu.Unlock()
	if contended && idle {
		p.e.wakeMemoryWaiter() // the instance can now be evicted
	}
	entered.leave()
}

// serveLocked gives free slots to queued calls. It skips none for its size, or small calls could
// starve a large one that needs an instance to itself.
func (p *pool) serveLocked() {
	for p.queue.n > 0 {
		w := p.queue.next()
		s := p.takeFreeLocked(w.demand)
		if s == nil {
			return
		}
		p.queue.remove(w)
		cold := !w.since.After(s.in.readyAt) && s.in.calls <= uint64(p.concurrency())
		w.ch <- grant{slot: s, cold: cold, first: cold && s.in.calls == 1}
	}
}

// average updates an exponential moving average with a weight of 1/8.
func average(mean, value time.Duration) time.Duration {
	if mean == 0 {
		return value
	}
	return mean + (value-mean)/8
}

// reconcileQueue restores the invariants after an instance exits or fails to start. If
// no instance remains, it fails the queued calls with cause, except those that can wait
// for memory; a nil cause keeps them queued for another start. Otherwise it trims the
// queue to its new limit.
func (p *pool) reconcileQueue(cause error, wasStarting bool) {
	neverFits := errors.Is(cause, ErrNoCapacity) && p.e.neverFits(p)
	p.mu.Lock()
	if wasStarting { // any earlier, a replacement could start, and the calls would wait for it to fail too
		p.instances.starting--
	}
	if p.instances.count() == 0 {
		if cause == nil && p.failing.active(time.Now()) {
			cause = p.failing.err(p.key)
		}
		switch {
		case cause == nil:
		case errors.Is(cause, ErrNoCapacity) && !neverFits:
			p.countRefusedLocked(p.queue.refuseFailFast(cause), cause)
		default:
			p.countRefusedLocked(p.queue.trim(0, cause), cause)
		}
	} else {
		spec := p.spec.Load()
		p.m.drops.Add(float64(p.queue.trim(p.queueLimitLocked(spec), tooManyQueued(spec))))
	}
	p.mu.Unlock()
	p.scale()
	p.e.notify()
}

// countRefusedLocked records refused calls in the metrics.
func (p *pool) countRefusedLocked(n int, cause error) {
	switch {
	case errors.Is(cause, ErrNoCapacity):
		p.m.noMemory.Add(float64(n))
	default:
		p.m.startFailed.Add(float64(n))
	}
}

// shutdown refuses queued and future calls with err and kills all instances, including
// busy ones.
func (p *pool) shutdown(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = err
	p.queue.trim(0, err)
	for in := range p.instances.all {
		how := killNow
		if errors.Is(err, ErrDraining) && in.idleLocked() {
			how = afterCalls // until the executor closes
		}
		in.stopLocked(stop{when: how, reason: "node is stopping"})
	}
}

// markUnwanted stops each instance as soon as it is idle. A later call makes the pool wanted again.
func (p *pool) markUnwanted() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.unwanted && p.spec.Load().traits().WebServer {
		p.limitUnwantedLocked()
	}
	p.unwanted = true
	for in := range p.instances.all {
		p.stopIfUnwantedLocked(in)
	}
}

// maxDrain is the longest timeout of an ordinary call.
const maxDrain = 15 * time.Minute

// limitUnwantedLocked kills a web app's instances if it stays unwanted. A trickling body
// could otherwise keep a deleted function running forever, under its old network rules.
func (p *pool) limitUnwantedLocked() {
	if p.killTimer != nil {
		p.killTimer.Stop()
	}
	p.killTimer = time.AfterFunc(maxDrain, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if !p.unwanted {
			return
		}
		for in := range p.instances.all {
			in.stopLocked(stop{when: killNow, reason: reasonUnwanted})
		}
	})
}

// markWanted undoes markUnwanted.
func (p *pool) markWanted() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unwanted = false
}

// stopIfUnwantedLocked stops an idle instance of an unwanted pool if no calls are queued.
func (p *pool) stopIfUnwantedLocked(in *instance) {
	if p.unwanted && in.idleLocked() && p.queue.n == 0 {
		in.stopLocked(stop{when: afterCalls, reason: reasonUnwanted})
	}
}

// dropIfUnusedLocked closes an empty, unwanted pool and reports whether Run can remove it.
// OnWarm must already have reported the pool cold, since that is impossible after
// removal.
func (p *pool) dropIfUnusedLocked() bool {
	empty := len(p.instances.all) == 0 && p.queue.n == 0 && p.instances.inFlight == 0
	unused := empty && p.unwanted && !p.warm
	if unused && p.closed == nil {
		p.closed = errPoolGone
	}
	return p.closed != nil && errors.Is(p.closed, errPoolGone)
}

// load describes the pool to the scheduler.
func (p *pool) load() capacity.Load {
	p.mu.Lock()
	defer p.mu.Unlock()
	spec := p.spec.Load()
	open := len(p.instances.open)
	if p.queue.n > 0 {
		open = 0
	}
	slots := p.sampleLocked(time.Now()).Slots()
	cost := p.work.Cost()
	cost.Start = cmp.Or(p.meanCold, spec.Estimate.Start)
	return capacity.Load{
		Instances: p.instances.ready, Starting: p.instances.starting, InFlight: p.instances.inFlight, Queued: p.queue.n,
		Free: max(p.instances.ready*slots-p.instances.inFlight-p.queue.n, open), Full: p.queue.callers() >= p.queue.policy.Limit(),
		HeldBack:    p.heldBackLocked(time.Now()),
		Concurrency: slots, LongLived: p.instances.longLived, Cost: cost, Max: spec.Max, Queue: spec.Queue,
	}
}

// startTimeout returns the version's start timeout or the executor's default.
func (p *pool) startTimeout(spec *Spec) time.Duration {
	return cmp.Or(spec.StartTimeout, p.e.cfg.StartTimeout)
}
