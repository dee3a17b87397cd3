package executor

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/internal/errdefs"
)

// This file takes the samples that package scale needs, and carries out its decisions.

const (
	// milliCPU is the unit of Executor.demand.
	milliCPU = 1000
	// sampleShare keeps the samples of instances with many threads to one part in so many of a CPU.
	sampleShare = 20
	// restPerPool stretches the interval of pools without a queue, so that all of them together take
	// at most 200 rounds of samples a second.
	restPerPool = 5 * time.Millisecond
)

// sampleLocked describes the pool to the scaling policy.
func (p *pool) sampleLocked(now time.Time) scale.Sample {
	q := &p.queue
	s := scale.Sample{
		Ready: p.instances.ready, Starting: p.instances.starting, Concurrency: p.concurrency(),
		Running: p.instances.inFlight, Queued: q.n, Arrivals: q.policy.Arrivals(),
		Warm: now.Sub(q.firstReady), Call: p.meanRun, Start: p.meanCold, CallCPU: p.work.Cost().CPU, CPU: p.cpu, WarmingUp: p.work.WarmingUp(),
	}
	if q.n > 0 {
		s.Evicts = p.e.prewarming.unused.Load() < p.profile.expected.Load()
		s.Oldest = now.Sub(q.head.since)
		s.Events = q.head.event
	}
	return s
}

// scale starts the instances that the policy asks for, within the hard limits.
func (p *pool) scale() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.scaleLocked(time.Now())
}

func (p *pool) scaleLocked(now time.Time) {
	spec := p.spec.Load()
	s := p.sampleLocked(now)
	s.Full = s.Queued > p.queueLimitLocked(spec)
	if !p.unwanted {
		s.Min = p.minInstancesLocked(now)
	}
	if callers := p.queue.callers(); callers > 0 && p.backlog.running > 0 { // a backlog's CPUs count as free for them
		s.Queued = callers
		s.CPU.Busy = s.CPU.Busy * (s.Running - p.backlog.running) / s.Running
	}
	p.work.Complete(&s, now, s.Running-p.instances.longLived)
	p.updateDemandLocked()
	p.spread = s.Spread()
	if s.Queued > 0 && s.Concurrency > 1 {
		s.Ramping = p.instances.ramping(p.queue.next().demand)
	}
	n, reason := scale.Starts(s)
	p.reason = reason
	for range n {
		if limit := p.limitLocked(spec, now); limit != "" {
			p.reason = limit
			return
		}
		p.m.scaleOuts.WithLabelValues(string(reason)).Inc()
		p.startLocked(spec, now)
	}
}

// updateDemandLocked passes a change in the pool's calls, their cost or its starts on to the node's demand.
func (p *pool) updateDemandLocked() {
	demand := int64(p.work.Demand(p.instances.inFlight-p.instances.longLived, p.cpu) * milliCPU)
	if len(p.instances.all) == 0 { // a part of the demand only fades, and would stay in the node's if the pool were dropped
		demand = 0
	}
	p.e.demand.Add(demand - p.demand)
	p.demand = demand
}

// divideCPUs tells each pool how many CPUs its app can count on.
func (e *Executor) divideCPUs() {
	pools := *e.pools.Load()
	apps := map[string]float64{}
	total := 0.0
	for _, p := range pools {
		p.mu.Lock()
		if demand := p.cpu.Demand(); demand > 0 {
			apps[p.key.App] += demand
			total += demand
		}
		p.mu.Unlock()
	}
	for _, p := range pools {
		own := apps[p.key.App]
		others := len(apps)
		if own > 0 {
			others--
		}
		p.mu.Lock()
		p.cpu.Share = scale.Share(e.cfg.CPUs, total-own, others)
		p.mu.Unlock()
	}
}

// rounds times a pool's rounds of samples. It is guarded by pool.mu.
type rounds struct {
	timer    *time.Timer
	interval time.Duration // 0 while the pool is idle
	running  bool
	changed  bool // a call has arrived, begun or ended since the latest round
}

// changedLocked follows each change in the pool's calls. It makes sure that a round comes soon.
func (p *pool) changedLocked() {
	p.updateDemandLocked()
	r := &p.rounds
	if r.interval == 0 {
		p.e.sampled.Add(1)
		r.interval = math.MaxInt64
	}
	r.changed = true
	if soon, _ := p.intervalsLocked(); 3*soon < r.interval && !r.running {
		r.interval = soon
		r.timer.Reset(soon)
	}
}

// intervalsLocked returns the time between rounds after a change, and once nothing has changed for long.
func (p *pool) intervalsLocked() (shortest, longest time.Duration) {
	pace := scale.Pace(p.queue.n, p.instances.inFlight-p.instances.longLived, p.cpu.Share)
	if p.queue.n > 0 || p.queue.policy.Overloaded() {
		return pace, scale.MaxLag
	}
	return max(pace, time.Duration(p.e.sampled.Load())*restPerPool), maxSampleInterval
}

// round samples some instances, and then serves, refuses and starts as the policy says.
func (p *pool) round() {
	batch, ok := p.beginRound()
	if !ok {
		return
	}
	began := time.Now()
	for _, in := range batch {
		in.inspect()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	r := &p.rounds
	p.shedLocked(now)
	p.serveLocked()
	p.scaleLocked(now)

	shortest, longest := p.intervalsLocked()
	shortest = max(shortest, min(now.Sub(began)*sampleShare, scale.MaxLag/4))
	r.running = false
	r.interval = max(min(r.interval*9/8, longest), shortest)
	if r.changed {
		r.changed = false
		r.interval = shortest
	}
	if len(batch)+p.instances.inFlight+p.queue.n == 0 && !p.queue.policy.Overloaded() {
		p.e.sampled.Add(-1)
		r.interval = 0
		return
	}
	r.timer.Reset(r.interval)
}

// beginRound returns the instances to sample. It fails if the timer was reset just as it fired.
func (p *pool) beginRound() (active []*instance, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.rounds.running || p.rounds.interval == 0 {
		return nil, false
	}
	p.rounds.running = true
	active = p.instances.active()
	rand.Shuffle(len(active), func(i, j int) { active[i], active[j] = active[j], active[i] })
	return active[:min(len(active), scale.Batch(p.e.cfg.CPUs))], true
}

// inspect takes a sample of the instance.
func (in *instance) inspect() {
	p := in.p
	seen := scale.Instance{Runnable: in.process.Runnable()}
	var memory int64
	if in.sharing != nil {
		memory = in.process.RecentMemory()
		seen.Workers = in.plane.Workers()
		seen.Read, seen.Lag = in.plane.Progress()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if in.busy > 0 {
		p.cpu.Observe(seen.Runnable)
	}
	if in.sharing != nil && in.state == StateReady {
		in.observeLocked(time.Now(), seen, memory)
	}
}

// adviseLocked tells `covey status` why the pool's calls wait or are refused.
func (p *pool) adviseLocked(now time.Time) {
	s := p.sampleLocked(now)
	overloaded := p.queue.policy.Overloaded()
	spec := p.spec.Load()
	queues := s.Ready > 0 && s.Queued > 1 && min(s.Oldest, s.Warm) >= scale.MaxLag
	waits := s.CPU.Each < 0.25
	name := func() string { return p.key.App + "/" + p.key.Function }
	switch unshared := spec.Shareable && s.Concurrency == 1; {
	case queues && waits && p.preloadHelps(s):
		p.e.warnings.note("preload "+name(), preloadAdvice(name(), s.Start))
	case unshared && queues && waits:
		p.e.warnings.note("sharing "+name(), errdefs.WithRemedy(
			fmt.Errorf("calls of %s queue for instances that mostly wait, because each runs one call at a time", name()),
			"if neither it nor its libraries keep a call's state in globals, files or a single database connection, add the line `concurrency: 64` to its covey.yaml"))
	case overloaded:
		p.e.warnings.note("overload "+name(), errdefs.WithRemedy(
			fmt.Errorf("%s got more calls than the node could serve, and the rest were passed on or refused", name()), moreCapacity(spec)))
	}
}
