package frame

import (
	"context"
	"sync"
	"time"
)

// callContext is the context of an incoming call. Most handlers never wait on it, so
// its channel and timer are created lazily.
type callContext struct {
	deadline time.Time // zero means none; set before the handler uses the context

	mu    sync.Mutex
	cause error           // why it was cancelled
	inner context.Context // created on demand
	stop  context.CancelCauseFunc
}

var _ context.Context = (*callContext)(nil)

// Deadline returns the time set by Incoming.SetTimeout.
func (c *callContext) Deadline() (time.Time, bool) { return c.deadline, !c.deadline.IsZero() }

// Done returns the channel of a standard context, so that derived contexts need no
// goroutine to propagate cancellation.
func (c *callContext) Done() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.innerLocked().Done()
}

func (c *callContext) innerLocked() context.Context {
	if c.inner == nil {
		ctx, stop := context.WithCancelCause(context.Background())
		c.stop = stop
		c.inner = ctx
		if !c.deadline.IsZero() {
			ctx, cancel := context.WithDeadline(ctx, c.deadline)
			c.inner = ctx
			c.stop = func(cause error) { stop(cause); cancel() }
		}
		if c.cause != nil {
			c.stop(c.cause)
		}
	}
	return c.inner
}

// Err returns nil until the context is done.
func (c *callContext) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.inner != nil:
		return c.inner.Err()
	case c.cause != nil:
		return context.Canceled
	case !c.deadline.IsZero() && !time.Now().Before(c.deadline):
		return context.DeadlineExceeded
	}
	return nil
}

// Value supports only the internal keys of package context, which context.Cause uses.
func (c *callContext) Value(key any) any {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.inner == nil && c.cause == nil {
		return nil
	}
	return c.innerLocked().Value(key)
}

// cancel cancels the context, keeping the first cause.
func (c *callContext) cancel(cause error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cause != nil {
		return
	}
	c.cause = cause
	if c.stop != nil {
		c.stop(cause)
	}
}
