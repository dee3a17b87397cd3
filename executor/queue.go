package executor

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/internal/wake"
	"github.com/covey-dev/covey/plugins"
)

// This file takes a call to its slot and back. scale.Pool decides, and carryOutLocked acts on that.

// grant is the outcome of waiting: a slot or an error.
type grant struct {
	slot *slot
	err  error
	// waited is the total time spent waiting.
	waited time.Duration
}

// waiter is a call that wants a slot. Its channel is buffered, so granting never blocks.
type waiter struct {
	call  scale.Call
	ch    chan grant
	timer *time.Timer // for the call's deadline
}

// waiters recycles waiters. Only the owning call returns one, after it is dequeued and
// its channel is empty.
type waiters struct{ pool sync.Pool }

// get returns a waiter for req, with an empty channel.
func (ws *waiters) get(req *plugins.Call) *waiter {
	w, ok := ws.pool.Get().(*waiter)
	if !ok {
		w = &waiter{ch: make(chan grant, 1), timer: time.NewTimer(time.Hour)}
		w.timer.Stop()
	}
	w.call = scale.Call{Owner: w, Class: classOf(req), Payload: int64(len(req.Body)), Patient: req.Wait}
	return w
}

func classOf(req *plugins.Call) scale.Class {
	switch {
	case !req.Synchronous():
		return scale.Event
	case req.Backlog:
		return scale.Nested
	}
	return scale.Client
}

// acquire returns a free slot, queueing for one if necessary. For an event of a function with a
// concurrency limit, share is the node's part of that, and otherwise 0.
func (p *pool) acquire(ctx context.Context, req *plugins.Call, share int) (grant, error) {
	w := p.e.waiters.get(req)
	defer p.e.waiters.pool.Put(w)
	p.mu.Lock()
	now := time.Now()
	if share > 0 && share != p.share {
		p.share = share
		p.scaleLocked(now)
	}
	g, decided := p.arriveLocked(now, req, w)
	p.mu.Unlock()
	if !decided {
		g = p.await(ctx, req.Deadline, w)
		g.waited = time.Since(now)
	}
	return g, g.err
}

// arriveLocked grants, refuses or queues a call.
func (p *pool) arriveLocked(now time.Time, req *plugins.Call, w *waiter) (_ grant, decided bool) {
	if p.closed != nil {
		return grant{err: p.closed}, true
	}
	if p.barredLocked(now) {
		return grant{err: errSidelined}, true
	}
	if p.failing.active(now) && p.core.Counts().Instances() == 0 {
		p.m.crashLoop.Inc()
		return grant{err: p.failing.err(p.key)}, true
	}
	if p.unpreparedLocked() && !req.Wait {
		return grant{err: p.errPreparing()}, true
	}
	w.call.Pinned = p.pinnedLocked(req)
	w.call.Place = p.placeOf(req)
	d, decided := p.core.Arrive(now, &w.call)
	if d.Err == nil {
		p.warmth.calls++
		p.unwanted = false // a call makes the pool wanted again
	}
	if decided {
		return p.grantLocked(d), true
	}
	p.scaleLocked(now)
	p.changedLocked()
	return grant{}, false
}

// carryOutLocked acts on the decisions that the latest events have made due.
func (p *pool) carryOutLocked(now time.Time) {
	for d, ok := p.core.Next(now); ok; d, ok = p.core.Next(now) {
		if d.Call != nil {
			d.Call.Owner.(*waiter).ch <- p.grantLocked(d)
			continue
		}
		if d.Place != nil {
			close(d.Place.Owner.(*Place).ready)
			continue
		}
		spec := p.spec.Load()
		if limit := p.limitLocked(now); limit != "" {
			p.core.Decline(limit)
			continue
		}
		p.m.scaleOuts.WithLabelValues(string(d.Start)).Inc()
		p.startLocked(spec, now)
	}
	p.updateDemandLocked()
}

// grantLocked turns the decision on a call into its slot or its error.
func (p *pool) grantLocked(d scale.Decision) grant {
	if d.Err != nil {
		return grant{err: p.refusal(d.Err)}
	}
	in := d.Slot.Instance.Owner.(*instance)
	var s *slot
	if n := len(in.spare); n > 0 {
		s = in.spare[n-1]
		in.spare = in.spare[:n-1]
	} else {
		s = &slot{in: in}
	}
	s.Slot = d.Slot
	s.meanCPU = p.core.Cost().CPU
	wake.Up(in.woken)
	p.unwanted = false
	p.changedLocked()
	return grant{slot: s}
}

// refusal converts an error of scale.Pool to one for the caller. Those that the executor gave it pass unchanged.
func (p *pool) refusal(err error) error {
	if full, ok := errors.AsType[*scale.QueueFullError](err); ok {
		p.m.drops.Inc()
		return plugins.WithMessage(ErrQueueFull, "queue is full: "+full.Reason+"; retry later or "+moreCapacity(p.spec.Load()))
	}
	if errors.Is(err, scale.ErrBacklogged) {
		return ErrBacklogged
	}
	return err
}

// await waits for the grant of a queued call.
func (p *pool) await(ctx context.Context, deadline time.Time, w *waiter) grant {
	// Without a deadline, wait no longer than one start plus one full call.
	var expired <-chan time.Time
	if _, bounded := ctx.Deadline(); !bounded || !deadline.IsZero() {
		spec := p.spec.Load()
		timeout := spec.Timeout + LongestStart(p.startTimeout(spec))
		if !deadline.IsZero() {
			timeout = time.Until(deadline)
		}
		w.timer.Reset(timeout)
		defer w.timer.Stop()
		expired = w.timer.C
	}
	err := context.DeadlineExceeded
	select {
	case g := <-w.ch:
		return g
	case <-ctx.Done():
		err = ctx.Err()
	case <-expired:
	}
	p.leave(w)
	p.m.gone.Inc()
	return grant{err: fmt.Errorf("wait for an instance of %s: %w: %w", p.key, err, plugins.ErrNotStarted)}
}

// leave removes a call from the queue, or releases the slot that it was just granted.
func (p *pool) leave(w *waiter) {
	p.mu.Lock()
	now := time.Now()
	left := p.core.Cancel(&w.call) // otherwise its grant was already sent under the lock
	p.carryOutLocked(now)
	p.stopWantingMemoryLocked(now)
	p.mu.Unlock()
	if !left {
		if g := <-w.ch; g.slot != nil {
			p.release(g.slot, now, 0)
		}
	}
}

// release gives a slot to the next queued call or to the free list. took is the
// duration of a completed call, for the pool's statistics, or 0 if the call did not
// complete.
func (p *pool) release(s *slot, now time.Time, took time.Duration) {
	in := s.in
	entered := s.functionLimiter
	s.functionLimiter = nil // reset before another call gets the slot
	s.call.Body = nil
	s.call.Upload = nil
	s.call.Input = nil
	if s.unlinkInput != nil {
		s.unlinkInput()
		s.unlinkInput = nil
	}
	s.end(now)
	p.mu.Lock()
	p.core.Finish(now, s.Slot, took)
	in.spare = append(in.spare, s)
	in.lastUsed = now
	in.clock = p.e.memory.clock()
	if took > 0 && in.outdated() == "" { // otherwise it proves nothing about a start
		p.failing.succeed()
	}
	contended := p.e.memory.contended.Load() > 0
	if contended {
		p.yieldLocked(in, now)
	}
	p.changedLocked()
	p.carryOutLocked(now)
	p.stopIfUnwantedLocked(in)
	in.endIfDueLocked()
	p.stopWantingMemoryLocked(now)
	idle := in.idleLocked()
	p.mu.Unlock()
	if contended && idle {
		p.e.wakeMemoryWaiter() // the instance can now be evicted
	}
	if entered != nil {
		entered.leave()
	}
	if entered != nil && p.spec.Load().Capped {
		p.servePlaces()
	}
}

// stopWantingMemoryLocked leaves the queue for memory once no call waits.
func (p *pool) stopWantingMemoryLocked(now time.Time) {
	if p.e.memory.contended.Load() > 0 && p.core.Counts().Queued == 0 {
		p.e.memory.want(p.key, 0, now)
	}
}
