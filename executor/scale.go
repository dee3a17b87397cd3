package executor

import (
	"context"
	"errors"
	"runtime"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/internal/capacity"
)

// startLocked starts an instance on a new goroutine. If Run has stopped, it closes the
// pool instead.
func (p *pool) startLocked(spec *Spec, now time.Time) *instance {
	e := p.e
	in := &instance{
		id:          e.boot + "-" + strconv.FormatUint(e.serial.Add(1), 36),
		p:           p,
		spec:        spec,
		requestedAt: now,
		lastUsed:    now,
		clock:       e.memory.clock(),
		dead:        make(chan struct{}),
		spawned:     make(chan process, 1),
		woken:       make(chan struct{}, 1),
	}
	in.ctx, in.cancel = context.WithCancel(e.ctx)
	in.log = e.logs.Instance(p.key.logSource(), in.id)
	if !e.spawn(in.supervise) {
		in.cancel()
		p.closed = ErrClosed
		p.refuseLocked(0, ErrClosed)
		return in
	}
	p.starting.Add(1)
	p.all[in] = struct{}{}
	return in
}

// grow starts instances while more calls are queued than the starting instances can
// take, subject to the limits and the Scale hook. The hook cannot veto a version's
// first instance.
func (p *pool) grow() {
	for {
		now := time.Now()
		p.mu.Lock()
		if !p.needsInstanceLocked(now) {
			later := p.queue.n > 0 && (p.probingLocked(now) || p.deferredLocked(now))
			p.mu.Unlock()
			if later {
				p.e.retryScale()
			}
			return
		}
		if p.ready.Load()+p.starting.Load() > 0 {
			in := p.scaleInputLocked(now, int(p.starting.Load()))
			p.mu.Unlock()
			if !p.e.scale(in) {
				p.e.retryScale()
				return
			}
			p.mu.Lock()
		}
		if p.needsInstanceLocked(now) {
			p.startLocked(p.spec.Load(), now)
		}
		p.mu.Unlock()
	}
}

// needsInstanceLocked reports whether another instance is allowed and would get a call
// immediately.
func (p *pool) needsInstanceLocked(now time.Time) bool {
	spec := p.spec.Load()
	return p.queue.n > int(p.starting.Load())*p.concurrency() && !p.deferredLocked(now) && p.mayStartLocked(spec, now)
}

// maxRunnable is how many instances of a version may wait for each CPU. More would only slow each
// other down, until all their calls time out.
const maxRunnable = 16

// deferredLocked reports whether another instance would only take the CPU from the existing ones.
func (p *pool) deferredLocked(now time.Time) bool {
	return p.learningLocked(now) || p.forkingLocked() || p.thrashingLocked()
}

func (p *pool) thrashingLocked() bool { return p.runnable >= maxRunnable*runtime.NumCPU() }

// forkingLocked reports whether the version keeps every CPU busy with starting workers. Those of
// existing instances cost less, and usually turn out to be enough.
func (p *pool) forkingLocked() bool {
	if !p.forks || p.isolated.Load() {
		return false
	}
	forking := int(p.starting.Load())
	for in := range p.all {
		if in.state == StateReady && in.busy > in.plane.Workers() {
			forking++
		}
	}
	return forking >= runtime.NumCPU()
}

// learningLocked reports whether an instance is about to show that it can take many more calls.
func (p *pool) learningLocked(now time.Time) bool {
	if p.ready.Load() == 0 {
		return p.starting.Load() > 0 && p.measured.Load() == 0 && p.fixedConcurrency() == 0
	}
	return now.Before(p.learningUntil) && !p.isolated.Load() && p.ceiling.Load() == 0
}

// scaleInputLocked snapshots the Scale hook's input, so that the hook can run without
// the lock.
func (p *pool) scaleInputLocked(now time.Time, starting int) capacity.ScaleInput {
	load := p.load()
	load.Starting = starting
	// Past calls predict neither the duration nor the CPU demand of calls that have held
	// up the queue for several times their usual duration.
	stalled := min(p.longestWaitLocked(now), now.Sub(p.lastGrant))
	busy := p.e.cpuDemand.loadFactor() >= 1 && stalled < max(standingQueue, 4*p.meanRun)
	return capacity.ScaleInput{
		Load:    load,
		Service: p.meanRun, Cold: p.meanCold, Lost: p.lost + max(stalled, 0), Overloaded: busy || p.saturatedLocked(now, starting),
	}
}

const (
	// A handler that returns within quickCall computes rather than waits.
	quickCall = time.Millisecond
	// stalledAfter is how long an instance of such a handler may go without beginning a
	// call before another is started in its place.
	stalledAfter = 100 * time.Millisecond
)

// saturatedLocked reports whether a version with a quick handler has enough instances to
// keep every CPU busy. Its calls then wait for the CPU, and more processes would only
// evict each other from the caches.
func (p *pool) saturatedLocked(now time.Time, starting int) bool {
	if p.meanRun == 0 || p.meanHandler > quickCall {
		return false
	}
	enough := runtime.NumCPU()
	if p.concurrency() == 1 {
		enough *= 2 // one computes while the other gets its next call
	}
	working := starting
	for in := range p.all {
		if in.state == StateReady && now.Sub(in.readyAt)-time.Duration(in.lastBegun.Load()) < stalledAfter {
			working++
		}
	}
	return working >= enough
}

// scale calls the Scale hook.
func (e *Executor) scale(in capacity.ScaleInput) bool {
	return e.cfg.Scale == nil || e.cfg.Scale(in)
}

// ensureMin starts instances until the pool has its minimum.
func (p *pool) ensureMin() {
	now := time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	spec := p.spec.Load()
	// If a crash loop or lack of memory blocks a start, Run retries later.
	for !p.retired && int(p.ready.Load()+p.starting.Load()) < p.minInstancesLocked(now) && p.mayStartLocked(spec, now) {
		p.startLocked(spec, now)
	}
}

// errNotNeeded aborts a start whose calls have been served by other instances.
var errNotNeeded = errors.New("instance is no longer needed")

// confirm reports whether an instance is still needed after waiting for the start
// limiter. If not, it stops counting the instance as starting.
func (p *pool) confirm(in *instance) bool {
	p.mu.Lock()
	spec := p.spec.Load()
	pending := int(p.starting.Load()) - 1 // excluding this one
	alone := p.ready.Load() == 0 && pending == 0
	floor := int(p.ready.Load())+pending < p.minInstancesLocked(time.Now()) || in.replacement
	waiting := p.queue.n > pending*p.concurrency()
	if !floor && waiting && !alone && p.queue.n <= spec.Queue+pending*p.concurrency() {
		ask := p.scaleInputLocked(time.Now(), pending)
		p.mu.Unlock()
		agreed := p.e.scale(ask)
		p.mu.Lock()
		// More calls may have queued for this instance while the hook ran.
		pending = int(p.starting.Load()) - 1
		alone = p.ready.Load() == 0 && pending == 0
		waiting = p.queue.n > pending*p.concurrency() &&
			(agreed || alone || p.queue.n > spec.Queue+pending*p.concurrency())
	}
	defer p.mu.Unlock()
	if in.stopReason == "" && (floor || waiting) {
		return true
	}
	p.starting.Add(-1)
	in.state = StateDead
	return false
}

// markReady puts an instance into service and gives its slots to queued calls.
func (p *pool) markReady(in *instance) {
	if in.plane.Serial() {
		p.serial.Store(true)
	}
	now, base := time.Now(), in.read()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.starting.Add(-1)
	if in.stopReason != "" {
		in.state = StateDraining // stopped during startup
		return
	}
	in.state, in.readyAt, in.lastUsed = StateReady, now, now
	in.concurrency, in.forks = p.normalConcurrency(), base.workers > 0
	if most := in.plane.MaxWorkers(); most > 0 {
		in.concurrency = min(in.concurrency, most)
	}
	p.forks = in.forks
	in.footprint, in.seen = footprint{limit: in.spec.Memory, base: base, last: base}, base
	if p.ready.Add(1) == 1 {
		p.firstReady = now
	}
	p.meanCold = average(p.meanCold, now.Sub(in.requestedAt))
	p.lost, p.lastGrant = 0, now
	p.memoryDeniedUntil = time.Time{}
	// Grant the slots in the same critical section that decrements starting, so that no
	// new call can jump the queue.
	for p.queue.n > 0 && in.roomLocked() > 0 && in.fitsLocked(p.queue.head.payload) {
		w, first := p.queue.pop(), in.calls == 0
		w.ch <- grant{slot: p.takeLocked(in, w.payload), cold: true, first: first}
	}
	p.queue.keepAll() // the rest are now queued behind running calls
	p.queued.Store(int32(p.queue.n))
	p.offerLocked(in, now)
	if in.replacement {
		p.dropStaleLocked()
	}
	p.stopIfRetiredLocked(in)
	p.e.notify()
}

// milliCPU is the number of demand units in one CPU.
const milliCPU = 1000

// cpuDemand estimates the CPU needed by running calls and starts, in thousandths of a
// CPU. A kernel measurement would lag, and would include programs that the scheduler
// cannot move.
type cpuDemand struct{ calls, starts atomic.Int64 }

// loadFactor returns the demand of running calls divided by the number of CPUs.
func (d *cpuDemand) loadFactor() float64 {
	return float64(d.calls.Load()) / float64(milliCPU*runtime.NumCPU())
}

// cpus returns the total demand, rounded to whole CPUs.
func (d *cpuDemand) cpus() int {
	return int((d.calls.Load() + d.starts.Load() + milliCPU/2) / milliCPU)
}

// addDemandLocked counts a call for its version's usual CPU demand, until it has taken far
// longer than usual. It is then probably waiting, for a database or in a long poll, and
// must not make the node look busy to other functions.
func (s *slot) addDemandLocked() {
	p := s.in.p
	if s.cpuDemand = p.cpuFraction.millis(); s.cpuDemand == 0 {
		return
	}
	p.e.cpuDemand.calls.Add(s.cpuDemand)
	limit := max(time.Second, 8*p.meanRun)
	if s.overdue != nil {
		s.overdue.Reset(limit)
		return
	}
	s.overdue = time.AfterFunc(limit, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		s.dropDemandLocked()
	})
}

// dropDemandLocked undoes addDemandLocked. It is idempotent.
func (s *slot) dropDemandLocked() {
	if s.cpuDemand != 0 {
		s.overdue.Stop()
		s.in.p.e.cpuDemand.calls.Add(-s.cpuDemand)
		s.cpuDemand = 0
	}
}

// cpuFraction is a moving average of the CPU utilisation of a version's calls, in
// thousandths. It is zero until the first sample; the number of calls in flight is
// tracked separately.
type cpuFraction struct {
	mean  float64
	known bool
}

// millis returns the current average.
func (c *cpuFraction) millis() int64 { return int64(c.mean) }

// observe adds a sample from a completed call. Contention makes a call look less
// CPU-bound, so the sample is scaled by loadFactor. Calls that report no CPU time are
// ignored.
func (c *cpuFraction) observe(cpu, took time.Duration, loadFactor float64) {
	if cpu <= 0 || took <= 0 {
		return
	}
	now := min(float64(cpu)/float64(took)*max(loadFactor, 1), 1) * milliCPU
	if !c.known {
		c.mean, c.known = now, true
		return
	}
	c.mean += (now - c.mean) / 8
}
