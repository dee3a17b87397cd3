package executor

import (
	"context"
	"runtime"
	"time"

	"github.com/covey-dev/covey/internal/capacity"
)

const (
	// An instance's supervisor samples its usage after minSampleInterval, and then ever less
	// often while nothing changes. It takes no samples of an instance that gets no calls.
	minSampleInterval, maxSampleInterval = 20 * time.Millisecond, 2 * time.Second
	// pingTimeout is how long an event loop may take to show that it is not blocked.
	pingTimeout = 100 * time.Millisecond
	// learnFor is how long a version starts no further instance while its concurrency may rise.
	learnFor = patience + pingTimeout
	// forgetPeakAfter is how long a version's memory estimate outlasts the instance that caused it.
	forgetPeakAfter = 10 * time.Minute
)

// memoryProfile is what a version's instances were seen to use. It is guarded by pool.mu.
type memoryProfile struct {
	peak         int64
	observations int
	since        time.Time // when an instance last had that peak
}

// read takes a reading. It must be called without the pool's lock.
func (in *instance) read() reading {
	r := reading{Usage: in.process.Usage(), flows: in.link.PeakFlows(), workers: in.plane.Workers()}
	if in.p.fixedConcurrency() == 0 {
		r.descriptors = in.process.Descriptors()
	}
	return r
}

// measure adapts the instance's concurrency and the version's estimates, after a call has finished.
func (in *instance) measure(now time.Time) {
	p, r := in.p, in.read()
	p.mu.Lock()
	if in.footprint.finished == 0 { // another measurement has covered the call
		p.mu.Unlock()
		return
	}
	r = in.recordLocked(r, now, true)
	if p.computes > 0 { // their duration is then spent waiting for a CPU
		in.footprint.duration = 0
	}
	n, cost := in.footprint.afterFinish(r, in.concurrency, in.busy)
	if p.fixedConcurrency() == 0 {
		p.cost = cost
		in.setConcurrencyLocked(n, now, n >= 2*in.concurrency && p.meanRun < patience)
	}
	p.mu.Unlock()
	in.recharge()
	p.grow()
}

// recordLocked adds a reading to the version's memory profile, and returns it with the highest
// figures so far. complete means that the reading shows what a call needs.
func (in *instance) recordLocked(r reading, now time.Time, complete bool) reading {
	p, m := in.p, &in.p.profile
	r.Peak, r.descriptors = max(r.Peak, in.seen.Peak), max(r.descriptors, in.seen.descriptors)
	in.seen = r
	in.observePeak(r.Peak)
	if complete {
		in.observed = true
		m.observations++
	}
	if r.Peak >= m.peak {
		m.peak, m.since = r.Peak, now
	} else if complete && now.Sub(m.since) > forgetPeakAfter {
		m.peak, m.since = 0, now
		for other := range p.all {
			m.peak = max(m.peak, other.seen.Peak)
		}
	}
	p.expect(m.peak, m.observations)
	return r
}

// expect sets the memory by which the version's instances are admitted.
func (p *pool) expect(peak int64, observations int) {
	if !p.e.cfg.Overcommit {
		observations = 0
	}
	p.expected.Store(capacity.ExpectedMemory(p.spec.Load().Memory, peak, observations))
}

// setConcurrencyLocked applies a new automatic concurrency. rising means that it will probably
// rise further soon, which would make another instance needless.
func (in *instance) setConcurrencyLocked(n int, now time.Time, rising bool) {
	p := in.p
	if rising && n < maxAutoConcurrency {
		p.learningUntil, p.learner = now.Add(learnFor), in
	} else if p.learner == in {
		p.learningUntil = time.Time{}
	}
	in.concurrency = n
	p.measured.Store(int32(n))
	p.offerLocked(in, now)
}

// sampler is the supervisor's state between the samples of an instance.
type sampler struct {
	interval time.Duration
	at       time.Time
	calls    uint64
	previous reading
	weight   int   // the divisor of its CPU weight
	told     int64 // the memory that the kernel was told to expect
}

// sample learns from the calls in progress. It returns the time until the next sample, or 0 if
// the instance is dormant, in which case its next call wakes the supervisor.
func (in *instance) sample(s *sampler) time.Duration {
	p, now := in.p, time.Now()
	p.mu.Lock()
	f := &in.footprint
	busy, calls := in.busy, in.calls
	if f.progress.IsZero() { // the warm path does not read the clock
		f.progress = now.Add(-minSampleInterval)
	}
	waited := now.Sub(f.progress)
	automatic := p.fixedConcurrency() == 0 && in.state == StateReady && !p.isolated.Load()
	full := automatic && busy >= in.concurrency && busy < maxAutoConcurrency
	unknown := busy > 0 && !in.observed && p.e.cfg.Overcommit
	contended := busy > 0 && in.cpuRate.Load() > 0 && len(p.all) >= maxRunnable*runtime.NumCPU()
	p.mu.Unlock()

	patient := waited >= patience && (full || unknown) && in.log.Running() == busy
	alone := automatic && busy == 1
	runnable := (patient || contended || alone) && !in.process.Waiting()
	waiting := patient && !runnable
	responsive := waiting && full && in.responds()
	r := in.read()

	p.mu.Lock()
	waiting = waiting && in.calls == calls && in.busy == busy && (r.workers == 0 || r.workers >= busy)
	r = in.recordLocked(r, now, waiting && unknown)
	in.setRunnableLocked(runnable)
	if alone && in.busy == 1 && in.calls == calls {
		if runnable {
			p.computes = min(p.computes+1, 3)
		} else {
			p.computes = max(p.computes-1, -3)
		}
	}
	before := in.concurrency
	switch {
	case waiting && responsive:
		n := f.whileWaiting(r, before, waited, p.cost)
		in.setConcurrencyLocked(n, now, n >= 2*before)
	case automatic && p.learner == in && p.cost == callCost{} && (waiting && full || f.computing(r, max(busy, 1))):
		p.learningUntil = time.Time{}
	}
	changed := in.concurrency > before || r.Peak > s.previous.Peak+s.previous.Peak/8
	in.dormant = in.busy == 0 && in.calls == s.calls && r.CPU-s.previous.CPU < now.Sub(s.at)/100
	dormant := in.dormant
	p.mu.Unlock()

	in.cpuRate.Store(0)
	if elapsed := now.Sub(s.at); !dormant && elapsed > 0 {
		in.cpuRate.Store(int64(r.CPU-s.previous.CPU) * milliCPU * milliCPU / int64(elapsed))
	}
	if weight := p.e.cpuShares.divisor(p.key.App); weight != s.weight {
		s.weight = weight
		in.process.DivideWeight(weight)
	}
	s.at, s.calls, s.previous = now, calls, r
	s.interval = min(2*s.interval, maxSampleInterval)
	if funded := in.recharge(); changed || !funded && !dormant && p.e.evictOne(true) != nil {
		s.interval = minSampleInterval
	}
	in.tellKernel(s)
	p.grow()
	switch {
	case dormant:
		return 0
	case (full || unknown) && waited < patience:
		return max(min(s.interval, patience-waited), minSampleInterval)
	}
	return s.interval
}

func (in *instance) setRunnableLocked(runnable bool) {
	switch {
	case runnable && !in.runnable:
		in.p.runnable++
	case !runnable && in.runnable:
		in.p.runnable--
	}
	in.runnable = runnable
}

// responds reports whether the instance reads its socket. A handler that blocks an event loop
// waits like any other, but no call may join it.
func (in *instance) responds() bool {
	ctx, cancel := context.WithTimeout(in.ctx, pingTimeout)
	defer cancel()
	return in.plane.Ping(ctx) == nil
}

// tellKernel passes on the instance's charge, for the case that growth outruns the daemon.
func (in *instance) tellKernel(s *sampler) {
	if charged := in.charged.Load(); in.p.e.cfg.Overcommit && (charged > s.told || charged < s.told-s.told/8) {
		s.told = charged
		in.process.Expect(charged)
	}
}
