package ticks

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/clock"
)

const (
	// lookMost and lookLeast bound the time between two looks at all schedules.
	lookMost  = time.Second
	lookLeast = 50 * time.Millisecond
	// atOnce bounds the ticks that are being written. Many schedules are due at the full
	// hour.
	atOnce = 64
	// patience bounds one question to the event plane.
	patience = 10 * time.Second
)

// Plane is the part of the event plane that schedules need.
type Plane interface {
	Commit(ctx context.Context, txn *eventspb.Txn) (*eventspb.Outcome, error)
	Get(ctx context.Context, space, key string) (*eventspb.Item, error)
	Inspect(ctx context.Context, prefix string) (*eventspb.InspectResponse, error)
}

// Runner fires the schedules of a cluster. All fields are required.
type Runner struct {
	Plane  Plane
	View   func() *state.View
	Clock  clock.Clock
	Logger zerolog.Logger
}

// Run fires schedules until ctx ends. It is for one node at a time, and may run again.
func (t *Runner) Run(ctx context.Context) {
	r := &round{Runner: t, entries: map[string]*entry{}}
	for {
		next := r.tick(ctx)
		timer := time.NewTimer(min(max(next.Sub(t.Clock.Now()), lookLeast), lookMost))
		select {
		case <-ctx.Done():
			timer.Stop()
			return
		case <-timer.C:
		}
	}
}

// round is one leadership. Only Run's goroutine changes it, except for the entries that
// are being fired.
type round struct {
	*Runner
	seen    *state.View
	entries map[string]*entry // by app and name
	failing bool
}

// tick fires what is due and returns when to look again.
func (r *round) tick(ctx context.Context) time.Time {
	if view := r.View(); !view.SameTriggers(r.seen) {
		r.read(view)
	}
	now := r.Clock.Now()
	next := now.Add(lookMost)
	var firing errgroup.Group
	firing.SetLimit(atOnce)
	var mu sync.Mutex
	var failed error
	for _, e := range r.entries {
		if e.paused || e.plan == nil {
			continue
		}
		if e.due.After(now) {
			next = earlier(next, e.due)
			continue
		}
		firing.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, patience)
			defer cancel()
			err := e.fire(ctx, r.Runner, now)
			if err != nil {
				e.due = now.Add(lookMost)
			}
			mu.Lock()
			defer mu.Unlock()
			failed = errors.Join(failed, err)
			return nil
		})
	}
	_ = firing.Wait() // the errors are in failed
	if (failed != nil) != r.failing && ctx.Err() == nil {
		r.failing = failed != nil
		if r.failing {
			r.Logger.Warn().Err(failed).Msg("schedules cannot be fired now")
		} else {
			r.Logger.Info().Msg("schedules are fired again")
		}
	}
	for _, e := range r.entries {
		if !e.paused && e.plan != nil {
			next = earlier(next, e.due)
		}
	}
	return next
}

func earlier(a, b time.Time) time.Time {
	if !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

// read takes over what changed in the definitions.
func (r *round) read(view *state.View) {
	there := map[string]bool{}
	for t := range view.Schedules() {
		key := t.GetApp() + "/" + t.GetName()
		there[key] = true
		e := r.entries[key]
		if e == nil {
			e = &entry{}
			r.entries[key] = e
		}
		if e.trigger != t {
			r.report(t, e.take(t))
		}
	}
	for key := range r.entries {
		if !there[key] {
			delete(r.entries, key)
		}
	}
	r.seen = view
}

func (r *round) report(t *clusterpb.Trigger, err error) {
	if err != nil {
		r.Logger.Error().Err(err).Str("trigger", t.GetApp()+"/"+t.GetName()).Msg("this release cannot read the schedule")
	}
}
