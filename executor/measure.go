package executor

import (
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/executor/scale"
)

const (
	// An instance's supervisor measures its usage after minSampleInterval, and then ever less
	// often while nothing changes. It does not measure an instance that gets no calls.
	minSampleInterval, maxSampleInterval = 20 * time.Millisecond, 2 * time.Second
	// observeEvery is how often finished calls count as another observation of their memory.
	observeEvery = 100 * time.Millisecond
	// firstCallWait is how long a first call must wait before its memory so far counts. A call that has
	// finished is better evidence, because its memory may peak at its end.
	firstCallWait = 300 * time.Millisecond
	// forgetPeakAfter is how long a version's memory estimate outlasts the instance that caused it.
	forgetPeakAfter = 10 * time.Minute
)

// memoryProfile is what a version's instances were seen to use. It is guarded by pool.mu.
type memoryProfile struct {
	peak         int64
	observations int
	since        time.Time // when an instance last had that peak
	raised       time.Time // when a kill last raised it
	// expected is the memory by which instances are admitted. It may be read without the lock.
	expected atomic.Int64
}

// recordLocked adds an instance's peak to the version's memory profile. observations is 0 unless
// the peak shows what a call needs.
func (p *pool) recordLocked(peak int64, observations int, now time.Time) {
	m := &p.profile
	m.observations += observations
	if peak >= m.peak {
		m.peak = peak
		m.since = now
	} else if observations > 0 && now.Sub(m.since) > forgetPeakAfter {
		m.peak = peak // a larger instance raises it again
		m.since = now
	}
	if !p.e.cfg.Overcommit {
		m.observations = 0
	}
	m.expected.Store(p.e.estimate(p.spec.Load(), m.peak, m.observations))
}

// sampler is the supervisor's state between the measurements of an instance.
type sampler struct {
	interval  time.Duration
	at        time.Time
	finished  uint64    // calls
	busyAt    time.Time // when it was first seen with a call
	shareHeld time.Time // see checkShare
	observed  bool      // it has shown what a call needs
	previous  sandbox.Usage
	waited    time.Duration // for a CPU, until the previous sample
	weight    int           // the divisor of its CPU weight
	told      int64         // the memory that the kernel was told to expect
	room      evictor       // for its growth
}

// sample updates the instance's charge and CPU weight, and the version's cost. It returns the time until the next sample,
// or 0 if the instance is idle, in which case its next call wakes the supervisor.
func (in *instance) sample(s *sampler) time.Duration {
	p := in.p
	now := time.Now()
	p.mu.Lock()
	busy := in.Busy() > 0
	finished := in.Calls() - uint64(in.Busy())
	kept := in.keptLocked(now)
	p.mu.Unlock()
	if busy && s.busyAt.IsZero() {
		s.busyAt = s.at
	}
	if busy {
		checkShare(in, &s.shareHeld, now)
	}
	elapsed := now.Sub(s.at)
	unknown := busy && !s.observed
	observations := min(int(finished-s.finished), 1+int(elapsed/observeEvery))
	if unknown && now.Sub(s.busyAt) >= firstCallWait && in.process.Waiting() {
		observations++
	}
	usage := in.process.Usage()
	in.observePeak(usage.Peak)
	countKills(in)
	cpu := usage.CPU - s.previous.CPU
	grown := usage.Peak > s.previous.Peak+s.previous.Peak/8
	idle := !busy && finished == s.finished && cpu < elapsed/100
	if kept { // its app has not asked for it
		in.metered = usage.CPU
	}
	in.meterCPU(usage.CPU)
	var use cpuUse
	var waited time.Duration
	if !idle && elapsed > 0 {
		use.rate = int64(cpu) * milliCPU * milliCPU / int64(elapsed)
		total, _ := in.process.Waited()
		waited = total - s.waited
		s.waited += waited
		if cpu+waited >= elapsed/2 {
			use.runnable = 1
		}
	}
	p.mu.Lock()
	in.cpu = use
	longest := maxSampleInterval
	soon := p.core.Read(now, &in.Instance, scale.Usage{Ran: cpu, Waited: waited, Peak: usage.Peak - in.atReady.Peak})
	if soon || in.sharing != nil && use.rate >= minShare {
		longest = scale.ReadInterval
	}
	weight := p.e.cpuShares.divisor(p.key.App)
	if in.InBacklog() {
		weight *= backlogDivisor
	}
	p.updateDemandLocked()
	p.recordLocked(usage.Peak, observations, now)
	p.mu.Unlock()

	if weight != s.weight {
		s.weight = weight
		in.process.DivideWeight(weight)
	}
	s.at = now
	s.finished = finished
	s.previous = usage
	s.observed = s.observed || observations > 0
	s.interval = min(2*s.interval, longest)
	needsRoom := !p.e.fits(func() bool { return in.recharge(usage.Peak) || idle })
	if needsRoom && s.room.evict(p.e, true, evictMemory, anyVersion) != nil || grown {
		s.interval = minSampleInterval
	}
	in.tellKernel(s)
	if idle {
		return 0
	}
	return s.interval
}

// meterCPU passes on what the kernel's total has gained, unless the instance's calls report it themselves.
func (in *instance) meterCPU(total time.Duration) {
	meter := in.p.e.cfg.MeterCPU
	if meter != nil && in.p.kernelMetered.Load() && total > in.metered {
		meter(in.p.key, total-in.metered)
		in.metered = total
	}
}

// fits tries to charge memory. If that fails, it brings the charges up to date and tries again. An
// instance is charged its Spec.Memory until a sample follows its first call, so an eviction could be needless.
func (e *Executor) fits(charge func() bool) bool {
	if charge() {
		return true
	}
	if !e.cfg.Overcommit {
		return false
	}
	for _, p := range *e.pools.Load() {
		for _, in := range p.overcharged() {
			peak := in.process.Usage().Peak
			p.mu.Lock()
			if p.profile.observations == 0 {
				p.recordLocked(peak, 1, time.Now())
			}
			p.mu.Unlock()
			in.recharge(peak)
		}
	}
	return charge()
}

// overcharged returns the idle instances whose charge does not reflect the version's finished calls.
func (p *pool) overcharged() (list []*instance) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for in := range p.instances {
		unmeasured := in.Calls() > 0 && p.profile.observations == 0
		if in.idleLocked() && (unmeasured || in.charged.Load() > p.profile.expected.Load()) {
			list = append(list, in)
		}
	}
	return list
}

// tellKernel passes on the instance's charge, for the case that growth outruns the daemon.
func (in *instance) tellKernel(s *sampler) {
	if charged := in.charged.Load(); in.p.e.cfg.Overcommit && (charged > s.told || charged < s.told-s.told/8) {
		s.told = charged
		in.process.Expect(charged)
	}
}
