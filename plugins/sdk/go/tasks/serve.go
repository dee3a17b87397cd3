package tasks

import (
	"context"
	"errors"
	"fmt"

	"github.com/covey-dev/covey/plugins/frame"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/internal/hosting"
	"github.com/covey-dev/covey/plugins/sdk/go/internal/value"
)

// Handle gives the task its handler, which must be safe for concurrent use. Pass the result to [Serve].
// An input that does not fit In, or has a member that In lacks, fails its call for good without running handler.
func (t *Task[In, Out]) Handle(handler func(ctx context.Context, in In) (Out, error)) covey.Option {
	task := &hosting.Task{Task: t.declared, Run: func(ctx context.Context, payload []byte) ([]byte, error) {
		var in In
		if err := value.DecodeStrict(payload, covey.FromContext(ctx).ContentType, &in); err != nil {
			return nil, covey.Final(covey.Errorf("InvalidInput", "the input does not fit task %s: %v", t.Name(), err))
		}
		var out Out
		err := aroundRun(ctx, t.Name(), in, func(ctx context.Context) (err error) {
			out, err = handler(ctx, in)
			return err
		})
		if err != nil {
			return nil, err
		}
		output, contentType, err := value.Encode(out)
		if err != nil {
			return nil, covey.Final(covey.Errorf("BadResult", "the handler has finished, but its result cannot be encoded: %v", err))
		}
		covey.SetContentType(ctx, contentType)
		return output, nil
	}}
	t.handler.Store(task)
	return func(o *hosting.Options) {
		o.Tasks = append(o.Tasks, *task)
		o.Init = append(o.Init, func(context.Context) error { return t.lossy() })
	}
}

// HandleErr is like Handle for a handler without an output. Its calls have the zero Out.
func (t *Task[In, Out]) HandleErr(handler func(ctx context.Context, in In) error) covey.Option {
	return t.Handle(func(ctx context.Context, in In) (none Out, _ error) { return none, handler(ctx, in) })
}

// Serve runs the program as a function that has the tasks, and does not return. Besides the results of
// [Task.Handle], it takes covey.OnInit and covey.OnShutdown.
//
//go:noinline
func Serve(handlers ...covey.Option) {
	var o hosting.Options
	for _, add := range handlers {
		add(&o)
	}
	byName := map[string]hosting.Task{}
	for _, task := range o.Tasks {
		byName[task.Name] = task // the deploy refuses two tasks with one name
	}
	begin := covey.OnInit(func(ctx context.Context) error {
		if len(byName) == 0 {
			return errors.New("tasks.Serve has got no task; pass it the result of each task's Handle")
		}
		instance.Store(new(ctx.Value(hosting.CallKey{}).(hosting.Call)))
		return nil
	})
	covey.Serve(func(ctx context.Context, payload []byte) ([]byte, error) {
		name := covey.FromContext(ctx).Task
		task, ok := byName[name]
		if !ok {
			return nil, &covey.Error{Type: frame.ErrorUnknownTask, Message: fmt.Sprintf("the function has no task %q; call one of its tasks by name", name)}
		}
		return task.Run(ctx, payload)
	}, append([]covey.Option{begin}, handlers...)...)
}
