package caller

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

// Fake returns a function for tests, which runs handler instead of calling a cluster. Submit runs it before it returns, without
// retries. A call with [WithDelay] or [WithAfter] runs only in Wait, and then at once. A schedule is stored, and never runs.
// To test failures, return an [*Error] or one of this
// package's errors. Any other, except for a context's, becomes an *Error of the type "Error". It refuses the options that a cluster would, and
// [Submitted] shows the others.
func Fake[In, Out any](handler func(context.Context, In) (Out, error)) *Function[In, Out] {
	run := func(ctx context.Context, call encoded) (output, error) {
		in, err := decode[In](output{call.input, call.contentType}, nil)
		if err != nil {
			return output{}, err
		}
		out, err := handler(ctx, in)
		if err == nil {
			body, contentType, err := encodeValue(out)
			return output{body, contentType}, err
		}
		kept := []error{ErrUnknownOutcome, ErrTimeout, ErrBusy, ErrUnavailable, ErrNotFound, ErrDenied, context.Canceled, context.DeadlineExceeded}
		if !errors.As(err, new(*Error)) && !slices.ContainsFunc(kept, func(target error) bool { return errors.Is(err, target) }) {
			err = &Error{Type: "Error", Message: err.Error()}
		}
		return output{}, err
	}
	return &Function[In, Out]{"fake", &fake{run: run, calls: map[string]*fakeCall{}, dedups: map[string]string{}, stored: map[string]wire.Schedule{}}}
}

// FakeCall is a call that was submitted to a [Fake].
type FakeCall[In any] struct {
	ID    string
	Input In
	// Key is that of [WithRoutingKey], and Dedup that of [WithDedup].
	Key, OrderKey, Dedup, Group string
	Unique, After               string
	Priority                    Priority
	Delay                       time.Duration
	Replace                     bool
}

// Submitted returns the calls that were submitted to a [Fake], in order and without the duplicates. It panics for another function.
func Submitted[In, Out any](f *Function[In, Out]) (all []FakeCall[In]) {
	backend := f.backend.(*fake)
	backend.mu.Lock()
	defer backend.mu.Unlock()
	for n := range len(backend.calls) {
		id := strconv.Itoa(n + 1)
		call := backend.calls[id]
		o := call.async
		input, _ := decode[In](output{call.input, call.contentType}, nil) // it was encoded from an In
		all = append(all, FakeCall[In]{
			ID: id, Input: input, Key: call.key, OrderKey: o.OrderKey, Dedup: o.Key, Group: o.Group, Priority: Priority(o.Priority), Delay: o.Delay, Replace: o.Replace,
			Unique: o.Unique, After: o.After,
		})
	}
	return all
}

type fake struct {
	run func(context.Context, encoded) (output, error)

	mu     sync.Mutex
	calls  map[string]*fakeCall     // guarded by mu; by ID
	dedups map[string]string        // guarded by mu; the ID of the last call that was stored with each
	stored map[string]wire.Schedule // guarded by mu; by key
}

type fakeCall struct {
	encoded
	status, replacedBy string // guarded by fake.mu
	cancelling         bool   // guarded by fake.mu
	// result runs the handler at most once, and not after a cancellation.
	result func() (output, error)
}

func (c *fakeCall) delayed() bool { return c.async.Delay > 0 || c.async.After != "" }

// holds reports whether a call has a unique key, which may be empty. fake.mu must be held.
func (c *fakeCall) holds(unique string) bool {
	live := c.status == wire.InvocationWaiting || c.status == wire.InvocationRunning && !c.cancelling
	return live && unique != "" && c.async.Unique == unique
}

func (f *fake) invoke(ctx context.Context, input []byte, o options) (output, error) {
	return f.run(ctx, encoded{input, o})
}

func (f *fake) submit(ctx context.Context, input []byte, o options) (Receipt, error) {
	call := &fakeCall{encoded: encoded{input, o}, status: wire.InvocationWaiting}
	call.result = sync.OnceValues(func() (output, error) {
		if !f.begin(call) {
			return output{}, ErrCancelled
		}
		out, err := f.run(context.WithoutCancel(ctx), call.encoded)
		return f.end(call, out, err)
	})
	receipt := f.store(call)
	if !receipt.Duplicate && !call.delayed() {
		_, _ = call.result() // Wait returns it
	}
	return receipt, nil
}

func (f *fake) submitAll(ctx context.Context, calls []encoded, receipts []Receipt) (refused []error, err error) {
	for i := 0; i < len(calls) && err == nil; i++ {
		receipts[i], err = f.submit(ctx, calls[i].input, calls[i].options)
	}
	return nil, err
}

func (f *fake) store(call *fakeCall) Receipt {
	f.mu.Lock()
	defer f.mu.Unlock()
	id, dedup := strconv.Itoa(len(f.calls)+1), call.async.Key
	switch earlier := f.calls[f.dedups[dedup]]; {
	case earlier == nil, dedup == "", earlier.status == wire.InvocationCancelled, earlier.cancelling:
	case !call.async.Replace:
		return Receipt{ID: f.dedups[dedup], Duplicate: true, Status: earlier.status}
	case earlier.status == wire.InvocationWaiting:
		earlier.status = wire.InvocationCancelled
		earlier.replacedBy = id
	}
	for id, earlier := range f.calls {
		if earlier.holds(call.async.Unique) {
			return Receipt{ID: id, Duplicate: true, Status: earlier.status}
		}
	}
	f.calls[id] = call
	f.dedups[dedup] = id
	return Receipt{ID: id}
}

func (f *fake) status(_ context.Context, id string) (*CallStatus, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	call := f.calls[id]
	if call == nil {
		return nil, ErrNotFound
	}
	status := &CallStatus{ID: id, Status: call.status, ReplacedBy: call.replacedBy, Group: call.async.Group, OrderKey: call.async.OrderKey, Cancelling: call.cancelling}
	if call.status == wire.InvocationWaiting && call.delayed() {
		status.WaitReason = wire.WaitDelayed
		status.After = call.async.After
	}
	if call.async.Priority != wire.PriorityNormal {
		status.Priority = call.async.Priority
	}
	return status, nil
}

func (f *fake) wait(_ context.Context, id string) (output, error) {
	call := f.find(id)
	if call == nil {
		return output{}, ErrNotFound
	}
	return call.result()
}

func (f *fake) cancel(_ context.Context, id string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch call := f.calls[id]; {
	case call != nil && call.status == wire.InvocationWaiting:
		call.status = wire.InvocationCancelled
	case call != nil && call.status == wire.InvocationRunning:
		call.cancelling = true
	default:
		return ErrNotFound
	}
	return nil
}

func (f *fake) find(id string) *fakeCall {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.calls[id]
}

// begin marks a call as running, unless it has been cancelled.
func (f *fake) begin(call *fakeCall) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if call.status != wire.InvocationWaiting {
		return false
	}
	call.status = wire.InvocationRunning
	return true
}

// end records what a handler has returned, and returns what Wait does.
func (f *fake) end(call *fakeCall, out output, err error) (output, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case call.cancelling:
		call.status = wire.InvocationCancelled
		call.cancelling = false
		return output{}, ErrCancelled
	case err != nil:
		call.status = wire.InvocationFailed
		return output{}, fmt.Errorf("%w: %w", ErrFailed, err)
	}
	call.status = wire.InvocationSucceeded
	return out, nil
}

func (f *fake) schedule(_ context.Context, spec wire.ScheduleSpec) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.stored[spec.Key] = wire.Schedule{ScheduleSpec: spec}
	return nil
}

func (f *fake) unschedule(_ context.Context, key string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, found := f.stored[key]; !found {
		return ErrNotFound
	}
	delete(f.stored, key)
	return nil
}

func (f *fake) schedules(context.Context) iter.Seq2[*wire.Schedules, error] {
	f.mu.Lock()
	defer f.mu.Unlock()
	page := new(wire.Schedules)
	for _, key := range slices.Sorted(maps.Keys(f.stored)) {
		page.Items = append(page.Items, f.stored[key])
	}
	return func(yield func(*wire.Schedules, error) bool) { yield(page, nil) }
}
