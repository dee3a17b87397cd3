package dispatch

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/events/window"
	"github.com/covey-dev/covey/internal/wake"
)

// outsideWindow limits the calls for messages that Kafka or JetStream holds. No broker sees
// those, so each node has a window of its own for them. It is safe for concurrent use.
type outsideWindow struct {
	used atomic.Bool
	// first is held by the call that is next, and freed wakes it. Both have a capacity of 1.
	first, freed chan struct{}

	mu      sync.Mutex
	policy  window.Window // guarded by mu
	running int           // guarded by mu
}

func newOutsideWindow() outsideWindow {
	return outsideWindow{first: make(chan struct{}, 1), freed: make(chan struct{}, 1)}
}

// inWindow makes a batch's call once its queue's window has room. The broker has seen to that if the batch is leased.
func (b *batch) inWindow(ctx context.Context, call func() outcome) outcome {
	if b.leased {
		return call()
	}
	load := window.Load{CPUs: b.d.cfg.CPUs, Timeout: b.d.cfg.WindowTimeout(b.queue), SingleAttempt: b.rule.Retry.Attempts == 1}
	if load.Timeout == 0 {
		return call()
	}
	w := &b.holding.window
	w.used.Store(true)
	waiting, cancel := context.WithTimeout(ctx, longWait)
	defer cancel()
	defer context.AfterFunc(b.d.draining, cancel)()
	ticket, ok := w.begin(waiting, load)
	if !ok {
		return outcome{kind: heldBack}
	}
	o := call()
	w.end(load, ticket, o.forWindow())
	return o
}

// begin waits until a call may begin. It returns false if ctx is done first.
func (w *outsideWindow) begin(ctx context.Context, load window.Load) (_ window.Ticket, ok bool) {
	select {
	case w.first <- struct{}{}:
		defer func() { <-w.first }()
	case <-ctx.Done():
		return window.Ticket{}, false
	}
	for ctx.Err() == nil {
		w.mu.Lock()
		now := time.Now()
		load.Running = w.running
		if w.running < w.policy.Limit(now, load) {
			defer w.mu.Unlock()
			w.running++
			return w.policy.Begin(now, load), true
		}
		recheck := w.policy.Recheck(now, load)
		w.mu.Unlock()
		select {
		case <-w.freed:
		case <-time.After(recheck):
		case <-ctx.Done():
		}
	}
	return window.Ticket{}, false
}

func (w *outsideWindow) end(load window.Load, t window.Ticket, c window.Call) {
	w.mu.Lock()
	defer w.mu.Unlock()
	load.Running = w.running
	w.policy.End(time.Now(), load, t, c)
	w.running--
	wake.Up(w.freed)
}

// forWindow describes how a call has ended.
func (o *outcome) forWindow() window.Call {
	c := window.Call{Outcome: window.Failed, Ran: o.ran, CPU: o.cpu}
	switch {
	case o.wentBack():
		c.Outcome = window.Returned
	case o.kind == succeeded:
		c.Outcome = window.Succeeded
	case o.crashed() && o.ran > 0:
		c.Outcome = window.TimedOut
	}
	return c
}
