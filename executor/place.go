package executor

import (
	"math"
	"time"

	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/internal/prefetch"
	"github.com/covey-dev/covey/plugins"
)

// Place is an event's place in a version's pool. A call that brings it in plugins.Event.Place is not
// refused for the number of events that run. It is safe for concurrent use.
type Place struct {
	pool  *pool
	core  scale.Place // guarded by pool.mu
	ready chan struct{}
}

// Offer returns the places that this node has for further events of a version. Call it only while events are
// waiting in their broker, because it tells the pool that they are.
func (e *Executor) Offer(spec *Spec) prefetch.Offer {
	p := (*e.pools.Load())[spec.Key]
	if p == nil { // its first event creates the pool
		return prefetch.Offer{Now: min(1, e.allowance(spec))}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.core.Offer(time.Now())
}

// Reserve gets in line for a place. It does not block. It returns nil if the version cannot run here, and Invoke then says why.
func (e *Executor) Reserve(spec *Spec) *Place {
	p, err := e.pool(spec)
	if err != nil {
		return nil
	}
	place := &Place{pool: p, ready: make(chan struct{})}
	place.core.Owner = place
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.core.Reserve(time.Now(), &place.core) {
		close(place.ready)
	} else {
		p.changedLocked() // places also become free with time, which the rounds of samples notice
	}
	return place
}

// Ready returns a channel that is closed once the place is the event's.
func (pl *Place) Ready() <-chan struct{} { return pl.ready }

// Release implements plugins.Place.
func (pl *Place) Release() {
	p := pl.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.core.Release(&pl.core) {
		p.carryOutLocked(time.Now())
	}
}

// placeOf returns the place that a call has in this pool, or nil. A release may have moved the call to another version.
func (p *pool) placeOf(req *plugins.Call) *scale.Place {
	if req.Synchronous() {
		return nil
	}
	place, ok := req.Event.Place.(*Place)
	if !ok || place.pool != p {
		return nil
	}
	return &place.core
}

// allowanceLocked implements scale.Pool.Allowance.
func (p *pool) allowanceLocked() int {
	if p.unpreparedLocked() {
		return 0
	}
	return p.e.allowance(p.spec.Load())
}

// allowance returns how many further calls the node's share of the function's concurrency limit allows. All its versions use that share.
func (e *Executor) allowance(spec *Spec) int {
	if !spec.Capped {
		return math.MaxInt
	}
	l := e.functionLimiters.of(e, spec.Key)
	return max(l.share()-int(l.running.Load()), 0)
}

// servePlaces grants the places that a change of the allowance has freed.
func (p *pool) servePlaces() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.carryOutLocked(time.Now())
}
