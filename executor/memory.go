package executor

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/executor/keepalive"
	"github.com/covey-dev/covey/internal/fairshare"
)

// memoryBudget divides the node's memory among instances. Each instance reserves its
// full limit from launch until cleanup, and idle instances are evicted to make room.
// Only overdraw exceeds the budget.
type memoryBudget struct {
	budget int64

	mu     sync.Mutex
	used   int64                 // guarded by mu
	shares fairshare.Shares[Key] // guarded by mu; memory held and wanted by each version
	apps   map[string]int        // guarded by mu; instances of each app
	// yielding is the memory about to be freed by yielding instances.
	yielding int64 // guarded by mu

	// contended counts the versions waiting for memory. It may briefly overcount.
	contended atomic.Int32

	aging keepalive.Clock // guarded by mu
	// aged mirrors aging as float64 bits, so that calls can read it without the lock.
	aged atomic.Uint64
}

// reserve tries to reserve n bytes for key. If it fails, next reports whether key is
// first in line and so may evict instances.
func (m *memoryBudget) reserve(key Key, n int64, now time.Time) (taken, next bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.shares.Before(key, float64(n), now) {
		return false, false
	}
	if m.used+n > m.budget {
		return false, true
	}
	m.takeLocked(key, n, now)
	return true, true
}

// minOverdraft fits one instance of the default size.
const minOverdraft = 256 << 20

// overdraw reserves n bytes beyond the budget for an app that has no instance, up to a
// quarter of the budget for all apps together. Without it, one app's long calls or
// provisioned instances could keep all others off the node.
func (m *memoryBudget) overdraw(key Key, n int64, now time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.apps[key.App] > 0 || len(m.apps) == 0 || n > m.budget || m.used+n > m.budget+max(m.budget/4, minOverdraft) {
		return false
	}
	m.takeLocked(key, n, now)
	return true
}

func (m *memoryBudget) takeLocked(key Key, n int64, now time.Time) {
	m.used += n
	m.apps[key.App]++
	m.shares.Hold(key, float64(n), now)
	m.wantLocked(key, 0, now)
}

// release frees n bytes reserved by key.
func (m *memoryBudget) release(key Key, n int64, yielded bool, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.used -= n
	if m.apps[key.App]--; m.apps[key.App] == 0 {
		delete(m.apps, key.App)
	}
	m.shares.Hold(key, -float64(n), now)
	if yielded {
		m.yielding -= n
	}
}

// want records that key is waiting for n bytes; 0 withdraws the request. A request must
// be renewed every second.
func (m *memoryBudget) want(key Key, n int64, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.wantLocked(key, n, now)
}

func (m *memoryBudget) wantLocked(key Key, n int64, now time.Time) {
	if n > 0 || m.contended.Load() > 0 {
		m.shares.Want(key, float64(n), now)
		m.contended.Store(int32(m.shares.Waiting(now)))
	}
}

// prune drops versions that neither hold nor want memory.
func (m *memoryBudget) prune(now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.shares.Forget(now)
	m.contended.Store(int32(m.shares.Waiting(now)))
}

// next returns the waiting version with the lowest recent usage.
func (m *memoryBudget) next(now time.Time) (Key, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	key, wants := m.shares.First(now)
	return key, wants > 0
}

// yields reports whether an n-byte instance of key should stop in favour of a waiting
// version with lower recent usage. It frees no more instances than that version needs.
func (m *memoryBudget) yields(key Key, n int64, now time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, wants := m.shares.First(now)
	coming := m.budget - m.used + m.yielding
	if float64(coming) >= wants || !m.shares.Yields(key, now) {
		return false
	}
	m.yielding += n
	return true
}

// inUse returns the reserved bytes. It is 0 only when all instances are gone.
func (m *memoryBudget) inUse() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.used
}

// clock returns the keep-alive policy's aging clock.
func (m *memoryBudget) clock() keepalive.Clock {
	return keepalive.Clock(math.Float64frombits(m.aged.Load()))
}

// evicted advances the aging clock to the priority of an evicted instance.
func (m *memoryBudget) evicted(priority float64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.aging.Evicted(priority)
	m.aged.Store(math.Float64bits(float64(m.aging)))
}

// reserve reserves memory for an instance, evicting idle instances in priority order as
// needed. It returns false if nothing more can be evicted or another version is first
// in line, unless the app may overdraw.
func (e *Executor) reserve(ctx context.Context, key Key, memory int64, extra bool) bool {
	for {
		taken, next := e.memory.reserve(key, memory, time.Now())
		if taken || !next {
			return taken || e.memory.overdraw(key, memory, time.Now())
		}
		victim := e.evictOne(extra)
		if victim == nil {
			return e.memory.overdraw(key, memory, time.Now())
		}
		select {
		case <-victim.dead:
		case <-ctx.Done():
			return false
		}
	}
}

// evictOne stops and returns the idle instance with the lowest priority, or nil.
// extra is true if the memory is for a version that already has an instance.
func (e *Executor) evictOne(extra bool) *instance {
	for {
		var victim *pool
		lowest := math.Inf(1)
		for _, p := range *e.pools.Load() {
			if v, ok := p.idlePriority(extra); ok && v < lowest {
				victim, lowest = p, v
			}
		}
		if victim == nil {
			return nil
		}
		// Retry if a call has taken the instance in the meantime.
		if in := victim.evict(); in != nil {
			e.memory.evicted(lowest)
			return in
		}
	}
}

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
		if in.longLived > 0 || now.Sub(in.readyAt) < lifetime || int(p.ready.Load()) <= p.spec.Load().Min ||
			!p.e.memory.yields(p.key, in.spec.Memory, now) {
			return false
		}
		in.yielding = true
		p.recountLocked(in)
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
