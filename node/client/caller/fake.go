package caller

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"

	"github.com/covey-dev/covey/node/client/wire"
)

// Fake returns a function for tests, which runs handler instead of calling a cluster. Submit runs it before it returns, without
// retries. A delayed call runs only in Wait, and then at once. To test failures, return an [*Error] or one of this
// package's errors. Any other, except for a context's, becomes an *Error of the type "Error".
func Fake[In, Out any](handler func(context.Context, In) (Out, error)) *Function[In, Out] {
	run := func(ctx context.Context, input []byte) ([]byte, error) {
		in, err := decode[In](input, nil)
		if err != nil {
			return nil, err
		}
		out, err := handler(ctx, in)
		if err == nil {
			return json.Marshal(out)
		}
		kept := []error{ErrUnknownOutcome, ErrTimeout, ErrBusy, ErrUnavailable, ErrNotFound, ErrDenied, context.Canceled, context.DeadlineExceeded}
		if !errors.As(err, new(*Error)) && !slices.ContainsFunc(kept, func(target error) bool { return errors.Is(err, target) }) {
			err = &Error{Type: "Error", Message: err.Error()}
		}
		return nil, err
	}
	return &Function[In, Out]{"fake", &fake{run: run, calls: map[string]*fakeCall{}, dedups: map[string]string{}}}
}

type fake struct {
	run func(context.Context, []byte) ([]byte, error)

	mu     sync.Mutex
	calls  map[string]*fakeCall // guarded by mu; by ID
	dedups map[string]string    // guarded by mu; the IDs of the first calls
}

type fakeCall struct {
	status string // guarded by fake.mu
	// result runs the handler at most once, and not after a cancellation.
	result func() ([]byte, error)
}

func (f *fake) invoke(ctx context.Context, input []byte, _ options) ([]byte, error) {
	return f.run(ctx, input)
}

func (f *fake) submit(ctx context.Context, input []byte, o options) (Receipt, error) {
	call := &fakeCall{status: wire.InvocationWaiting}
	call.result = sync.OnceValues(func() ([]byte, error) {
		if !f.advance(call, wire.InvocationWaiting, wire.InvocationRunning) {
			return nil, ErrCancelled
		}
		output, err := f.run(context.WithoutCancel(ctx), input)
		if err != nil {
			f.advance(call, wire.InvocationRunning, wire.InvocationFailed)
			return nil, fmt.Errorf("%w: %w", ErrFailed, err)
		}
		f.advance(call, wire.InvocationRunning, wire.InvocationSucceeded)
		return output, nil
	})
	receipt := f.store(call, o.dedup)
	if !receipt.Duplicate && o.delay == 0 {
		_, _ = call.result() // Wait returns it
	}
	return receipt, nil
}

func (f *fake) store(call *fakeCall, dedup string) Receipt {
	f.mu.Lock()
	defer f.mu.Unlock()
	if id, seen := f.dedups[dedup]; seen && dedup != "" {
		return Receipt{ID: id, Duplicate: true, Status: f.calls[id].status}
	}
	id := strconv.Itoa(len(f.calls) + 1)
	f.calls[id] = call
	f.dedups[dedup] = id
	return Receipt{ID: id}
}

func (f *fake) wait(_ context.Context, id string) ([]byte, error) {
	call := f.find(id)
	if call == nil {
		return nil, ErrNotFound
	}
	return call.result()
}

func (f *fake) cancel(_ context.Context, id string) error {
	if call := f.find(id); call == nil || !f.advance(call, wire.InvocationWaiting, wire.InvocationCancelled) {
		return ErrNotFound
	}
	return nil
}

func (f *fake) find(id string) *fakeCall {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.calls[id]
}

// advance changes a call's status, and reports whether that was from.
func (f *fake) advance(call *fakeCall, from, to string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if call.status != from {
		return false
	}
	call.status = to
	return true
}
