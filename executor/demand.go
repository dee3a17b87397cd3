package executor

import (
	"time"

	"github.com/covey-dev/covey/executor/keepalive"
	"github.com/covey-dev/covey/internal/capacity"
)

// warmth is what a pool has learned about the instances that it should have ready. It is guarded by pool.mu.
type warmth struct {
	start  time.Duration // a moving average, without the waits for a CPU; 0 while unknown
	costly bool          // see keepalive.Use.Costly
	handed warmRequest   // set by TakeOver
	// startComputes is the latest sample of a start.
	startComputes bool
	traffic
}

// traffic is what a pool's calls have needed.
type traffic struct {
	// calls and unreported count since the latest report. unreported is the highest need.
	calls, unreported int
	// recent is the highest need in the minute before recentAt.
	recent   int
	recentAt time.Time
}

// neededLocked returns the most instances that the calls have needed in about the last minute.
func (p *pool) neededLocked(now time.Time) int {
	w := &p.warmth
	n := p.core.TakeNeed(now)
	w.unreported = max(w.unreported, n)
	if n >= w.recent || now.Sub(w.recentAt) > keepalive.SurplusTTL {
		w.recent = n
		w.recentAt = now
	}
	return w.recent
}

// TakeDemand returns what the versions have needed since the previous call. It leaves out those that have
// had neither calls nor instances. Only the leader should ask for it.
func (e *Executor) TakeDemand() []capacity.Demand {
	return e.demands(func(p *pool, d *capacity.Demand) {
		w := &p.warmth
		d.Calls = w.calls
		d.Need = w.unreported
		w.calls = 0
		w.unreported = 0
	})
}

// InUse returns the versions that have instances. Need is how many their calls have needed in about the last minute.
func (e *Executor) InUse() []capacity.Demand {
	return e.demands(func(p *pool, d *capacity.Demand) { d.Need = p.warmth.recent })
}

// demands describes the committed versions. It calls complete under each pool's lock.
func (e *Executor) demands(complete func(*pool, *capacity.Demand)) (all []capacity.Demand) {
	now := time.Now()
	for key, p := range *e.pools.Load() {
		if p.spec.Load().Provisional {
			continue
		}
		p.mu.Lock()
		p.neededLocked(now)
		d := capacity.Demand{
			App: key.App, Function: key.Function, Version: key.Version, Ready: p.core.Counts().Ready,
			Keep: p.worthRememberingLocked(), Costly: p.warmth.costly, Estimate: p.core.Estimate(),
		}
		d.Estimate.Start = p.warmth.start
		complete(p, &d)
		p.mu.Unlock()
		if d.Calls+d.Ready > 0 {
			all = append(all, d)
		}
	}
	return all
}

// worthRememberingLocked returns how long the leader should remember the version's need. That is as long as
// its last instance would stay, or 0 if its start is quick or its author wants it to stop soon.
func (p *pool) worthRememberingLocked() time.Duration {
	idle := keepalive.Idle{TTL: p.spec.Load().IdleTTL, Start: p.startTimeLocked(), Live: true, Last: true}
	if p.warmth.costly {
		idle.Connections = 1
	}
	quick := idle.Start > 0 && idle.Start < keepalive.SlowStart
	if ttl := keepalive.TTL(idle); ttl >= keepalive.DefaultTTL && !quick {
		return ttl
	}
	return 0
}
