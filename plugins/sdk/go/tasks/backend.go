package tasks

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/covey-dev/covey/node/client/caller"
	"github.com/covey-dev/covey/plugins/frame"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/internal/hosting"
	"github.com/covey-dev/covey/plugins/sdk/go/internal/value"
)

// backend reaches one task. An input is a result of encode.
type backend interface {
	submit(ctx context.Context, input any, o callOptions) (receipt, error)
	submitAll(ctx context.Context, inputs []any, o callOptions) ([]receipt, error)
}

// invoker is a backend that can also run a call now.
type invoker interface {
	backend
	invoke(ctx context.Context, input any, o callOptions) ([]byte, error)
}

// cluster is a backend whose calls outlast their submission.
type cluster interface {
	invoker
	wait(ctx context.Context, id string) ([]byte, error)
	cancel(ctx context.Context, id string) error
}

type receipt struct {
	covey.Receipt
	// output is set if the call has run at once.
	output *[]byte
}

// encode returns an input as a []byte or a json.RawMessage, which both ways to a cluster send as they are.
func encode(in any) (any, error) {
	body, contentType, err := value.Encode(in)
	if err != nil {
		return nil, fmt.Errorf("encode the input: %w", err)
	} else if contentType == value.TypeBytes {
		return body, nil
	}
	return json.RawMessage(body), nil
}

var (
	// instance is set once the program serves tasks. It has the connection to the node.
	instance atomic.Pointer[hosting.Call]
	// connected is set by Connect.
	connected       atomic.Pointer[caller.Client]
	fromEnvironment = sync.OnceValues(func() (*caller.Client, error) { return caller.New(caller.Config{}) })
)

// Connect sends the calls that are made outside a function through c. Without it, the environment
// names the cluster, as for an empty caller.Config.
func Connect(c *caller.Client) { connected.Store(c) }

// isFaked reports whether a test has given ctx a covey.Platform, which then gets every request.
func isFaked(ctx context.Context) bool { return ctx.Value(hosting.PlatformKey{}) != nil }

// backendOf returns the way to a task, and the context to use with it.
func backendOf(ctx context.Context, task string) (context.Context, cluster, error) {
	if ctx.Value(hosting.CallKey{}) != nil || isFaked(ctx) {
		return ctx, inside(task), nil
	}
	if node := instance.Load(); node != nil { // a goroutine of the worker that belongs to no call
		ctx = covey.NewContext(ctx, covey.Invocation{})
		(*node).Adopt(ctx)
		return ctx, inside(task), nil
	}
	client := connected.Load()
	if client == nil {
		var err error
		if client, err = fromEnvironment(); err != nil {
			return ctx, nil, fmt.Errorf("%w; to run tasks at once in a test, set %s=1", err, eagerVariable)
		}
	}
	return ctx, outside{client, task}, nil
}

// inside reaches the task of that name through the function's node.
type inside string

func (task inside) submit(ctx context.Context, input any, o callOptions) (receipt, error) {
	r, err := covey.SubmitWithReceipt(ctx, string(task), input, o.inside...)
	return receipt{Receipt: r}, err
}

func (task inside) submitAll(ctx context.Context, inputs []any, o callOptions) (receipts []receipt, _ error) {
	calls := make([]covey.Submission, len(inputs))
	for i, input := range inputs {
		calls[i].Payload = input
	}
	all, err := covey.SubmitAllWithReceipts(ctx, string(task), calls, o.inside...)
	for _, r := range all {
		receipts = append(receipts, receipt{Receipt: r})
	}
	return receipts, err
}

func (task inside) invoke(ctx context.Context, input any, _ callOptions) ([]byte, error) {
	return covey.Invoke(ctx, string(task), input)
}

func (inside) wait(ctx context.Context, id string) ([]byte, error) { return covey.Wait(ctx, id) }
func (inside) cancel(ctx context.Context, id string) error         { return covey.Cancel(ctx, id) }

// outside reaches a task through the cluster's API.
type outside struct {
	client *caller.Client
	task   string
}

func (to outside) function() *caller.Function[any, caller.Raw] {
	return caller.NewFunction[any, caller.Raw](to.client, to.task)
}

func (to outside) submit(ctx context.Context, input any, o callOptions) (receipt, error) {
	r, err := to.function().Submit(ctx, input, o.outside...)
	return receipt{Receipt: covey.Receipt{ID: r.ID, Duplicate: r.Duplicate}}, translate(err)
}

func (to outside) submitAll(ctx context.Context, inputs []any, o callOptions) (receipts []receipt, _ error) {
	calls := make([]caller.Submission[any], len(inputs))
	for i, input := range inputs {
		calls[i].Input = input
	}
	all, err := to.function().SubmitAll(ctx, calls, o.outside...)
	for _, r := range all {
		receipts = append(receipts, receipt{Receipt: covey.Receipt{ID: r.ID, Duplicate: r.Duplicate}})
	}
	return receipts, translate(err)
}

func (to outside) invoke(ctx context.Context, input any, o callOptions) ([]byte, error) {
	output, err := to.function().Invoke(ctx, input, caller.WithTrace(o.request().Attributes.Get(frame.OptionTrace)))
	return output, translate(err)
}

func (to outside) wait(ctx context.Context, id string) ([]byte, error) {
	output, err := to.function().Wait(ctx, id)
	return output, translate(err)
}

func (to outside) cancel(ctx context.Context, id string) error {
	return translate(to.function().Cancel(ctx, id))
}

// translate makes an error of package caller also match those of package covey, so that the same code works in both places.
func translate(err error) error {
	if err == nil {
		return nil
	}
	translated := alsoError{error: err}
	for outer, inner := range map[error]error{
		caller.ErrFailed: covey.ErrFailed, caller.ErrCancelled: covey.ErrCancelled, caller.ErrNotFound: covey.ErrNotFound,
		caller.ErrDenied: covey.ErrDenied, caller.ErrUnknownOutcome: covey.ErrOutcomeUnknown,
	} {
		if errors.Is(err, outer) {
			translated.also = append(translated.also, inner)
		}
	}
	if failure, ok := errors.AsType[*caller.Error](err); ok {
		translated.also = append(translated.also, &covey.Error{Type: failure.Type, Message: failure.Message})
	}
	return &translated
}

// alsoError has the text of one error, and also matches others.
type alsoError struct {
	error
	also []error
}

func (e *alsoError) Unwrap() []error { return append([]error{e.error}, e.also...) }
