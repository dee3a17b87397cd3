package executor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/internal/backoff"
)

// The pause before a pool's next replacement of an unhealthy instance doubles with each one that
// fails. If a database is down, every check fails, and new instances only add to its load.
const minReplaceBackoff, maxReplaceBackoff = 10 * time.Second, 10 * time.Minute

var errStoppedEarly = errors.New("the new instance was stopped before it was ready")

// replacement is the start of an instance that takes another's place once it is ready. A web app is
// ready only if it passes its health check. Its fields are guarded by pool.mu.
type replacement struct {
	old    *instance
	reason string // completes "instance was stopped: "
	ended  time.Time
	err    error // why the new instance did not start
}

// replaceLocked starts a replacement, unless one has begun. That may exceed the version's maximum, because the old
// instance must keep serving if the new one fails.
func (p *pool) replaceLocked(old *instance, reason string, now time.Time) *replacement {
	if old.successor != nil {
		return old.successor
	}
	r := &replacement{old: old, reason: reason}
	old.successor = r
	if in := p.startLocked(p.spec.Load(), now); in != nil {
		in.replaces = r
	} else {
		r.endLocked(ErrClosed)
	}
	return r
}

// endLocked records the outcome of the start, and retires the old instance after a success. r may be nil.
func (r *replacement) endLocked(err error) {
	if r == nil || !r.ended.IsZero() {
		return
	}
	r.ended = time.Now()
	r.err = err
	if err == nil {
		r.old.stopLocked(stop{afterCalls, r.reason, max(maxDrain, r.old.longestCall())})
	}
	r.old.successor = nil
	r.old = nil // or each instance would keep all its predecessors in memory
}

// healing is a pool's latest replacement of an unhealthy instance. It is guarded by pool.mu.
type healing struct {
	latest   *replacement
	failures int // in a row, before the latest
}

// replaceUnhealthyLocked replaces one unhealthy instance at a time.
func (p *pool) replaceUnhealthyLocked(now time.Time) {
	sick := p.unhealthyLocked()
	if sick == nil || p.unwanted || p.closed != nil {
		return
	}
	failures := 0
	if latest := p.healing.latest; latest != nil {
		if latest.err != nil || sick.replaces == latest { // or it passed its first check, but no later one
			failures = p.healing.failures + 1
		}
		if latest.ended.IsZero() || now.Sub(latest.ended) < backoff.Exponential(minReplaceBackoff, maxReplaceBackoff, failures) {
			return
		}
	}
	sick.log.Platform("starting a replacement, because the instance fails its health check")
	p.healing = healing{latest: p.replaceLocked(sick, "it failed its health check", now), failures: failures}
}

// Restart replaces the instances of all versions of a function on this node, a quarter at a time, and
// returns how many it has replaced. It blocks until the new ones are ready, and own any data; the old ones
// then finish their calls. If a new one fails to start, Restart fails, and the remaining old ones keep serving.
func (e *Executor) Restart(ctx context.Context, app, function string) (replaced int, err error) {
	for key, p := range *e.pools.Load() {
		if key.App != app || key.Function != function {
			continue
		}
		old := p.inService()
		for batch := range slices.Chunk(old, len(old)/4+1) {
			n, err := p.restart(ctx, batch)
			replaced += n
			if err != nil {
				return replaced, fmt.Errorf("replace an instance of %v: %w", key, err)
			}
		}
		if err := p.awaitHandovers(ctx, old); err != nil {
			return replaced, fmt.Errorf("wait for the objects of %v to move: %w", key, err)
		}
	}
	return replaced, nil
}

// inService returns the instances that take calls.
func (p *pool) inService() (ready []*instance) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for in := range p.instances {
		if in.State() == scale.StateReady {
			ready = append(ready, in)
		}
	}
	return ready
}

// restart replaces those of the instances that are still in service, and waits for the outcomes.
func (p *pool) restart(ctx context.Context, batch []*instance) (replaced int, err error) {
	var started []*replacement
	p.mu.Lock()
	for _, in := range batch {
		if in.State() == scale.StateReady {
			started = append(started, p.replaceLocked(in, reasonRestart, time.Now()))
		}
	}
	p.mu.Unlock()
	for _, r := range started {
		hasEnded := func() bool {
			p.mu.Lock()
			defer p.mu.Unlock()
			return !r.ended.IsZero()
		}
		if err := poll(ctx, hasEnded); err != nil {
			return replaced, err
		}
		if r.err == nil {
			replaced++
		} else {
			err = r.err
		}
	}
	return replaced, err
}
