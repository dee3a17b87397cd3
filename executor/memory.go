package executor

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/executor/keepalive"
	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/internal/fairshare"
)

// memoryBudget divides the node's memory among instances. Each instance is charged what it is
// expected to use, from launch until cleanup, and idle instances are evicted to make room. Only
// overdraw exceeds the budget. The charges therefore fit into the kernel's limit for all
// instances, and memory runs short only if some instance uses more than its charge.
type memoryBudget struct {
	budget int64
	// safe is the most that an overdraft may really use, so that the machine keeps some for the daemon.
	safe int64

	mu        sync.Mutex
	used      int64                 // guarded by mu; the sum of the instances' charges
	helpers   int64                 // guarded by mu; that of other processes; see chargeHelper
	limits    int64                 // guarded by mu; the sum of the instances' limits
	instances int                   // guarded by mu
	shares    fairshare.Shares[Key] // guarded by mu; memory held and wanted by each version
	apps      map[string]int        // guarded by mu; instances of each app
	// yielding is the memory about to be freed by yielding instances.
	yielding map[*instance]int64 // guarded by mu
	// pressedUntil is when instances are admitted again, after memory has run short.
	pressedUntil time.Time // guarded by mu
	// contended counts the versions waiting for memory. It may briefly overcount.
	contended atomic.Int32

	aging keepalive.Clock // guarded by mu
	// aged mirrors aging as float64 bits, so that calls can read it without the lock.
	aged atomic.Uint64
}

// reserve tries to charge n bytes for a new instance. If it fails, next reports whether the
// version is first in line and so may evict instances.
func (m *memoryBudget) reserve(in *instance, n int64, now time.Time) (taken, next bool) {
	spec := in.spec
	m.mu.Lock()
	defer m.mu.Unlock()
	if now.Before(m.pressedUntil) || !m.shares.Before(spec.Key, float64(n), now) {
		return false, false
	}
	// Helpers cannot be evicted, so they must not keep a large instance off an empty node.
	alone := m.instances == 0 && n <= m.budget
	if n > m.freeLocked() && !alone {
		return false, true
	}
	m.takeLocked(in, n, now)
	return true, true
}

func (m *memoryBudget) freeLocked() int64 { return m.budget - m.used - m.helpers }

// minOverdraft fits one instance of the default size.
const minOverdraft = 256 << 20

// overdraw charges n bytes beyond the budget for an app that has no instance, up to a
// quarter of the budget for all apps together. Without it, one app's long calls or
// provisioned instances could keep all others off the node.
func (m *memoryBudget) overdraw(in *instance, n int64, now time.Time) bool {
	spec := in.spec
	m.mu.Lock()
	defer m.mu.Unlock()
	keptOff := m.apps[spec.App] == 0 && len(m.apps) > 0
	fits := n <= m.budget && n <= m.freeLocked()+max(m.budget/4, minOverdraft)
	if !keptOff || !fits {
		return false
	}
	m.takeLocked(in, n, now)
	return true
}

func (m *memoryBudget) takeLocked(in *instance, n int64, now time.Time) {
	spec := in.spec
	m.used = m.used + n
	m.limits = m.limits + in.limit
	m.instances = m.instances + 1
	m.apps[spec.App]++
	m.shares.Hold(spec.Key, float64(n), now)
	m.wantLocked(spec.Key, 0, now)
}

// adjust adds n bytes to the charge of one of key's instances. It fails if n is positive and does
// not fit.
func (m *memoryBudget) adjust(key Key, n int64, now time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if n > 0 && n > m.freeLocked() {
		return false
	}
	m.used += n
	m.shares.Hold(key, float64(n), now)
	return true
}

// adjustHelpers is adjust for a helper.
func (m *memoryBudget) adjustHelpers(n int64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if n > 0 && n > m.freeLocked() {
		return false
	}
	m.helpers += n
	return true
}

// release frees the n bytes that an instance was charged.
func (m *memoryBudget) release(in *instance, n int64, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	spec := in.spec
	m.used = m.used - n
	m.limits = m.limits - in.limit
	m.instances = m.instances - 1
	delete(m.yielding, in)
	m.apps[spec.App]--
	if m.apps[spec.App] == 0 {
		delete(m.apps, spec.App)
	}
	m.shares.Hold(spec.Key, -float64(n), now)
}

// press admits no instances until the given time.
func (m *memoryBudget) press(until time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pressedUntil = until
}

// ceiling returns how much all instances may use together, and whether their limits exceed that.
func (m *memoryBudget) ceiling() (limit int64, overcommitted bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	limit = max(m.budget, min(m.used, m.safe))
	return limit, m.limits+m.helpers > limit
}

// count returns the number of instances that hold memory.
func (m *memoryBudget) count() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.instances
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

// yields reports whether an instance should stop in favour of a waiting
// version with lower recent usage. It frees no more instances than that version needs.
func (m *memoryBudget) yields(in *instance, now time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, wants := m.shares.First(now)
	coming := m.freeLocked()
	for _, n := range m.yielding {
		coming += n
	}
	if float64(coming) >= wants || !m.shares.Yields(in.p.key, now) {
		return false
	}
	m.yielding[in] = in.charged.Load()
	return true
}

// expected returns the sum of all charges.
func (m *memoryBudget) expected() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.used + m.helpers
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

// reserve charges an instance's memory, evicting idle instances in priority order as needed. It
// returns an ErrNoCapacity if nothing more can be evicted or another version is first in line,
// unless the app may overdraw. Descriptors and process ids are freed in the same way.
func (e *Executor) reserve(in *instance, extra bool) error {
	var room evictor
	for {
		n := in.p.profile.expected.Load()
		taken := false
		next := true
		short := e.machine.Shortage(e.memory.count())
		if short == nil {
			e.fits(func() bool {
				n = in.p.profile.expected.Load()
				taken, next = e.memory.reserve(in, n, time.Now())
				return taken || !next // otherwise it would evict
			})
		}
		mayEvict := !taken && next && !in.prewarmed
		switch {
		case mayEvict && room.await(in.ctx, e, extra, evictMemory, anyVersion):
			continue
		case !taken && in.ctx.Err() != nil:
			return e.noMemory(n)
		case short != nil:
			return e.lacks(short)
		case taken:
		case in.prewarmed, !e.memory.overdraw(in, n, time.Now()):
			return e.noMemory(n)
		case e.cfg.Overcommit:
			e.limitTotal()
		}
		in.charged.Store(n)
		return nil
	}
}

// chargeHelper charges a process that works for the node by its use, and returns when it has exited.
// Like an instance it evicts idle ones, and the kernel kills it first if it outgrows its charge on a
// full node. It does not wait for admission, because instances may be waiting for it.
func (e *Executor) chargeHelper(p process) {
	if !e.cfg.Overcommit { // there is no total limit
		return
	}
	var charged int64
	var room evictor
	defer func() { e.memory.adjustHelpers(-charged) }()
	for {
		var freed <-chan struct{}
		used, _ := p.Memory() // 0 if it has just exited
		switch want := used + used/4; {
		case want == charged:
		case e.fits(func() bool { return e.memory.adjustHelpers(want - charged) }):
			charged = want
			p.Expect(charged)
		default:
			freed = room.evict(e, true, evictMemory, anyVersion)
		}
		select {
		case <-p.Done():
			return
		case <-freed:
		case <-time.After(maintainEvery):
		}
	}
}

// recharge makes the instance's charge follow the version's estimate, and reports whether it could.
func (in *instance) recharge(peak int64) bool {
	p := in.p
	before := in.charged.Load()
	p.mu.Lock()
	want := p.profile.expected.Load()
	// Provisioned instances of a version that has had no call would otherwise fill the node.
	if in.Calls() == 0 && p.profile.observations == 0 && p.e.cfg.Overcommit {
		want = p.e.estimate(in.spec, peak, 1)
	}
	fits := in.chargeLocked(want)
	p.mu.Unlock()
	if in.charged.Load() < before && p.e.memory.contended.Load() > 0 {
		p.e.wakeMemoryWaiter()
	}
	return fits
}

// chargeLocked changes the instance's charge to n bytes, unless they do not fit.
func (in *instance) chargeLocked(n int64) bool {
	_, alive := in.p.instances[in]
	if change := n - in.charged.Load(); change != 0 && alive {
		if !in.p.e.memory.adjust(in.p.key, change, time.Now()) {
			return false
		}
		in.charged.Store(n)
	}
	return true
}

// hasMemoryLocked reports whether the instance may take another call, which it may not if the node
// cannot spare what the version is now expected to use.
func (in *instance) hasMemoryLocked() bool {
	want := in.p.profile.expected.Load()
	return in.charged.Load() >= want || in.chargeLocked(want)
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
func (p *pool) denyMemoryLocked(now time.Time) {
	p.denied = denial{until: now.Add(denialBackoff)}
	spec := p.spec.Load()
	if counts := p.core.Counts(); counts.Patient > 0 || counts.Ready < spec.Min {
		p.e.memory.want(p.key, p.profile.expected.Load(), now)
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
	defer p.mu.Unlock()
	p.denied.until = now // allow one probing start immediately
	p.scaleLocked(now)
}

// yieldLocked decides, after a call, whether the instance should stop to free memory
// for a waiting version with lower recent usage.
func (p *pool) yieldLocked(in *instance, now time.Time) {
	needed := in.State() == scale.StateReady && in.Busy()+p.core.Counts().Queued > 0 // otherwise eviction applies
	young := now.Sub(in.readyAt) < max(minLifetime, minLifetimeFactor*p.core.Cost().Start)
	hasState := in.LongLived() > 0 || in.holdsData()
	protected := young || hasState || p.core.Counts().Ready <= p.spec.Load().Min
	if needed && !protected && p.e.memory.yields(in, now) {
		p.evictLocked(in, evictShare)
	}
}

// neverFits reports whether waiting for memory is pointless, because p's instances
// exceed the budget or no instance can ever be evicted.
func (e *Executor) neverFits(p *pool) bool {
	if p.spec.Load().Memory > e.memory.budget {
		return true
	}
	for _, other := range *e.pools.Load() {
		other.mu.Lock()
		living := len(other.instances) // includes stopping instances, which will free memory
		other.mu.Unlock()
		if living > other.spec.Load().Min {
			return false
		}
	}
	return true
}
