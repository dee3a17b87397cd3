package caller

import (
	"cmp"
	"context"
	"fmt"
	"iter"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// Function calls one function, whose input is an In and whose output is an Out. They travel as JSON, except that
// a []byte travels as bytes. An Out that is a string also takes plain text, and an any takes all three.
type Function[In, Out any] struct {
	name    string
	backend backend
}

// Raw is an Out that takes any output as it is.
type Raw []byte

// backend is a cluster or a fake. An input has the content type in its options.
type backend interface {
	invoke(ctx context.Context, input []byte, o options) (output, error)
	submit(ctx context.Context, input []byte, o options) (Receipt, error)
	// submitAll sets the receipts of the calls that it stores. refused is nil, or has the reason for refusing each.
	submitAll(ctx context.Context, calls []encoded, receipts []Receipt) (refused []error, err error)
	status(ctx context.Context, id string) (*CallStatus, error)
	wait(ctx context.Context, id string) (output, error)
	cancel(ctx context.Context, id string) error
	schedule(ctx context.Context, spec wire.ScheduleSpec) error
	unschedule(ctx context.Context, key string) error
	schedules(ctx context.Context) iter.Seq2[*wire.Schedules, error]
}

// output is what a function has returned.
type output struct {
	body        []byte
	contentType string
}

// Receipt confirms a submitted call.
type Receipt struct {
	// ID names the call for Wait and Cancel, also in another process.
	ID string
	// Duplicate means that an earlier call has the same [WithDedup] or [WithUnique], so this one will not run. ID is then that
	// call's, and Status is "waiting", "running", "succeeded", "failed" or "cancelled", or "" if that was not read.
	Duplicate bool
	Status    string
	// Execution is set instead if the function is durable, and names its execution. Calls with the same WithDedup share that.
	// Wait and Cancel do not apply to it; see `covey execution`. A call that waits for a delay or a rate has an ID even so.
	Execution string
}

// CallStatus is the present state of a submitted call. Its Progress is the JSON that the handler has reported last.
type CallStatus = wire.Invocation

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
	if o.async != (client.AsyncOptions{}) || o.retryID != "" {
		return out, f.wrap("invoke", fmt.Errorf("%w: all options but WithRoutingKey and WithTrace apply only to Submit", ErrInvalid))
	}
	out, err = decode[Out](f.backend.invoke(ctx, input, o))
	return out, f.wrap("invoke", err)
}

// Submit stores a call and returns. The call survives restarts, and Covey retries it if it fails, so it runs at least once.
// Concurrent submissions share a request. Each keeps its own options, error and context.
//
// Unless ctx has a deadline, Submit gives up after ten seconds without progress. An [*UnconfirmedError] means that the call
// may have been stored, and any other error that it is not.
func (f *Function[In, Out]) Submit(ctx context.Context, in In, opts ...Option) (Receipt, error) {
	input, o, err := encode(in, opts)
	if err != nil {
		return Receipt{}, f.wrap("submit", err)
	}
	receipt, err := f.backend.submit(ctx, input, o)
	return receipt, f.wrap("submit", err)
}

// Status returns the present state of a submitted call, with its progress.
func (f *Function[In, Out]) Status(ctx context.Context, id string) (*CallStatus, error) {
	if id == "" {
		return nil, f.wrap("look up", errNoID)
	}
	status, err := f.backend.status(ctx, id)
	return status, f.wrap("look up", err)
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

// Cancel removes a submitted call that waits, or stops one that runs, and frees its [WithDedup]. If it returns nil, the call
// ends as cancelled. It returns [ErrNotFound] if there is no such unfinished call.
func (f *Function[In, Out]) Cancel(ctx context.Context, id string) error {
	if id == "" {
		return f.wrap("cancel", errNoID)
	}
	return f.wrap("cancel", f.backend.cancel(ctx, id))
}

func (f *Function[In, Out]) wrap(action string, err error) error { return wrap(action, f.name, err) }

func wrap(action, name string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s %s: %w", action, name, err)
}

func encode(in any, opts []Option) (input []byte, o options, err error) {
	o = optionsOf(opts)
	if input, o.contentType, err = encodeValue(in); err != nil {
		return nil, o, fmt.Errorf("encode input: %w", err)
	}
	return input, o, o.validate()
}

// decode turns an empty output into the zero value.
func decode[T any](out output, err error) (value T, _ error) {
	if err != nil {
		return value, err
	}
	if err := decodeOutput(out, &value); err != nil {
		return value, fmt.Errorf("the function has run, but its output is no %T: %w", value, err)
	}
	return value, nil
}

func decodeOutput(out output, to any) error {
	if raw, ok := to.(*Raw); ok {
		*raw = out.body
		return nil
	}
	return decodeValue(out.body, cmp.Or(out.contentType, typeBytes), to)
}
