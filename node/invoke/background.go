package invoke

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/plugins"
)

// outcome is what Path.run returns.
type outcome struct {
	resp *plugins.Result
	err  error
}

// runInBackground is run for a caller that cannot wait beyond the call's deadline. The call
// gets its own goroutine and memory, so that it can finish after the caller has left.
func (p *Path) runInBackground(ctx context.Context, r *run) (*plugins.Result, error) {
	share := budget.Share{Kind: budget.App, Name: r.call.App}
	ctx, hold := p.cfg.Budget.Hold(ctx, share)
	if err := hold.Take(int64(len(r.call.Body))); err != nil {
		return nil, fmt.Errorf("%w: %w", err, plugins.ErrNotStarted)
	}
	r.call.Body = bytes.Clone(r.call.Body)
	r.call.Attributes = slices.Clone(r.call.Attributes)
	ctx, cancel := context.WithDeadline(ctx, r.call.Deadline)
	finished := make(chan outcome)
	left := make(chan struct{})
	go func() { // ends with the call, for which a stopping node waits; see Entered
		resp, err := p.run(ctx, r)
		hold.Release()
		select {
		case finished <- outcome{resp, err}:
		case <-left:
			resp.Release()
		}
	}()
	out, ok := awaitOutcome(ctx, finished)
	switch {
	case !ok:
		close(left)
		out.err = r.gaveUpError(ctx)
	case out.err == nil && ctx.Err() != nil: // the result may only be the handler's answer to the disconnect
		out.resp.Release()
		out = outcome{err: r.gaveUpError(ctx)}
	}
	if out.resp == nil {
		cancel()
	} else {
		out.resp.OnRelease(cancel)
	}
	return out.resp, out.err
}

// dropWait is how long a caller that gives up waits to learn that its call was dropped before it began.
const dropWait = 100 * time.Millisecond

// awaitOutcome reports false if the call is still running shortly after ctx is done.
func awaitOutcome(ctx context.Context, finished <-chan outcome) (outcome, bool) {
	select {
	case out := <-finished:
		return out, true
	case <-ctx.Done():
	}
	select {
	case out := <-finished:
		return out, true
	case <-time.After(dropWait):
		return outcome{}, false
	}
}

// gaveUpError returns the error for a caller that has stopped waiting.
func (r *run) gaveUpError(ctx context.Context) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return fmt.Errorf("%w: %w", plugins.ErrCanceled, ctx.Err())
	}
	deadline, _ := ctx.Deadline()
	return fmt.Errorf("%w after %v, the caller's own limit; the function may still finish, and `covey invocation show %s` will say how",
		plugins.ErrTimeout, deadline.Sub(r.start).Round(time.Millisecond), r.call.RequestID)
}
