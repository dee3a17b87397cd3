package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// migrate runs the app's migration in the version that the release will have.
func (r *release) migrate(ctx context.Context) error {
	job := r.spec.Migration
	isNew := slices.ContainsFunc(r.plan.Steps, func(s wire.PlanStep) bool { return s.Kind == "function" && s.Name == job && s.Action == "new" })
	if err := r.createVersions(ctx, isNew, func(name string) bool { return name == job }); err != nil {
		return err
	}
	if isNew { // only a live function can be called, so the app has changed
		if err := r.compareAgain(ctx); err != nil {
			return err
		}
	}
	version := cmp.Or(r.spec.Functions[job].Version, r.plan.Versions[job])
	call := &client.Call{App: r.app, Function: job, Qualifier: fmt.Sprint(version), Body: []byte("{}"), ContentType: "application/json"}
	accepted, err := r.c.Submit(ctx, call, client.AsyncOptions{})
	if err == nil {
		r.say("running migration %s:%d as %s; see `covey logs %s/%[1]s --follow`", job, version, accepted.ID, r.app)
		err = r.awaitFirstAttempt(ctx, accepted.ID)
	}
	if err != nil {
		return fmt.Errorf("the deploy has stopped, because migration %s:%d did not succeed: %w", job, version, err)
	}
	r.say("migration %s:%d has succeeded", job, version)
	return nil
}

// compareAgain replaces the plan with one that has no step which the user has not seen.
func (r *release) compareAgain(ctx context.Context) error {
	seen := r.plan.Steps
	if err := r.compare(ctx); err != nil {
		return err
	}
	for _, s := range r.plan.Steps {
		same := func(old wire.PlanStep) bool {
			return old.Kind+old.Name+old.Action+old.Overwrites == s.Kind+s.Name+s.Action+s.Overwrites && (old.Deletes != "" || s.Deletes == "")
		}
		if !slices.ContainsFunc(seen, same) {
			return fmt.Errorf("app %s has changed since the plan, which lacked %q; deploy again", r.app, s.Text)
		}
	}
	return nil
}

// awaitFirstAttempt cancels a call once it has failed, so that no retry outlasts the deploy.
func (r *release) awaitFirstAttempt(ctx context.Context, id string) error {
	for n := 0; backoff.Sleep(ctx, backoff.Exponential(50*time.Millisecond, time.Second/2, n)); n++ {
		in, err := r.c.Invocation(ctx, r.app, id)
		switch {
		case errors.Is(err, client.ErrUnavailable) || ctx.Err() != nil:
		case err != nil:
			return fmt.Errorf("wait for %s, which may still be running: %w", id, err)
		case in.Status == wire.InvocationSucceeded:
			return nil
		case in.Done():
			return fmt.Errorf("%w: %s", client.ErrFunction, cmp.Or(in.Reason, in.Status))
		case in.Status == wire.InvocationWaiting && in.Attempts > 0:
			return errors.Join(fmt.Errorf("%w: %s", client.ErrFunction, in.Reason), r.c.CancelInvocation(ctx, r.app, id))
		}
	}
	return fmt.Errorf("it goes on until `covey invocation cancel %s --app %s`: %w", id, r.app, ctx.Err())
}
