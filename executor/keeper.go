package executor

import (
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/executor/keepalive"
)

const (
	// defaultIdleTTL applies to a version without Spec.IdleTTL.
	defaultIdleTTL = 10 * time.Minute
	// keepEvery is how often the keeper reads an instance, and so the time over which it averages CPU use.
	keepEvery = defaultIdleTTL / 2
)

// keeper decides which instances outlast the default idle TTL. See docs/adr/0072-warm.md.
type keeper struct {
	// bytes is the memory of the kept instances.
	bytes atomic.Int64
	// watched holds the candidates. Only Run's goroutine uses it.
	watched map[*instance]*idleUse
}

// idleUse is what an idle instance did between its last two readings.
type idleUse struct {
	at          time.Time     // of the last reading
	total       time.Duration // CPU time until then
	cpu         float64
	connections int
}

// keepWarm stops the instances that reap leaves to the keeper, unless they are worth keeping.
func (e *Executor) keepWarm(now time.Time) {
	var due []*instance
	var idle []keepalive.Idle
	watched := make(map[*instance]*idleUse, len(e.keeper.watched))
	for _, p := range *e.pools.Load() {
		in, idleFor, facts := p.candidate(now)
		if idleFor < defaultIdleTTL-keepEvery {
			continue
		}
		use := in.readIdle(e.keeper.watched[in], now)
		watched[in] = use
		if idleFor >= defaultIdleTTL {
			facts.CPU = use.cpu
			facts.Connections = use.connections
			due = append(due, in)
			idle = append(idle, facts)
		}
	}
	var bytes int64
	for i, keep := range keepalive.Keep(idle, e.cfg.Memory) {
		if keep {
			bytes += idle[i].Memory
		} else {
			due[i].stopIfStillIdle(now)
		}
	}
	e.keeper.watched = watched
	e.keeper.bytes.Store(bytes)
}

// keepsLocked reports whether the pool is down to an instance that the keeper decides on.
func (p *pool) keepsLocked() bool {
	spec := p.spec.Load()
	live := spec.Live && !p.replaced.Load()
	return live && spec.IdleTTL == 0 && p.instances.ready == 1
}

// candidate returns the idle instance that the keeper decides on, or zero values.
func (p *pool) candidate(now time.Time) (in *instance, idleFor time.Duration, facts keepalive.Idle) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.keepsLocked() && p.minInstancesLocked(now) == 0 {
		in = p.instances.idlest()
	}
	if in == nil {
		return nil, 0, facts
	}
	return in, now.Sub(in.lastUsed), keepalive.Idle{Start: p.meanCold, Memory: in.charged.Load(), Priority: in.priorityLocked()}
}

// readIdle takes a new reading if last is nil or old enough.
func (in *instance) readIdle(last *idleUse, now time.Time) *idleUse {
	if last != nil && now.Sub(last.at) < keepEvery {
		return last
	}
	use := &idleUse{at: now, total: in.process.Usage().CPU}
	if last != nil {
		use.cpu = float64(use.total-last.total) / float64(now.Sub(last.at))
		use.connections = in.link.Connections()
	}
	return use
}

// stopIfStillIdle evicts a candidate, unless a call has reached it in the meantime.
func (in *instance) stopIfStillIdle(now time.Time) {
	in.p.mu.Lock()
	defer in.p.mu.Unlock()
	if in.idleLocked() && now.Sub(in.lastUsed) >= defaultIdleTTL {
		in.p.evictLocked(in, evictIdle)
	}
}
