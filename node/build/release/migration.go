package release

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
func (r *Release) migrate(ctx context.Context) error {
	job := r.Spec.Migration
	isNew := slices.ContainsFunc(r.Plan.Steps, func(s wire.PlanStep) bool { return s.Kind == "function" && s.Name == job && s.Action == "new" })
	if err := r.createVersions(ctx, isNew, func(name string) bool { return name == job }); err != nil {
		return err
	}
	if isNew { // only a live function can be called, so the app has changed
		if err := r.compareAgain(ctx); err != nil {
			return err
		}
	}
	version := cmp.Or(r.Spec.Functions[job].Version, r.Plan.Versions[job])
	call := &client.Call{App: r.App, Function: job, Qualifier: fmt.Sprint(version), Body: []byte("{}"), ContentType: "application/json"}
	accepted, err := r.Client.Submit(ctx, call, client.AsyncOptions{})
	if err == nil {
		r.Progress.Say("running migration %s:%d as %s; see `covey logs %s/%[1]s --follow`", job, version, accepted.ID, r.App)
		err = r.awaitFirstAttempt(ctx, accepted.ID)
	}
	if err != nil {
		return fmt.Errorf("the deploy has stopped, because migration %s:%d did not succeed: %w", job, version, err)
	}
	r.Progress.Say("migration %s:%d has succeeded", job, version)
	return nil
}

// compareAgain replaces the plan with one that has no step which the user has not seen.
func (r *Release) compareAgain(ctx context.Context) error {
	seen := r.Plan.Steps
	if err := r.Compare(ctx); err != nil {
		return err
	}
	for _, s := range r.Plan.Steps {
		same := func(old wire.PlanStep) bool {
			return old.Kind+old.Name+old.Action+old.Overwrites == s.Kind+s.Name+s.Action+s.Overwrites && (old.Deletes != "" || s.Deletes == "")
		}
		if !slices.ContainsFunc(seen, same) {
			return fmt.Errorf("app %s has changed since the plan, which lacked %q; deploy again", r.App, s.Text)
		}
	}
	return nil
}

// awaitFirstAttempt cancels a call once it has failed, so that no retry outlasts the deploy.
func (r *Release) awaitFirstAttempt(ctx context.Context, id string) error {
	for n := 0; backoff.Sleep(ctx, backoff.Exponential(50*time.Millisecond, time.Second/2, n)); n++ {
		in, err := r.Client.Invocation(ctx, r.App, id)
		switch {
		case errors.Is(err, client.ErrUnavailable) || ctx.Err() != nil:
		case err != nil:
			return fmt.Errorf("wait for %s, which may still be running: %w", id, err)
		case in.Status == wire.InvocationSucceeded:
			return nil
		case in.Done():
			return fmt.Errorf("%w: %s", client.ErrFunction, cmp.Or(in.Reason, in.Status))
		case in.Status == wire.InvocationWaiting && in.Attempts > 0:
			return errors.Join(fmt.Errorf("%w: %s", client.ErrFunction, in.Reason), r.Client.CancelInvocation(ctx, r.App, id))
		}
	}
	return fmt.Errorf("it goes on until `covey invocation cancel %s --app %s`: %w", id, r.App, ctx.Err())
}
