package caller

import (
	"context"
	"encoding/json"
	"fmt"
	"time"
)

// Function calls one function, whose input is an In and whose output is an Out.
type Function[In, Out any] struct {
	name    string
	backend backend
}

// backend is a cluster or a fake. Inputs and outputs are JSON.
type backend interface {
	invoke(ctx context.Context, input []byte, o options) ([]byte, error)
	submit(ctx context.Context, input []byte, o options) (Receipt, error)
	wait(ctx context.Context, id string) ([]byte, error)
	cancel(ctx context.Context, id string) error
}

// Receipt confirms a submitted call.
type Receipt struct {
	// ID names the call for Wait and Cancel, also in another process.
	ID string
	// Duplicate means that an earlier call had the same [WithDedup], so this one will not run. ID is then that
	// call's, and Status is "waiting", "running", "succeeded", "failed" or "cancelled", or "" if that could not be read.
	Duplicate bool
	Status    string
	// Execution is set instead if the function is durable, and names its execution. Calls with the same WithDedup share that.
	// Wait and Cancel do not apply to it; see `covey execution`. A call that waits for a delay or a rate has an ID even so.
	Execution string
}

// Option changes a call.
type Option func(*options)

type options struct {
	key, dedup string
	delay      time.Duration
}

// WithDelay postpones a submitted call by d, which may be up to seven days.
func WithDelay(d time.Duration) Option { return func(o *options) { o.delay = max(d, 0) } }

// WithDedup drops any further submission with the same id for ten minutes.
func WithDedup(id string) Option { return func(o *options) { o.dedup = id } }

// WithKey sends calls with the same key to the same version of a canary and, if the function has affinity, to the same node.
func WithKey(key string) Option { return func(o *options) { o.key = key } }

// NewFunction returns a function of c's cluster. name is [APP/]NAME[:VERSION], as in "shop/charge:beta".
func NewFunction[In, Out any](c *Client, name string) *Function[In, Out] {
	return &Function[In, Out]{name, newRemote(c, name)}
}

// Invoke calls the function and waits for its output. If the function returns an error, that is an [*Error].
// Invoke never runs a function twice, unless it is deployed as idempotent.
func (f *Function[In, Out]) Invoke(ctx context.Context, in In, opts ...Option) (out Out, _ error) {
	input, o, err := encode(in, opts)
	if err != nil {
		return out, f.wrap("invoke", err)
	}
	if o.delay > 0 || o.dedup != "" {
		return out, fmt.Errorf("invoke %s: WithDelay and WithDedup apply only to Submit", f.name)
	}
	out, err = decode[Out](f.backend.invoke(ctx, input, o))
	return out, f.wrap("invoke", err)
}

// Submit stores a call and returns. The call survives restarts, and Covey retries it if it fails, so it runs at least once.
func (f *Function[In, Out]) Submit(ctx context.Context, in In, opts ...Option) (Receipt, error) {
	input, o, err := encode(in, opts)
	if err != nil {
		return Receipt{}, f.wrap("submit", err)
	}
	receipt, err := f.backend.submit(ctx, input, o)
	return receipt, f.wrap("submit", err)
}

// Wait returns the output of a submitted call once that has finished, or [ErrFailed] or [ErrCancelled].
// The end of ctx does not cancel the call.
func (f *Function[In, Out]) Wait(ctx context.Context, id string) (Out, error) {
	if id == "" {
		return *new(Out), f.wrap("wait for", errNoID)
	}
	out, err := decode[Out](f.backend.wait(ctx, id))
	return out, f.wrap("wait for", err)
}

// Cancel removes a submitted call that waits, or stops one that runs. It returns [ErrNotFound] if there is no such unfinished call.
func (f *Function[In, Out]) Cancel(ctx context.Context, id string) error {
	if id == "" {
		return f.wrap("cancel", errNoID)
	}
	return f.wrap("cancel", f.backend.cancel(ctx, id))
}

func (f *Function[In, Out]) wrap(action string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s %s: %w", action, f.name, err)
}

func encode(in any, opts []Option) (input []byte, o options, err error) {
	for _, opt := range opts {
		opt(&o)
	}
	if input, err = json.Marshal(in); err != nil {
		return nil, o, fmt.Errorf("encode input: %w", err)
	}
	return input, o, nil
}

// decode turns an empty output into the zero value.
func decode[T any](output []byte, err error) (value T, _ error) {
	if err != nil || len(output) == 0 {
		return value, err
	}
	if err := json.Unmarshal(output, &value); err != nil {
		return value, fmt.Errorf("the function has run, but its output is no %T: %w", value, err)
	}
	return value, nil
}
