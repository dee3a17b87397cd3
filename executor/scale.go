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

// limitsLocked returns the version's settings for its core.
func (p *pool) limitsLocked(now time.Time) scale.Limits {
	spec := p.spec.Load()
	l := scale.Limits{
		CPUs: p.e.cfg.CPUs, Share: p.e.shareOf(p.key.App), Concurrency: p.concurrency(), Max: spec.Max, Queue: spec.Queue, Timeout: spec.Timeout,
		Estimate: spec.Estimate, Evicts: p.e.prewarming.unused.Load() < p.profile.expected.Load(), Leases: spec.traits().HoldsLeases,
		QuickRequests: spec.traits().QuickRequests,
	}
	if !p.unwanted {
		l.Min = p.minInstancesLocked(now)
	}
	if spec.Capped {
		l.Reserved = p.share
	}
	if spec.Concurrency == 0 { // an explicit concurrency overrides the estimate from the payloads
		l.Payload = spec.Memory / 2 / payloadExpansion
	}
	return l
}

// scaleLocked renews the core's limits, and starts the instances that it asks for.
func (p *pool) scaleLocked(now time.Time) {
	p.core.Configure(p.limitsLocked(now))
	p.carryOutLocked(now)
}

// updateDemandLocked passes a change in the pool's calls, their cost or its starts on to the node's demand.
func (p *pool) updateDemandLocked() {
	demand := int64(p.core.Demand() * milliCPU)
	if demand != p.demand {
		p.e.demand.Add(demand - p.demand)
		p.demand = demand
	}
}

// appDemand is how many CPUs each busy app wanted at the latest maintenance.
type appDemand struct {
	apps  map[string]float64
	total float64
}

func (d *appDemand) add(app string, cpus float64) {
	if cpus > 0 {
		d.apps[app] += cpus
		d.total += cpus
	}
}

// shareOf returns how many CPUs an app can count on.
func (e *Executor) shareOf(app string) float64 {
	d := e.appDemand.Load()
	own, busy := d.apps[app]
	others := len(d.apps)
	if busy {
		others--
	}
	return scale.Share(e.cfg.CPUs, d.total-own, others)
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
	pace := p.core.Pace()
	if counts := p.core.Counts(); counts.Queued+counts.InLine > 0 || p.core.Overloaded() {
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
		in.Owner.(*instance).inspect()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	r := &p.rounds
	p.core.Tick(now)
	p.scaleLocked(now)

	shortest, longest := p.intervalsLocked()
	shortest = max(shortest, min(now.Sub(began)*sampleShare, scale.MaxLag/4))
	r.running = false
	r.interval = max(min(r.interval*9/8, longest), shortest)
	if r.changed {
		r.changed = false
		r.interval = shortest
	}
	if p.core.Idle() {
		p.e.sampled.Add(-1)
		r.interval = 0
		return
	}
	r.timer.Reset(r.interval)
}

// beginRound returns the instances to sample. It fails if the timer was reset just as it fired.
func (p *pool) beginRound() (_ []*scale.Instance, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.rounds.running || p.rounds.interval == 0 {
		return nil, false
	}
	p.rounds.running = true
	return p.core.ToObserve(nil, rand.IntN), true
}

// inspect takes a sample of the instance.
func (in *instance) inspect() {
	p := in.p
	seen := scale.Observation{Runnable: in.process.Runnable()}
	var memory int64
	if in.sharing != nil {
		memory = in.process.RecentMemory()
		seen.Workers = in.plane.Workers()
		seen.Read, seen.Lag = in.plane.Progress()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if in.sharing != nil && in.State() == scale.StateReady {
		in.completeLocked(now, &seen, memory)
	}
	p.core.Observe(now, &in.Instance, seen)
}

// adviseLocked tells `covey status` why the pool's calls wait or are refused.
func (p *pool) adviseLocked(now time.Time) {
	spec := p.spec.Load()
	queues := p.core.Counts().Queued > 1 && p.core.Waited(now) >= scale.MaxLag
	waits := p.core.CPU().Each < 0.25
	name := func() string { return p.key.App + "/" + p.key.Function }
	switch unshared := spec.Shareable && p.concurrency() == 1; {
	case queues && waits && p.preloadHelpsLocked():
		p.e.warnings.note("preload "+name(), preloadAdvice(name(), p.core.Cost().Start))
	case unshared && queues && waits:
		p.e.warnings.note("sharing "+name(), errdefs.WithRemedy(
			fmt.Errorf("calls of %s queue for instances that mostly wait, because each runs one call at a time", name()),
			"if neither it nor its libraries keep a call's state in globals, files or a single database connection, add the line `concurrency: 64` to its covey.yaml"))
	case p.core.Overloaded():
		p.e.warnings.note("overload "+name(), errdefs.WithRemedy(
			fmt.Errorf("%s got more calls than the node could serve, and the rest were passed on or refused", name()), moreCapacity(spec)))
	}
}
