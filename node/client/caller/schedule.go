package caller

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// When says at which times a schedule runs.
type When struct {
	// Cron is a cron expression, "rate(5 minutes)" or "at(2030-12-24T18:00:00)".
	Cron string
	// Zone is a time zone such as "Europe/Berlin". The default is UTC.
	Zone string
}

// Schedule is what [Function.Schedule] has stored.
type Schedule[In any] struct {
	Key string
	When
	Input In
	// Next and Last are the times of the next and the last run. Problem says why the last one has submitted no call.
	Next, Last time.Time
	Problem    string
}

// Schedule creates or replaces the function's schedule with a key. At each of its times, Covey submits a call with the input,
// which may have 32 KiB. Deploys leave it alone. The options can be [WithGroup], [WithPriority], [WithOrderKey] and [WithUnique].
func (f *Function[In, Out]) Schedule(ctx context.Context, key string, when When, in In, opts ...Option) error {
	input, o, err := encode(in, opts)
	if err != nil {
		return f.wrap("schedule", err)
	}
	given := o.async
	allowed := client.AsyncOptions{Group: given.Group, Priority: given.Priority, OrderKey: given.OrderKey, Unique: given.Unique}
	if given != allowed || o.key+o.retryID != "" {
		return f.wrap("schedule", fmt.Errorf("%w: a schedule takes only a group, a priority, an ordering key and a unique key", ErrInvalid))
	}
	spec := wire.ScheduleSpec{
		Key: key, Cron: when.Cron, Zone: when.Zone, ContentType: o.contentType, Body: input,
		Group: given.Group, Priority: given.Priority, OrderKey: given.OrderKey, Unique: given.Unique,
	}
	if err := spec.Validate(); err != nil {
		return f.wrap("schedule", fmt.Errorf("%w: %w", ErrInvalid, err))
	}
	return f.wrap("schedule", f.backend.schedule(ctx, spec))
}

// Unschedule deletes the function's schedule with a key, or returns [ErrNotFound]. The calls that it has submitted stay.
func (f *Function[In, Out]) Unschedule(ctx context.Context, key string) error {
	return f.wrap("unschedule", f.backend.unschedule(ctx, key))
}

// Schedules iterates over the function's schedules, in the order of their keys. If an input is no In, it yields the
// schedule with an error, and goes on. It stops after any other error.
func (f *Function[In, Out]) Schedules(ctx context.Context) iter.Seq2[Schedule[In], error] {
	return func(yield func(Schedule[In], error) bool) {
		for page, err := range f.backend.schedules(ctx) {
			if err != nil {
				yield(Schedule[In]{}, f.wrap("list the schedules of", err))
				return
			}
			for _, stored := range page.Items {
				s := Schedule[In]{Key: stored.Key, When: When{stored.Cron, stored.Zone}, Next: stored.Next, Last: stored.Last, Problem: stored.Problem}
				err := decodeOutput(output{stored.Body, stored.ContentType}, &s.Input)
				if !yield(s, f.wrap("read a schedule's input for", err)) {
					return
				}
			}
		}
	}
}

func (r *remote) schedule(ctx context.Context, spec wire.ScheduleSpec) error {
	spec.Qualifier = r.qualifier
	_, err := r.api.PutSchedule(ctx, r.app, r.function, spec)
	return translate(err)
}

func (r *remote) unschedule(ctx context.Context, key string) error {
	return translate(r.api.DeleteSchedule(ctx, r.app, r.function, key))
}

func (r *remote) schedules(ctx context.Context) iter.Seq2[*wire.Schedules, error] {
	return r.api.SchedulePages(ctx, r.app, r.function, client.All)
}
