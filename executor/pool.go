package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/internal/wake"
	"github.com/covey-dev/covey/plugins"
)

// errPoolGone makes Invoke retry when a pool is dropped concurrently.
var errPoolGone = errors.New("pool was dropped")

// pool holds one version's instances and queued calls.
//
// Invariants under mu: calls are queued only while no free slot fits the oldest, and the
// queue never exceeds Spec.Queue plus the slots of starting instances.
type pool struct {
	created int64 // from Config.Created; guarded by Executor.mu

	e    *Executor
	key  Key
	m    *poolMetrics
	spec atomic.Pointer[Spec]

	// Counters for Load. Written under mu, read without it.
	ready, starting, inFlight, free, queued atomic.Int32
	// measured is the latest automatic concurrency of any instance, and isolated is set
	// after a crash. Both are written under mu.
	measured atomic.Int32
	isolated atomic.Bool
	// serial is set once an instance has asked for one call at a time.
	serial atomic.Bool
	// expected is the memory by which instances are admitted. It is written under mu.
	expected atomic.Int64
	// holders counts the instances that hold memory or are trying to reserve it.
	holders atomic.Int32
	// replaced is Spec.Replaced as of the last Reconcile. A late call may bring an older spec.
	replaced atomic.Bool
	// warm is the last value passed to OnWarm. Only Run's goroutine uses it.
	warm bool

	mu                sync.Mutex
	closed            error                  // guarded by mu; if set, calls are refused with it
	retired           bool                   // guarded by mu; instances stop when idle
	retirement        *time.Timer            // guarded by mu; see limitRetirementLocked
	open              []*instance            // guarded by mu; instances with a free slot, most recently full last
	isolatedUntil     time.Time              // guarded by mu
	firstReady        time.Time              // guarded by mu; when the pool last went from no ready instance to one
	lastGrant         time.Time              // guarded by mu; when the queue last moved
	all               map[*instance]struct{} // guarded by mu; every instance that is not dead
	queue             waitQueue              // guarded by mu
	failing           crashLoop              // guarded by mu
	warmRequest       warmRequest            // guarded by mu; set by Warm
	sealedUntil       time.Time              // guarded by mu; until then, the memory backoff may be for lack of secrets
	memoryDeniedUntil time.Time              // guarded by mu; end of the memory backoff, or zero
	meanRun           time.Duration          // guarded by mu; moving average, 0 while unknown
	meanHandler       time.Duration          // guarded by mu; like meanRun, but as instances report it
	meanCold          time.Duration          // guarded by mu; moving average, 0 while unknown
	lost              time.Duration          // guarded by mu; see ScaleInput.Lost
	cpuFraction       cpuFraction            // guarded by mu
	profile           memoryProfile          // guarded by mu
	cost              callCost               // guarded by mu
	learner           *instance              // guarded by mu; see learningLocked
	learningUntil     time.Time              // guarded by mu
	ceiling           atomic.Int32           // on the calls per instance, or 0; written under mu
	ceilingSince      time.Time              // guarded by mu
	computes          int                    // guarded by mu; positive if lone calls were lately seen to want a CPU
	forks             bool                   // guarded by mu; its instances have workers
	runnable          int                    // guarded by mu; instances last seen wanting a CPU

	sessions sessions // guarded by mu
	waiters  waiters
}

// newPool returns an empty pool.
func newPool(e *Executor, spec *Spec) *pool {
	created := e.cfg.Created(spec.Key)
	p := &pool{e: e, key: spec.Key, created: created, m: e.m.pool(spec.Key), all: map[*instance]struct{}{}}
	p.spec.Store(spec)
	p.replaced.Store(spec.Replaced)
	p.expect(0, 0)
	return p
}

// adopt applies this node's new shares. Higher limits take effect immediately, and
// lower ones as instances exit.
func (p *pool) adopt(spec *Spec) {
	old := p.spec.Swap(spec)
	if spec.Live && !old.Live {
		p.endWarm()
	}
	if spec.Revision > old.Revision {
		p.mu.Lock()
		p.failing.succeed() // the new secrets may fix the start
		p.mu.Unlock()
	}
}

// acquire returns a free slot, queueing for one if necessary.
func (p *pool) acquire(ctx context.Context, req *plugins.Call) (grant, error) {
	p.mu.Lock()
	if in := p.pinnedLocked(req); in != nil {
		defer p.mu.Unlock()
		return p.takePinnedLocked(in, req)
	}
	if p.queue.n == 0 && p.closed == nil {
		if s := p.takeFreeLocked(int64(len(req.Body))); s != nil {
			p.mu.Unlock()
			return grant{slot: s}, nil
		}
	}
	w, err := p.enqueueLocked(time.Now(), req)
	p.mu.Unlock()
	if err != nil {
		return grant{}, err
	}
	p.grow()
	return p.await(ctx, req.Deadline, w)
}

// takeFreeLocked takes a free slot that fits the payload size, or returns nil. It fills
// one instance before the next, so that surplus instances go idle and are evicted.
func (p *pool) takeFreeLocked(payload int64) *slot {
	for i := len(p.open) - 1; i >= 0; i-- {
		if in := p.open[i]; in.fitsLocked(payload) && in.fundedLocked() {
			s := p.takeLocked(in, payload)
			p.recountLocked(in)
			return s
		}
	}
	return nil
}

// takeLocked takes one of the instance's slots for a call with the given payload size.
// The caller must recount the free slots.
func (p *pool) takeLocked(in *instance, payload int64) (s *slot) {
	if n := len(in.spare); n > 0 {
		s, in.spare = in.spare[n-1], in.spare[:n-1]
	} else {
		s = &slot{in: in}
	}
	s.payload = payload
	in.payload += payload
	in.busy++
	in.calls++
	in.footprint.begin(in.busy)
	if s.company = in.busy; in.busy == 1 {
		in.footprint.progress = time.Time{}
		in.wakeLocked()
	}
	s.addDemandLocked()
	p.inFlight.Add(1)
	p.retired = false // a call revives the pool
	return s
}

// wakeLocked has the supervisor sample an instance that was idle. If no call of the version has
// been measured, further instances wait for this one's.
func (in *instance) wakeLocked() {
	if p := in.p; p.fixedConcurrency() == 0 && p.measured.Load() == 0 && p.learner == nil {
		p.learningUntil, p.learner = time.Now().Add(learnFor), in
	}
	if in.dormant {
		in.dormant = false
		wake.Up(in.woken)
	}
}

// enqueueLocked queues or refuses a call. If the queue is full it starts an instance
// when allowed, because a cold start is better than a refusal.
func (p *pool) enqueueLocked(now time.Time, req *plugins.Call) (*waiter, error) {
	if p.closed != nil {
		return nil, p.closed
	}
	spec := p.spec.Load()
	if p.ready.Load()+p.starting.Load() == 0 && p.failing.active(now) {
		p.m.crashLoop.Inc()
		return nil, p.failing.err(p.key)
	}
	if err := p.overloadLocked(spec, now, int64(len(req.Body))); err != nil {
		p.m.drops.Inc()
		return nil, err
	}
	if p.queue.n >= p.queueLimitLocked(spec) {
		if !p.mayStartLocked(spec, now) || p.thrashingLocked() {
			p.m.drops.Inc()
			return nil, tooManyQueued(spec)
		}
		if p.startLocked(spec, now); p.closed != nil {
			return nil, p.closed
		}
	}
	w := p.waiters.get(now)
	// A call queued behind running instances keeps its place even if they are evicted.
	w.waitForMemory = req.Wait || p.ready.Load() > 0
	w.payload = int64(len(req.Body))
	p.queue.push(w)
	p.queued.Store(int32(p.queue.n))
	p.retired = false
	return w, nil
}

// queueLimitLocked returns how many calls may wait. Calls that a starting instance will
// take do not count against Spec.Queue.
func (p *pool) queueLimitLocked(spec *Spec) int {
	return spec.Queue + int(p.starting.Load())*p.concurrency()
}

// mayStartLocked reports whether the hard limits allow another instance.
func (p *pool) mayStartLocked(spec *Spec, now time.Time) bool {
	count := int(p.ready.Load() + p.starting.Load())
	starved := (count > 0 || p.queue.memoryWaiters > 0) && now.Before(p.memoryDeniedUntil)
	// After a memory shortage, probe with one start at a time.
	starved = starved || p.probingLocked(now) && p.starting.Load() > 0
	// Up to Max retired instances may finish their calls beside their replacements.
	belowMax := spec.Max == 0 || count < spec.Max && len(p.all)/2 < spec.Max
	return p.closed == nil && belowMax && !p.failing.active(now) && !starved
}

// probingLocked reports whether the pool was recently denied memory.
func (p *pool) probingLocked(now time.Time) bool {
	return now.Before(p.memoryDeniedUntil.Add(probeFor))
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
		g, err = p.leave(w), ctx.Err()
	case <-expired:
		g, err = p.leave(w), context.DeadlineExceeded
	}
	g.waited = time.Since(w.since)
	p.waiters.put(w)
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
	p.serveLocked(time.Now())
	p.queued.Store(int32(p.queue.n))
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

// release gives a slot to the oldest queued call or to the free list. took is the
// duration of a completed call, for the pool's statistics, or 0 if the call did not
// complete.
func (p *pool) release(s *slot, now time.Time, took time.Duration) {
	in, entered, stats := s.in, s.functionLimiter, s.stats
	s.functionLimiter, s.stats = nil, plugins.Stats{} // reset before another call gets the slot
	s.call.Body, s.call.Upload = nil, nil
	if s.begun {
		s.begun = false
		in.log.End(s.call.RequestID)
	}
	p.mu.Lock()
	in.busy--
	if s.longLived {
		s.longLived, took = false, 0
		in.longLived--
	}
	in.payload -= s.payload
	in.spare = append(in.spare, s)
	measure := took > 0 && in.state == StateReady && (p.fixedConcurrency() == 0 || p.e.cfg.Overcommit) && in.footprint.finish(now, took, s.company, in.busy, &stats)
	p.cpuFraction.observe(stats.CPU, took, p.e.cpuDemand.loadFactor())
	s.dropDemandLocked()
	in.lastUsed = now
	in.clock = p.e.memory.clock()
	p.inFlight.Add(-1)
	if took > 0 {
		if in.secrets.Revision >= p.spec.Load().Revision { // old secrets prove nothing about a start
			p.failing.succeed()
		}
		p.meanRun = average(p.meanRun, took)
		// A long average, because a handler that is cold or preempted looks slow.
		p.meanHandler += (cmp.Or(stats.Run, took) - p.meanHandler) / 64
	}
	contended := p.e.memory.contended.Load() > 0
	if in.state == StateReady && (!contended && in.yielding == 0 || !p.yieldLocked(in, now)) {
		p.offerLocked(in, now)
		p.stopIfRetiredLocked(in)
	}
	p.stopIfDoneLocked(in)
	p.killIfExpiredLocked(in)
	idle := in.idleLocked()
	if contended && p.queue.n == 0 {
		p.e.memory.want(p.key, 0, now)
	}
	p.mu.Unlock()
	if contended && idle {
		p.e.wakeMemoryWaiter() // the instance can now be evicted
	}
	entered.leave()
	if measure {
		in.measure(now)
	}
}

// offerLocked gives the instance's free slots to the oldest queued calls.
func (p *pool) offerLocked(in *instance, now time.Time) {
	p.recountLocked(in)
	p.serveLocked(now)
}

// serveLocked gives free slots to queued calls. It keeps their order, or small calls
// could starve a large one that needs an instance to itself.
func (p *pool) serveLocked(now time.Time) {
	for p.queue.n > 0 {
		s := p.takeFreeLocked(p.queue.head.payload)
		if s == nil {
			return
		}
		w := p.queue.pop()
		p.queued.Store(int32(p.queue.n))
		p.lost += max(now.Sub(w.since), 0)
		p.lastGrant = now
		w.ch <- grant{slot: s}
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
func (p *pool) reconcileQueue(cause error) {
	neverFits := errors.Is(cause, ErrNoCapacity) && p.e.neverFits(p)
	p.mu.Lock()
	if p.ready.Load()+p.starting.Load() == 0 {
		if cause == nil && p.failing.active(time.Now()) {
			cause = p.failing.err(p.key)
		}
		switch {
		case cause == nil:
		case errors.Is(cause, ErrNoCapacity) && !neverFits:
			p.countRefusedLocked(p.refuseFailFastLocked(cause), cause)
		default:
			p.countRefusedLocked(p.refuseLocked(0, cause), cause)
		}
	} else {
		spec := p.spec.Load()
		p.m.drops.Add(float64(p.refuseLocked(p.queueLimitLocked(spec), tooManyQueued(spec))))
	}
	p.mu.Unlock()
	p.grow()
	p.ensureMin()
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

// refuseLocked refuses the newest waiters until at most keep remain.
func (p *pool) refuseLocked(keep int, cause error) (refused int) {
	for ; p.queue.n > keep; refused++ {
		p.queue.popNewest().ch <- grant{err: cause}
	}
	p.queued.Store(int32(p.queue.n))
	return refused
}

// refuseFailFastLocked refuses the waiters that will not wait for memory.
func (p *pool) refuseFailFastLocked(cause error) (refused int) {
	for w := p.queue.head; w != nil; {
		next := w.next
		if !w.waitForMemory && p.queue.remove(w) {
			w.ch <- grant{err: cause}
			refused++
		}
		w = next
	}
	p.queued.Store(int32(p.queue.n))
	return refused
}

// shutdown refuses queued and future calls with err and kills all instances, including
// busy ones.
func (p *pool) shutdown(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = err
	p.refuseLocked(0, err)
	for in := range p.all {
		how := stopNow
		if errors.Is(err, ErrDraining) && in.idleLocked() {
			how = stopGraceful // until the executor closes
		}
		p.stopLocked(in, how, "node is stopping")
	}
}

// retire stops each instance as soon as it is idle. A later call revives the pool.
func (p *pool) retire() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.retired && p.spec.Load().Runtime == plugins.RuntimeHTTP {
		p.limitRetirementLocked()
	}
	p.retired = true
	for in := range p.all {
		p.stopIfRetiredLocked(in)
	}
}

// maxRetirement is the longest timeout of an ordinary call.
const maxRetirement = 15 * time.Minute

// limitRetirementLocked kills a web app's instances if it stays retired. A trickling body
// could otherwise keep a deleted function running forever, under its old network rules.
func (p *pool) limitRetirementLocked() {
	if p.retirement != nil {
		p.retirement.Stop()
	}
	p.retirement = time.AfterFunc(maxRetirement, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if !p.retired {
			return
		}
		for in := range p.all {
			p.stopLocked(in, stopNow, "version is no longer wanted here")
		}
	})
}

// revive undoes retire.
func (p *pool) revive() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.retired = false
}

// stopIfRetiredLocked stops an idle instance of a retired pool if no calls are queued.
func (p *pool) stopIfRetiredLocked(in *instance) {
	if p.retired && in.idleLocked() && p.queue.n == 0 {
		p.stopLocked(in, stopGraceful, "version is no longer wanted here")
	}
}

// dropIfUnused closes an empty, retired pool and reports whether Run can remove it.
// OnWarm must already have reported the pool cold, since that is impossible after
// removal.
func (p *pool) dropIfUnused() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.retired && !p.warm && p.closed == nil && len(p.all) == 0 && p.queue.n == 0 && p.inFlight.Load() == 0 {
		p.closed = errPoolGone
	}
	return p.closed != nil && errors.Is(p.closed, errPoolGone)
}

// load reads the pool's counters without locking.
func (p *pool) load() capacity.Load {
	spec, free, queued := p.spec.Load(), int(p.free.Load()), int(p.queued.Load())
	if queued > 0 {
		free = 0 // a new call would wait its turn
	}
	return capacity.Load{
		Instances: int(p.ready.Load()), Starting: int(p.starting.Load()),
		Free: free, InFlight: int(p.inFlight.Load()), Queued: queued,
		Concurrency: p.concurrency(), Max: spec.Max, Queue: spec.Queue,
	}
}

// startTimeout returns the version's start timeout or the executor's default.
func (p *pool) startTimeout(spec *Spec) time.Duration {
	if spec.StartTimeout > 0 {
		return spec.StartTimeout
	}
	return p.e.cfg.StartTimeout
}
