package executor

import "time"

// A busy instance yields its memory only after running for both minLifetime and
// minLifetimeFactor times its cold start time. Otherwise restarts would cost more than
// sharing gains.
const (
	minLifetime       = time.Second
	minLifetimeFactor = 10
)

// denyMemoryLocked starts the memory backoff. If calls remain queued or the pool is
// below its minimum, the version joins the queue for memory.
func (p *pool) denyMemoryLocked(in *instance, now time.Time) {
	p.memoryDeniedUntil = now.Add(memoryBackoff)
	spec := p.spec.Load()
	if p.queue.memoryWaiters > 0 || int(p.ready.Load()) < spec.Min {
		p.e.memory.want(p.key, in.spec.Memory, now)
	}
}

// wakeMemoryWaiter lets the first version waiting for memory retry.
func (e *Executor) wakeMemoryWaiter() {
	now := time.Now()
	key, ok := e.memory.next(now)
	if !ok {
		return
	}
	p := (*e.pools.Load())[key]
	if p == nil {
		return
	}
	p.mu.Lock()
	p.memoryDeniedUntil = now // allow one probing start immediately
	p.mu.Unlock()
	p.grow()
	p.ensureMin()
}

// yieldLocked decides, after a call, whether the instance should stop to free memory
// for a waiting version with lower recent usage. A yielding instance finishes its other
// calls but gets no new ones. It reports whether the slot was withdrawn.
func (p *pool) yieldLocked(in *instance, now time.Time) bool {
	if !in.yielding {
		lifetime := max(minLifetime, minLifetimeFactor*p.meanCold)
		if in.idleLocked() && p.queue.n == 0 {
			return false // normal idle eviction applies
		}
		if now.Sub(in.readyAt) < lifetime || int(p.ready.Load()) <= p.spec.Load().Min ||
			!p.e.memory.yields(p.key, in.spec.Memory, now) {
			return false
		}
		in.yielding = true
		p.withdrawLocked(in)
	}
	if in.busy == 0 {
		p.evictLocked(in, evictShare)
	}
	return true
}

// neverFits reports whether waiting for memory is pointless, because p's instances
// exceed the budget or no instance can ever be evicted.
func (e *Executor) neverFits(p *pool) bool {
	if p.spec.Load().Memory > e.memory.budget {
		return true
	}
	for _, other := range *e.pools.Load() {
		other.mu.Lock()
		living := len(other.all) // includes stopping instances, which will free memory
		other.mu.Unlock()
		if living > other.spec.Load().Min {
			return false
		}
	}
	return true
}
