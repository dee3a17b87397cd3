package executor

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/plugins"
)

// function identifies a function across all its versions.
type function struct{ app, name string }

// functionLimiters holds the limiters for the concurrency limit. A limiter is created on
// first use and never removed: it is small, and its count must outlive any call in
// flight.
type functionLimiters struct {
	mu  sync.Mutex
	all map[function]*functionLimiter // guarded by mu
}

// of returns the limiter for key's function.
func (gs *functionLimiters) of(e *Executor, key Key) *functionLimiter {
	fn := function{key.App, key.Function}
	gs.mu.Lock()
	defer gs.mu.Unlock()
	g := gs.all[fn]
	if g == nil {
		if gs.all == nil {
			gs.all = map[function]*functionLimiter{}
		}
		g = &functionLimiter{e: e, fn: fn}
		gs.all[fn] = g
	}
	return g
}

// list returns all limiters.
func (gs *functionLimiters) list() []*functionLimiter {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	list := make([]*functionLimiter, 0, len(gs.all))
	for _, g := range gs.all {
		list = append(list, g)
	}
	return list
}

// functionLimiter limits a function's running calls to this node's share of its
// concurrency limit. An admitted call counts until its slot is released, which after
// a timeout is when the instance is gone.
type functionLimiter struct {
	e  *Executor
	fn function

	// Written under mu, read without it.
	running, waiting atomic.Int32

	mu    sync.Mutex
	queue []chan error // guarded by mu; each receives nil if admitted, or an error
	bytes int64        // guarded by mu; payloads of the queued calls
}

// shareLocked returns the current share. Holding the lock ensures that the node cannot
// release the share between this read and the admission based on it.
func (g *functionLimiter) shareLocked() (int, error) {
	if g.e.cfg.Share == nil {
		return 0, ErrMaxConcurrency
	}
	return g.e.cfg.Share(g.fn.app, g.fn.name)
}

// share returns the current share, or 0 if no call may start.
func (g *functionLimiter) share() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	share, err := g.shareLocked()
	if err != nil {
		return 0
	}
	return share
}

// enter admits a call, queueing it in FIFO order if necessary.
func (g *functionLimiter) enter(ctx context.Context, spec *Spec, req *plugins.Call) error {
	payload := int64(len(req.Body))
	g.mu.Lock()
	share, err := g.shareLocked()
	switch {
	case err != nil:
		g.mu.Unlock()
		g.refuse("no_leader")
		return err
	case len(g.queue) == 0 && int(g.running.Load()) < share:
		g.running.Add(1)
		g.mu.Unlock()
		return nil
	case share == 0 || len(g.queue) >= spec.Queue || len(g.queue) > 0 && g.bytes+payload > maxQueueBytes:
		g.mu.Unlock()
		g.refuse("max_concurrency")
		return ErrMaxConcurrency
	}
	turn := make(chan error, 1)
	g.queue = append(g.queue, turn)
	g.waiting.Store(int32(len(g.queue)))
	g.bytes += payload
	g.mu.Unlock()
	err = g.await(ctx, req.Deadline, spec.queueWait(), turn)
	g.mu.Lock()
	g.bytes -= payload
	g.mu.Unlock()
	return err
}

// await waits until a queued call is admitted or refused.
func (g *functionLimiter) await(ctx context.Context, deadline time.Time, limit time.Duration, turn chan error) error {
	var expired <-chan time.Time
	if !deadline.IsZero() {
		timer := time.NewTimer(time.Until(deadline))
		defer timer.Stop()
		expired = timer.C
	}
	var err error
	select {
	case err := <-turn:
		return err
	case <-ctx.Done():
		err = ctx.Err()
	case <-expired:
		err = context.DeadlineExceeded
	case <-time.After(limit):
	}
	g.mu.Lock()
	left := len(g.queue)
	g.queue = slices.DeleteFunc(g.queue, func(c chan error) bool { return c == turn })
	g.waiting.Store(int32(len(g.queue)))
	left -= len(g.queue)
	g.mu.Unlock()
	// If serve dequeued the call, it has already sent the result under the lock.
	if left == 0 && <-turn == nil {
		g.leave()
	}
	if err == nil {
		g.refuse("max_concurrency")
		return ErrMaxConcurrency
	}
	g.refuse("caller_gone")
	return fmt.Errorf("wait for the concurrency limit of %s/%s: %w: %w", g.fn.app, g.fn.name, err, plugins.ErrNotStarted)
}

// confirm rechecks the share once an admitted call has a slot, because the share may
// have expired during a cold start. g may be nil.
func (g *functionLimiter) confirm() error {
	if g == nil {
		return nil
	}
	g.mu.Lock()
	share, err := g.shareLocked()
	over := int(g.running.Load()) > share
	g.mu.Unlock()
	switch {
	case err != nil:
		g.refuse("no_leader")
	case over:
		g.refuse("max_concurrency")
		err = ErrMaxConcurrency
	}
	return err
}

// leave releases an admitted call. g may be nil.
func (g *functionLimiter) leave() {
	if g == nil {
		return
	}
	g.mu.Lock()
	g.running.Add(-1)
	g.mu.Unlock()
	g.serve()
}

// serve admits as many queued calls as the share allows. Without a share, it refuses
// them all.
func (g *functionLimiter) serve() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.queue) == 0 {
		return
	}
	share, err := g.shareLocked()
	reason := "no_leader"
	if err == nil && share == 0 {
		err, reason = ErrMaxConcurrency, "max_concurrency"
	}
	for len(g.queue) > 0 && (err != nil || int(g.running.Load()) < share) {
		if err == nil {
			g.running.Add(1)
		} else {
			g.refuse(reason)
		}
		g.queue[0] <- err
		g.queue = g.queue[1:]
	}
	g.waiting.Store(int32(len(g.queue)))
}

func (g *functionLimiter) refuse(reason string) {
	g.e.m.refused.WithLabelValues(g.fn.app+"/"+g.fn.name, reason).Inc()
}

// enter admits a call under the concurrency limit. It returns a nil limiter if the
// function has no reservation.
func (e *Executor) enter(ctx context.Context, spec *Spec, req *plugins.Call) (*functionLimiter, error) {
	if !spec.Capped {
		return nil, nil
	}
	g := e.functionLimiters.of(e, spec.Key)
	return g, g.enter(ctx, spec, req)
}

// serveLimiters applies changed shares to the queued calls.
func (e *Executor) serveLimiters() {
	for _, g := range e.functionLimiters.list() {
		if g.waiting.Load() > 0 {
			g.serve()
		}
	}
}

// Admitted returns the number of a function's calls admitted under the
// concurrency limit. Any later admission is based on a fresh result from Config.Share.
func (e *Executor) Admitted(app, name string) int {
	g := e.functionLimiters.of(e, Key{App: app, Function: name})
	g.mu.Lock()
	defer g.mu.Unlock()
	return int(g.running.Load())
}
