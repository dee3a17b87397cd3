package tasks

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/covey-dev/covey/node/client/caller"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/internal/value"
)

// When says at which times a schedule runs.
type When = caller.When

// StoredSchedule is what [Task.Schedule] has stored.
type StoredSchedule[In any] = caller.Schedule[In]

// Schedule creates or replaces the task's schedule with a key. At each of its times, Covey submits a call with the input, which may
// have 32 KiB. Deploys leave it alone, and it inherits no group. The options can be [WithGroup], [WithPriority], [WithOrderKey] and [WithUnique].
func (t *Task[In, Out]) Schedule(ctx context.Context, key string, when When, in In, options ...Option) error {
	o := optionsOf(options)
	return t.manage(ctx, func(ctx context.Context, remote *caller.Function[In, caller.Raw]) error {
		switch {
		case o.tx != nil:
			return errors.New("only a submission can be part of a transaction")
		case t.lossy() != nil:
			return t.lossy()
		case remote != nil:
			return remote.Schedule(ctx, key, when, in, o.outside...)
		}
		input, err := encode(in)
		if err != nil {
			return err
		}
		return covey.Schedule(ctx, t.Name(), key, covey.When(when), input, o.inside...)
	})
}

// Unschedule deletes the task's schedule with a key. The error matches covey.ErrNotFound if there is none. The calls that it has submitted stay.
func (t *Task[In, Out]) Unschedule(ctx context.Context, key string) error {
	return t.manage(ctx, func(ctx context.Context, remote *caller.Function[In, caller.Raw]) error {
		if remote != nil {
			return remote.Unschedule(ctx, key)
		}
		return covey.Unschedule(ctx, t.Name(), key)
	})
}

// Schedules iterates over the schedules that [Task.Schedule] has stored, in the order of their keys. If an input is no In, it
// yields the schedule with an error, and goes on. It stops after any other error.
func (t *Task[In, Out]) Schedules(ctx context.Context) iter.Seq2[StoredSchedule[In], error] {
	return func(yield func(StoredSchedule[In], error) bool) {
		err := t.manage(ctx, func(ctx context.Context, remote *caller.Function[In, caller.Raw]) error {
			if remote != nil {
				remote.Schedules(ctx)(func(s StoredSchedule[In], err error) bool { return yield(s, translate(err)) })
				return nil
			}
			covey.Schedules(ctx, t.Name())(func(stored covey.StoredSchedule, err error) bool {
				s := StoredSchedule[In]{Key: stored.Key, When: When(stored.When), Next: stored.Next, Last: stored.Last, Problem: stored.Problem}
				if err == nil {
					err = value.Decode(stored.Payload, stored.ContentType, &s.Input)
				}
				return yield(s, err)
			})
			return nil
		})
		if err != nil {
			yield(StoredSchedule[In]{}, err)
		}
	}
}

// manage makes a request about schedules. remote is nil if the request must go to the function's own node.
func (t *Task[In, Out]) manage(ctx context.Context, request func(_ context.Context, remote *caller.Function[In, caller.Raw]) error) error {
	if isEager() && !isFaked(ctx) {
		return translate(request(ctx, t.eagerSchedules))
	}
	ctx, to, err := backendOf(ctx, t.Name())
	if err != nil {
		return fmt.Errorf("task %s: %w", t.Name(), err)
	}
	if to, ok := to.(outside); ok {
		return translate(request(ctx, caller.NewFunction[In, caller.Raw](to.client, to.task)))
	}
	return request(ctx, nil)
}
