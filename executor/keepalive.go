package executor

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/covey-dev/covey/executor/keepalive"
	"github.com/covey-dev/covey/internal/backoff"
)

const (
	// maintainEvery is the maintenance interval, and so the precision of idle timeouts.
	maintainEvery = 200 * time.Millisecond
	// settleTime is how long an instance may go on working after a call without counting as one that computes.
	settleTime = 10 * time.Second
	// readIdleEvery is how often the node reads what an idle instance does. The second reading comes
	// before the shortest default TTL ends.
	readIdleEvery = keepalive.SurplusTTL - 2*settleTime
)

// maintain is Run's background loop.
func (e *Executor) maintain(ctx context.Context) {
	slow := time.NewTimer(backoff.UntilTick(maintainEvery))
	defer slow.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-e.wake:
			e.announce()
			e.prewarm(time.Now())
		case <-slow.C:
			e.maintainOnce()
			slow.Reset(backoff.UntilTick(maintainEvery))
		}
	}
}

// maintainOnce evicts idle instances, restores minimums and drops unused pools.
func (e *Executor) maintainOnce() {
	now := time.Now()
	var unused []*pool
	apps := map[string]cpuUse{}
	demand := &appDemand{apps: map[string]float64{}}
	for _, p := range *e.pools.Load() {
		p.readIdle(now)
		p.searchExpired(now)
		if p.maintain(now, apps, demand) {
			unused = append(unused, p)
		}
	}
	e.cpuShares.update(apps)
	e.appDemand.Store(demand)
	e.otherPrograms.update(now, e.machine, e.cfg.CPUs)
	e.startSlots.forget(now)
	e.prewarm(now)
	e.prewarming.unused.Store(e.unusedBytes())
	e.pruneMemoryWaiters(now)
	e.announce()
	e.serveLimiters()
	e.logs.Maintain(now)
	if len(unused) > 0 {
		e.dropPools(unused)
	}
}

// maintain does the pool's periodic work, and adds its use of the CPUs to apps and demand. It reports whether
// Run can remove the pool.
func (p *pool) maintain(now time.Time, apps map[string]cpuUse, demand *appDemand) (unused bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.neededLocked(now)
	p.retireSidelinedLocked(now)
	p.reapLocked(now)
	p.adviseLocked(now)
	p.replaceStaleLocked(now)
	p.replaceUnhealthyLocked(now)
	p.scaleLocked(now)
	p.addCPUUseLocked(apps)
	demand.add(p.key.App, p.core.CPU().Demand())
	return p.dropIfUnusedLocked()
}

// pruneMemoryWaiters drops expired memory requests and logs when contention starts or
// stops.
func (e *Executor) pruneMemoryWaiters(now time.Time) {
	e.memory.prune(now)
	waiting := int(e.memory.contended.Load())
	if (waiting > 0) == e.contended {
		return
	}
	e.contended = waiting > 0
	if e.contended {
		e.log.Warn().Int("waiting", waiting).Int64("limit_bytes", e.memory.budget).
			Msg("functions are waiting for memory and taking turns")
	} else {
		e.log.Info().Msg("functions are no longer waiting for memory")
	}
}

// announce calls OnWarm for pools that gained their first instance or lost their last.
// It compares state rather than forwarding events, so rapid changes cannot be
// reordered. Only Run's goroutine calls it.
func (e *Executor) announce() {
	for key, p := range *e.pools.Load() {
		warm := p.load().Instances > 0 && !p.spec.Load().Provisional && !key.Jobs
		if warm == p.warm {
			continue
		}
		p.warm = warm
		if e.cfg.OnWarm != nil {
			e.cfg.OnWarm(key, warm)
		}
	}
}

// idleUse is the latest reading of an instance without calls. It is guarded by pool.mu.
type idleUse struct {
	keepalive.Use
	at time.Time
	// since and cpuThen are the start of the window that Use.CPU covers, and the kernel's total then.
	since   time.Time
	cpuThen time.Duration
}

// readIdle finds out what the pool's idle instances do, if a reading is due.
func (p *pool) readIdle(now time.Time) {
	var due []*instance
	p.mu.Lock()
	for in := range p.instances {
		if in.idleLocked() && now.Sub(in.lastUsed) >= settleTime && now.Sub(in.idle.at) >= readIdleEvery {
			due = append(due, in)
		}
	}
	p.mu.Unlock()
	for _, in := range due {
		cpu := in.process.Usage().CPU
		connections := in.link.Connections()
		p.mu.Lock()
		in.recordIdleLocked(now, cpu, connections)
		p.mu.Unlock()
	}
}

func (in *instance) recordIdleLocked(now time.Time, cpu time.Duration, connections int) {
	u := &in.idle
	if u.since.Before(in.lastUsed) {
		*u = idleUse{since: now, cpuThen: cpu}
	}
	u.at = now
	u.Use = keepalive.Use{CPU: cpu - u.cpuThen, Connections: connections}
	if u.Costly() {
		in.p.warmth.costly = true
	} else if now.Sub(u.since) >= keepalive.CPUWindow {
		in.p.warmth.costly = false
		u.since = now
		u.cpuThen = cpu
	}
}

// lastLocked reports whether no other instance on this node can take the instance's calls.
func (in *instance) lastLocked() bool { return in.p.core.Counts().Ready == 1 || in.spec.Sessions }

// keptLocked reports whether the instance is idle, and exists only to spare a later call its start.
func (in *instance) keptLocked(now time.Time) bool {
	p := in.p
	unused := in.prewarmed && in.Calls() == 0 || now.Sub(in.lastUsed) >= keepalive.InUseFor(in.lastLocked())
	requested := p.core.Counts().Ready <= p.minInstancesLocked(now) || in.spec.IdleTTL > now.Sub(in.lastUsed)
	mustStay := requested || in.holdsData()
	return in.idleLocked() && unused && !mustStay
}

// expiredLocked reports whether an idle instance has outlasted its TTL.
func (in *instance) expiredLocked(now time.Time) bool {
	p := in.p
	spec := p.spec.Load()
	idle := keepalive.Idle{
		TTL: spec.IdleTTL, Start: p.startTimeLocked(), Last: in.lastLocked(),
		Live: spec.Live && !p.replaced.Load() && in.outdated() == "",
	}
	if in.idle.at.After(in.lastUsed) {
		idle.Use = in.idle.Use
	}
	// An idle handler is not frozen. Its connections and its background work must not outlive a deploy.
	idle.Replaced = p.replaced.Load() && !p.warmRequest.active(now)
	if p.replaced.Load() {
		idle.TTL = min(idle.TTL, keepalive.DefaultTTL) // or each deploy would leave an instance behind for a long idleTTL
	}
	wanted := idle.Live && p.core.Counts().Ready <= p.wantedLocked(now) // it would only be prewarmed again
	return !wanted && !in.holdsData() && now.Sub(in.lastUsed) >= keepalive.TTL(idle)
}

// surplusLocked returns the instances that have been idle for too long, and how many of all instances must stay.
func (p *pool) surplusLocked(now time.Time) (expired []*instance, least int) {
	least = max(p.minInstancesLocked(now), p.core.Keep(now))
	for in := range p.instances {
		if p.core.Counts().Ready > least && in.idleLocked() && in.expiredLocked(now) {
			expired = append(expired, in)
		}
	}
	return expired, least
}

// searchExpired searches the files of the instances that reapLocked is about to stop. The last periodic search may be older than their last call.
func (p *pool) searchExpired(now time.Time) {
	p.mu.Lock()
	expired, _ := p.surplusLocked(now)
	p.mu.Unlock()
	for _, in := range expired {
		in.searchFiles()
	}
}

// reapLocked stops the instances that have been idle for too long, down to the minimum.
func (p *pool) reapLocked(now time.Time) {
	p.discardIfAbandonedLocked(now)
	expired, least := p.surplusLocked(now)
	slices.SortFunc(expired, func(a, b *instance) int { return a.lastUsed.Compare(b.lastUsed) })
	for _, in := range expired {
		if p.core.Counts().Ready > least && in.expiredLocked(now) { // it may have become the last
			p.evictLocked(in, evictIdle)
		}
	}
}

// inUseFor is how long after a call a version's only instance is safe from versions that
// are scaling out. Their long calls could otherwise take all the memory between two of its own.
const inUseFor = 10 * time.Second

// lastResort is the priority of an instance that holds data. It only makes room for a version that has no instance at all.
const lastResort = math.MaxFloat64

// idlePriority returns the keep-alive priority of the least recently used idle
// instance. It returns false if no instance can be evicted.
func (p *pool) idlePriority(extra bool) (float64, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	in := p.idlestLocked()
	if in == nil || p.core.Counts().Ready <= p.minInstancesLocked(time.Now()) {
		return 0, false
	}
	if in.holdsData() {
		return lastResort, !extra
	}
	idleFor := time.Since(in.lastUsed)
	inUse := in.Calls() > 0 && idleFor < inUseFor
	if inUse && extra && p.core.Counts().Ready == 1 {
		return 0, false
	}
	if in.keptLocked(time.Now()) {
		return keepalive.Demote(in.priorityLocked()), true
	}
	return in.priorityLocked(), true
}

// priorityLocked returns the value of keeping the instance.
func (in *instance) priorityLocked() float64 {
	return keepalive.Priority(in.clock, in.Calls(), in.p.core.Cost().Start, in.charged.Load())
}

// evict stops and returns the least recently used idle instance, or nil if none can be
// evicted.
func (p *pool) evict(why eviction) *instance {
	p.mu.Lock()
	defer p.mu.Unlock()
	in := p.idlestLocked()
	if in == nil || p.core.Counts().Ready <= p.minInstancesLocked(time.Now()) {
		return nil
	}
	p.evictLocked(in, why)
	return in
}
