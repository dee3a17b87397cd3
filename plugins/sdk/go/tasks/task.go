// Package tasks declares kinds of background work. One declaration gives both the handler and the typed call.
//
//	var Resize = tasks.New[Image, Thumbnail]("resize", tasks.Attempts(5))
//
//	tasks.Serve(Resize.Handle(resize), Notify.Handle(notify)) // in the worker's main
//
//	call, err := Resize.Submit(ctx, image) // in a web server, in another task, or in a test
//	thumbnail, err := call.Wait(ctx)
//
// Outside a function, calls go to the cluster that [Connect] or the environment names. With the
// environment variable COVEY_EAGER=1, a submission runs its handler at once, without a cluster. A context
// from covey.WithPlatform sends every submission to that platform instead, also one with a transaction.
package tasks

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"

	"github.com/covey-dev/covey/node/client/caller"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/sdk/go/internal/hosting"
	"github.com/covey-dev/covey/plugins/sdk/go/internal/value"
)

// Task is a kind of work whose input is an In and whose output is an Out. They travel as JSON, except that a []byte
// travels as bytes. Use struct{} for none. It is safe for concurrent use.
type Task[In, Out any] struct {
	declared frame.Task
	// lossy returns an error if JSON would drop a part of each input or output.
	lossy func() error
	// handler is nil until Handle is called.
	handler atomic.Pointer[hosting.Task]
	// eagerSchedules holds the task's schedules while calls run at once.
	eagerSchedules *caller.Function[In, caller.Raw]
}

// New declares a task. Its name must differ from those of the app's other tasks and functions.
func New[In, Out any](name string, settings ...Setting) *Task[In, Out] {
	t := &Task[In, Out]{declared: frame.Task{Name: name}, eagerSchedules: caller.Fake[In, caller.Raw](nil)}
	for _, set := range settings {
		set(&t.declared)
	}
	t.lossy = sync.OnceValue(func() error {
		return errors.Join(checkFields(reflect.TypeFor[In]()), checkFields(reflect.TypeFor[Out]()))
	})
	return t
}

// Name returns the name under which the task is called.
func (t *Task[In, Out]) Name() string { return t.declared.Name }

// Submit stores a call and returns. The call survives restarts, and Covey retries it if it fails, so it runs at least once.
func (t *Task[In, Out]) Submit(ctx context.Context, in In, options ...Option) (call Call[Out], _ error) {
	err := t.send(ctx, in, options, func(ctx context.Context, to backend, o callOptions) error {
		input, err := encode(in)
		if err != nil {
			return err
		}
		receipt, err := to.submit(ctx, input, o)
		call = Call[Out]{receipt.ID, receipt.Duplicate, t.Name(), receipt.output}
		return err
	})
	return call, err
}

// SubmitAll is like Submit for many inputs, which it stores in their order and with few requests. It returns a call
// for each. One without an ID has not been stored, or its outcome is unknown, and the error says why.
func (t *Task[In, Out]) SubmitAll(ctx context.Context, inputs []In, options ...Option) ([]Call[Out], error) {
	calls := make([]Call[Out], len(inputs))
	err := t.send(ctx, inputs, options, func(ctx context.Context, to backend, o callOptions) (err error) {
		encoded := make([]any, len(inputs))
		for i, in := range inputs {
			if encoded[i], err = encode(in); err != nil {
				return fmt.Errorf("input %d: %w", i, err)
			}
		}
		receipts, err := to.submitAll(ctx, encoded, o)
		for i, receipt := range receipts {
			calls[i] = Call[Out]{receipt.ID, receipt.Duplicate, t.Name(), receipt.output}
		}
		return err
	})
	return calls, err
}

// Invoke runs the task now, without retries, and returns its output.
func (t *Task[In, Out]) Invoke(ctx context.Context, in In) (out Out, _ error) {
	err := t.send(ctx, in, nil, func(ctx context.Context, to backend, o callOptions) error {
		input, err := encode(in)
		if err != nil {
			return err
		}
		now, ok := to.(invoker)
		if !ok {
			return errors.New("only a submission can be part of a transaction")
		}
		output, err := now.invoke(ctx, input, o)
		if err != nil {
			return err
		}
		return decodeOutput(output, &out)
	})
	return out, err
}

// Call returns the call with an ID, which another process may have submitted.
func (t *Task[In, Out]) Call(id string) Call[Out] { return Call[Out]{ID: id, task: t.Name()} }

// send passes a request through the middleware to the backend that ctx and the environment choose.
func (t *Task[In, Out]) send(ctx context.Context, input any, options []Option, request func(context.Context, backend, callOptions) error) error {
	err := aroundSubmit(ctx, t.Name(), input, options, func(ctx context.Context, options []Option) error {
		o := optionsOf(options)
		if err := t.lossy(); err != nil {
			return err
		} else if isFaked(ctx) {
			return request(ctx, inside(t.Name()), o)
		} else if isEager() {
			return request(ctx, eager{t.handler.Load()}, o)
		} else if o.tx != nil {
			return request(ctx, outbox(t.Name()), o)
		}
		ctx, to, err := backendOf(ctx, t.Name())
		if err != nil {
			return err
		}
		return request(ctx, to, o)
	})
	if err != nil {
		return fmt.Errorf("task %s: %w", t.Name(), err)
	}
	return nil
}

// Call is a submitted call whose output is an Out.
type Call[Out any] struct {
	// ID names the call, also in another process; see [Task.Call].
	ID string
	// Duplicate means that an earlier call has the same [WithDedup] or [WithUnique], so this one will not run. ID is then that call's.
	// In a transaction, that is not known yet. ID then leads to the earlier call.
	Duplicate bool

	task string
	// output is set if the call has run at once.
	output *[]byte
}

// Wait returns the call's output once it has ended. The error matches covey.ErrFailed or covey.ErrCancelled if the
// call has not succeeded, and wraps the handler's *covey.Error. The end of ctx does not cancel the call.
func (c Call[Out]) Wait(ctx context.Context) (out Out, _ error) {
	if c.output != nil {
		err := decodeOutput(*c.output, &out)
		return out, err
	}
	ctx, to, err := backendOf(ctx, c.task)
	if err != nil {
		return out, err
	}
	output, err := to.wait(ctx, c.ID)
	if err != nil {
		return out, err
	}
	err = decodeOutput(output, &out)
	return out, err
}

// Cancel removes the call if it waits, or stops it if it runs. If it returns nil, the call ends as cancelled.
// The error matches covey.ErrNotFound if the call had already ended.
func (c Call[Out]) Cancel(ctx context.Context) error {
	if c.output != nil {
		return errEnded
	}
	ctx, to, err := backendOf(ctx, c.task)
	if err != nil {
		return err
	}
	return to.cancel(ctx, c.ID)
}

func decodeOutput(output []byte, to any) error {
	if err := value.Decode(output, value.TypeBytes, to); err != nil {
		return fmt.Errorf("the task has run, but its output is no %v: %w", reflect.TypeOf(to).Elem(), err)
	}
	return nil
}
