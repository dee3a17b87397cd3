package executor

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/plugins"
)

// function identifies a function across all its versions.
type function struct{ app, name string }

// functionLimiters holds the limiters for the concurrency limit. A limiter is created on
// first use. ForgetDeleted removes it once its function and its calls are gone.
type functionLimiters struct {
	mu  sync.Mutex
	all map[function]*functionLimiter // guarded by mu
}

// of returns the limiter for key's function.
func (ls *functionLimiters) of(e *Executor, key Key) *functionLimiter {
	fn := function{key.App, key.Function}
	ls.mu.Lock()
	defer ls.mu.Unlock()
	g := ls.all[fn]
	if g == nil {
		if ls.all == nil {
			ls.all = map[function]*functionLimiter{}
		}
		g = &functionLimiter{e: e, fn: fn}
		ls.all[fn] = g
	}
	return g
}

// list returns all limiters.
func (ls *functionLimiters) list() []*functionLimiter {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return slices.Collect(maps.Values(ls.all))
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
	queue []queuedCall // guarded by mu
	bytes int64        // guarded by mu; payloads of the queued calls
	// awaiting holds the running calls of tasks that wait for other calls, by request ID. See stall.go.
	awaiting map[string]awaitingCall // guarded by mu
}

type queuedCall struct {
	task string
	// turn receives nil if the call is admitted, or an error.
	turn chan error
}

// shareLocked returns the current share. Holding the lock ensures that the node cannot
// release the share between this read and the admission based on it.
func (l *functionLimiter) shareLocked() (int, error) {
	if l.e.cfg.Share == nil {
		return 0, ErrMaxConcurrency
	}
	return l.e.cfg.Share(l.fn.app, l.fn.name)
}

// share returns the current share, or 0 if no call may start.
func (l *functionLimiter) share() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	share, err := l.shareLocked()
	if err != nil {
		return 0
	}
	return share
}

// enter admits a call, queueing it in FIFO order if necessary.
func (l *functionLimiter) enter(ctx context.Context, spec *Spec, req *plugins.Call) error {
	if !spec.Capped { // a task's call is only counted
		l.running.Add(1)
		return nil
	}
	payload := int64(len(req.Body))
	l.mu.Lock()
	share, err := l.shareLocked()
	queueFull := len(l.queue) >= spec.Queue || len(l.queue) > 0 && l.bytes+payload > scale.MaxQueueBytes
	switch {
	case err != nil:
		l.mu.Unlock()
		l.refuse("no_leader")
		return err
	case len(l.queue) == 0 && int(l.running.Load()) < share, share > 0 && l.lendsLocked(req.Task):
		l.running.Add(1)
		l.mu.Unlock()
		return nil
	case share > 0 && spec.Queue > 0 && !req.Synchronous(): // here it would count as running, while another node may have room
		l.mu.Unlock()
		return ErrBacklogged
	case share == 0 || queueFull:
		l.mu.Unlock()
		l.refuse("max_concurrency")
		return ErrMaxConcurrency
	}
	turn := make(chan error, 1)
	l.queue = append(l.queue, queuedCall{req.Task, turn})
	l.waiting.Store(int32(len(l.queue)))
	l.bytes += payload
	l.mu.Unlock()
	limit := scale.Limits{Timeout: spec.Timeout, QuickRequests: spec.traits().QuickRequests}.QueueWait()
	if req.Backlog { // its caller's timeout bounds the wait
		limit = max(limit, maxDrain)
	}
	err = l.await(ctx, req.Deadline, limit, turn)
	l.mu.Lock()
	l.bytes -= payload
	l.mu.Unlock()
	return err
}

// await waits until a queued call is admitted or refused.
func (l *functionLimiter) await(ctx context.Context, deadline time.Time, limit time.Duration, turn chan error) error {
	var expired <-chan time.Time
	if !deadline.IsZero() {
		expired = time.After(time.Until(deadline))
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
	l.mu.Lock()
	left := len(l.queue)
	l.queue = slices.DeleteFunc(l.queue, func(c queuedCall) bool { return c.turn == turn })
	l.waiting.Store(int32(len(l.queue)))
	left -= len(l.queue)
	l.mu.Unlock()
	// If serve dequeued the call, it has already sent the result under the lock.
	if left == 0 && <-turn == nil {
		l.leave()
	}
	if err == nil {
		l.refuse("max_concurrency")
		return ErrMaxConcurrency
	}
	l.refuse("caller_gone")
	return fmt.Errorf("wait for the concurrency limit of %s/%s: %w: %w", l.fn.app, l.fn.name, err, plugins.ErrNotStarted)
}

// confirm rechecks the share once an admitted call has a slot, because the share may
// have expired during a cold start.
func (l *functionLimiter) confirm(spec *Spec) error {
	if !spec.Capped {
		return nil
	}
	l.mu.Lock()
	share, err := l.shareLocked()
	over := int(l.running.Load())-len(l.awaiting) > share
	l.mu.Unlock()
	switch {
	case err != nil:
		l.refuse("no_leader")
	case over:
		l.refuse("max_concurrency")
		err = ErrMaxConcurrency
	}
	return err
}

// leave releases an admitted call. l may be nil.
func (l *functionLimiter) leave() {
	if l == nil {
		return
	}
	l.mu.Lock()
	l.running.Add(-1)
	l.mu.Unlock()
	l.serve()
}

// serve admits as many queued calls as the share allows. Without a share, it refuses
// them all.
func (l *functionLimiter) serve() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.queue) == 0 {
		return
	}
	share, err := l.shareLocked()
	reason := "no_leader"
	if err == nil && share == 0 {
		err = ErrMaxConcurrency
		reason = "max_concurrency"
	}
	for len(l.queue) > 0 && (err != nil || int(l.running.Load()) < share) {
		if err == nil {
			l.running.Add(1)
		} else {
			l.refuse(reason)
		}
		l.queue[0].turn <- err
		l.queue = l.queue[1:]
	}
	l.lendLocked()
	l.waiting.Store(int32(len(l.queue)))
}

func (l *functionLimiter) refuse(reason string) {
	l.e.m.refused.WithLabelValues(l.fn.app+"/"+l.fn.name, reason).Inc()
}

// enter admits a call under the concurrency limit. It returns a nil limiter if the
// function has no reservation and no tasks.
func (e *Executor) enter(ctx context.Context, spec *Spec, req *plugins.Call) (*functionLimiter, error) {
	if !spec.Capped && req.Task == "" {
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
