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
	return t.manage(ctx, func(ctx context.Context, to scheduler) error {
		o := optionsOf(options)
		if o.tx != nil {
			return errors.New("only a submission can be part of a transaction")
		}
		input, err := encode(in)
		if err := errors.Join(t.lossy(), err); err != nil {
			return err
		}
		return to.schedule(ctx, key, when, input, o)
	})
}

// Unschedule deletes the task's schedule with a key. The error matches covey.ErrNotFound if there is none. The calls that it has submitted stay.
func (t *Task[In, Out]) Unschedule(ctx context.Context, key string) error {
	return t.manage(ctx, func(ctx context.Context, to scheduler) error { return to.unschedule(ctx, key) })
}

// Schedules iterates over the schedules that [Task.Schedule] has stored, in the order of their keys. If an input is no In, it
// yields the schedule with an error, and goes on. It stops after any other error.
func (t *Task[In, Out]) Schedules(ctx context.Context) iter.Seq2[StoredSchedule[In], error] {
	return func(yield func(StoredSchedule[In], error) bool) {
		err := t.manage(ctx, func(ctx context.Context, to scheduler) error {
			for stored, err := range to.schedules(ctx) {
				if err != nil {
					return err
				}
				s := StoredSchedule[In]{Key: stored.Key, When: When(stored.When), Next: stored.Next, Last: stored.Last, Problem: stored.Problem}
				if err := value.Decode(stored.Payload, stored.ContentType, &s.Input); !yield(s, err) {
					break
				}
			}
			return nil
		})
		if err != nil {
			yield(StoredSchedule[In]{}, err)
		}
	}
}

// manage passes a request about schedules to the backend that ctx and the environment choose.
func (t *Task[In, Out]) manage(ctx context.Context, request func(context.Context, scheduler) error) (err error) {
	var to scheduler
	if isEager() {
		to = t.eagerSchedules()
	} else {
		ctx, to, err = backendOf(ctx, t.Name())
	}
	if err == nil {
		err = request(ctx, to)
	}
	if err != nil {
		return fmt.Errorf("task %s: %w", t.Name(), err)
	}
	return nil
}

// scheduler is a backend that keeps the schedules of one task.
type scheduler interface {
	schedule(ctx context.Context, key string, when When, input any, o callOptions) error
	unschedule(ctx context.Context, key string) error
	schedules(ctx context.Context) iter.Seq2[covey.StoredSchedule, error]
}

func (task inside) schedule(ctx context.Context, key string, when When, input any, o callOptions) error {
	return covey.Schedule(ctx, string(task), key, covey.When(when), input, o.inside...)
}

func (task inside) unschedule(ctx context.Context, key string) error {
	return covey.Unschedule(ctx, string(task), key)
}

func (task inside) schedules(ctx context.Context) iter.Seq2[covey.StoredSchedule, error] {
	return covey.Schedules(ctx, string(task))
}

func (to outside) schedule(ctx context.Context, key string, when When, input any, o callOptions) error {
	return translate(to.function.Schedule(ctx, key, when, input, o.outside...))
}

func (to outside) unschedule(ctx context.Context, key string) error {
	return translate(to.function.Unschedule(ctx, key))
}

func (to outside) schedules(ctx context.Context) iter.Seq2[covey.StoredSchedule, error] {
	return func(yield func(covey.StoredSchedule, error) bool) {
		for s, err := range to.function.Schedules(ctx) {
			stored := covey.StoredSchedule{Key: s.Key, When: covey.When(s.When), Next: s.Next, Last: s.Last, Problem: s.Problem}
			if err == nil {
				stored.Payload, stored.ContentType, err = value.Encode(s.Input)
			}
			if !yield(stored, translate(err)) {
				return
			}
		}
	}
}
