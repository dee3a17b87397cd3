package tasks

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
)

// SubmitMiddleware runs around each Submit, SubmitAll and Invoke. input is the task's input, or the slice of a SubmitAll.
// It may pass further options to next, or return an error instead of calling it.
type SubmitMiddleware func(ctx context.Context, task string, input any, next func(context.Context, ...Option) error) error

// RunMiddleware runs around each call of a handler. What it returns is the call's error.
type RunMiddleware func(ctx context.Context, task string, input any, next func(context.Context) error) error

var (
	submitting chain[SubmitMiddleware]
	running    chain[RunMiddleware]
)

// AroundSubmit adds middleware for all tasks of the program. The first one added is the outermost.
func AroundSubmit(m SubmitMiddleware) { submitting.add(m) }

// AroundRun adds middleware for all tasks of the program. The first one added is the outermost.
func AroundRun(m RunMiddleware) { running.add(m) }

// chain is a list that is read without a lock.
type chain[M any] struct {
	mu  sync.Mutex
	all atomic.Pointer[[]M]
}

func (c *chain[M]) add(m M) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all.Store(new(append(slices.Clip(c.list()), m)))
}

func (c *chain[M]) list() []M {
	if all := c.all.Load(); all != nil {
		return *all
	}
	return nil
}

func aroundSubmit(ctx context.Context, task string, input any, options []Option, send func(context.Context, []Option) error) error {
	for _, m := range slices.Backward(submitting.list()) {
		inner := send
		send = func(ctx context.Context, options []Option) error {
			return m(ctx, task, input, func(ctx context.Context, more ...Option) error { return inner(ctx, slices.Concat(more, options)) })
		}
	}
	return send(ctx, options)
}

func aroundRun(ctx context.Context, task string, input any, run func(context.Context) error) error {
	for _, m := range slices.Backward(running.list()) {
		inner := run
		run = func(ctx context.Context) error { return m(ctx, task, input, inner) }
	}
	return run(ctx)
}
