package executor

import (
	"cmp"
	"context"
	"time"

	"github.com/covey-dev/covey/executor/keepalive"
)

const (
	// maintainEvery is the maintenance interval, and so the precision of idle timeouts.
	maintainEvery = 200 * time.Millisecond
	// replacedTTL is the idle TTL of a replaced version. It covers the nodes that learn of a deploy late.
	replacedTTL = 2 * time.Second
)

// maintain is Run's background loop.
func (e *Executor) maintain(ctx context.Context) {
	slow := time.NewTicker(maintainEvery)
	defer slow.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-e.wake:
			e.announce()
		case <-slow.C:
			e.maintainOnce()
		}
	}
}

// maintainOnce evicts idle instances, restores minimums and drops unused pools.
func (e *Executor) maintainOnce() {
	now := time.Now()
	var unused []*pool
	apps := map[string]cpuUse{}
	for _, p := range *e.pools.Load() {
		if p.maintain(now, apps) {
			unused = append(unused, p)
		}
	}
	e.cpuShares.update(apps)
	e.divideCPUs()
	e.otherPrograms.update(now, e.machine, e.cfg.CPUs)
	e.startSlots.forget(now)
	e.keepWarm(now)
	e.pruneMemoryWaiters(now)
	e.announce()
	e.serveLimiters()
	e.logs.Maintain(now)
	if len(unused) > 0 {
		e.dropPools(unused)
	}
}

// maintain does the pool's periodic work, and adds its use of the CPUs to apps. It reports whether
// Run can remove the pool.
func (p *pool) maintain(now time.Time, apps map[string]cpuUse) (unused bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reapLocked(now)
	p.adviseLocked(now)
	p.replaceStaleLocked(now)
	p.replaceUnhealthyLocked(now)
	p.scaleLocked(now)
	p.addCPUUseLocked(apps)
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
		warm := p.load().Instances > 0 && !p.spec.Load().Provisional
		if warm == p.warm {
			continue
		}
		p.warm = warm
		if e.cfg.OnWarm != nil {
			e.cfg.OnWarm(key, warm)
		}
	}
}

// idleTTLLocked returns how long an instance may be idle. A version's last instance spares it a cold
// start, but its others are left over from a spike.
func (p *pool) idleTTLLocked(in *instance, now time.Time) time.Duration {
	spec := p.spec.Load()
	ttl := cmp.Or(spec.IdleTTL, defaultIdleTTL)
	last := p.instances.ready == 1
	// A replaced version frees its connections, except for one instance for the calls that name it
	// by number. A web app keeps none, so that the old code's timers stop too.
	spared := last && in.calls > 0 && !spec.traits().WebServer
	if p.replaced.Load() && !spared && !p.warmRequest.active(now) {
		return min(replacedTTL, ttl)
	}
	if last || spec.Sessions {
		return ttl
	}
	return spec.surplusTTL()
}

// surplusTTL returns how long an instance may be idle while the version has another.
func (s *Spec) surplusTTL() time.Duration {
	ttl := cmp.Or(s.IdleTTL, defaultIdleTTL)
	return min(max(ttl/10, time.Minute), ttl)
}

// surplusInClusterLocked reports whether an instance that has been idle for so long can leave the version
// to another node. The first of the warm nodes waits longer than the rest, so that one remains.
func (p *pool) surplusInClusterLocked(idleFor time.Duration) bool {
	spec := p.spec.Load()
	if spec.Sessions || idleFor < spec.surplusTTL() || p.e.cfg.WarmElsewhere == nil {
		return false
	}
	another, earlier := p.e.cfg.WarmElsewhere(p.key)
	return earlier || another && idleFor >= spec.surplusTTL()*3/2
}

// reapLocked evicts instances that have been idle for too long, oldest first, down to the minimum.
func (p *pool) reapLocked(now time.Time) {
	p.discardIfAbandonedLocked(now)
	for p.instances.ready > max(p.minInstancesLocked(now), p.work.Keep(now, p.cpu.Share)) {
		in := p.instances.idlest()
		if in == nil {
			return
		}
		idleFor := now.Sub(in.lastUsed)
		expired := idleFor >= p.idleTTLLocked(in, now) && !p.keepsLocked()
		if !expired && !p.surplusInClusterLocked(idleFor) {
			return
		}
		p.evictLocked(in, evictIdle)
	}
}

// eviction is a reason to stop a healthy instance.
type eviction struct {
	label string // metric label
	why   string
	when  when
}

// Evictions that free memory for a waiting call skip the graceful shutdown.
var (
	evictIdle    = eviction{"idle", "idle", afterCalls}
	evictMemory  = eviction{"memory", "memory was needed for another function", killAfterCalls}
	evictScratch = eviction{"scratch", "its scratch space was needed for another function", killAfterCalls}
	evictShare   = eviction{"share", "memory was yielded to another function", killAfterCalls}
)

// evictLocked stops an instance after its calls, if it has any.
func (p *pool) evictLocked(in *instance, ev eviction) {
	p.m.evictions.WithLabelValues(ev.label).Inc()
	in.stopLocked(stop{ev.when, ev.why, max(maxDrain, in.longestCall())})
}

// inUseFor is how long after a call a version's only instance is safe from versions that
// are scaling out. Their long calls could otherwise take all the memory between two of its own.
const inUseFor = 10 * time.Second

// idlePriority returns the keep-alive priority of the least recently used idle
// instance. It returns false if no instance can be evicted.
func (p *pool) idlePriority(extra bool) (float64, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	in := p.instances.idlest()
	if in == nil || p.instances.ready <= p.minInstancesLocked(time.Now()) {
		return 0, false
	}
	idleFor := time.Since(in.lastUsed)
	if inUse := in.calls > 0 && idleFor < inUseFor; inUse && extra && p.instances.ready == 1 {
		return 0, false
	}
	if p.keepsLocked() && idleFor >= defaultIdleTTL {
		return keepalive.Demote(in.priorityLocked()), true
	}
	return in.priorityLocked(), true
}

// priorityLocked returns the value of keeping the instance.
func (in *instance) priorityLocked() float64 {
	return keepalive.Priority(in.clock, in.calls, in.p.meanCold, in.charged.Load())
}

// evict stops and returns the least recently used idle instance, or nil if none can be
// evicted.
func (p *pool) evict(why eviction) *instance {
	p.mu.Lock()
	defer p.mu.Unlock()
	in := p.instances.idlest()
	if in == nil || p.instances.ready <= p.minInstancesLocked(time.Now()) {
		return nil
	}
	p.evictLocked(in, why)
	return in
}
