package release

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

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
	if isNew { // the job had to go live to be callable, so the plan's base is out of date
		if err := r.compareAgain(ctx); err != nil {
			return err
		}
	}
	if err := r.awaitEarlierRuns(ctx); err != nil {
		return fmt.Errorf("wait for the earlier calls of migration %s: %w", job, err)
	}
	version := cmp.Or(r.Spec.Functions[job].Version, r.Plan.Versions[job])
	call := &client.Call{App: r.App, Function: job, Qualifier: fmt.Sprint(version), Body: []byte("{}"), ContentType: "application/json"}
	accepted, err := r.Client.Submit(ctx, call, client.AsyncOptions{Once: true})
	if err == nil {
		r.Progress.Say("running migration %s:%d as %s; see `covey logs %s/%[1]s --follow`", job, version, accepted.ID, r.App)
		err = r.awaitMigration(ctx, accepted.ID)
	}
	if err != nil {
		return fmt.Errorf("the deploy has stopped, because migration %s:%d did not succeed: %w", job, version, err)
	}
	r.Progress.Say("migration %s:%d has succeeded", job, version)
	return nil
}

// compareAgain gets a new plan. It fails if that plan has a step that the user has not seen.
func (r *Release) compareAgain(ctx context.Context) error {
	seen := r.Plan.Steps
	if err := r.Compare(ctx); err != nil {
		return err
	}
	for _, s := range r.Plan.Steps {
		same := func(old wire.PlanStep) bool {
			sameStep := old.Kind+old.Name+old.Action+old.Overwrites == s.Kind+s.Name+s.Action+s.Overwrites
			newlyDeletes := old.Deletes == "" && s.Deletes != ""
			if s.Kind == "table" { // unlike the size of a backlog, its text changes only if it loses something else
				newlyDeletes = s.Deletes != "" && s.Deletes != old.Deletes
			}
			return sameStep && !newlyDeletes
		}
		if !slices.ContainsFunc(seen, same) {
			return fmt.Errorf("app %s has changed since the plan was made, and now also needs the step %q; deploy again", r.App, s.Text)
		}
	}
	return nil
}

// awaitEarlierRuns waits for the job's unfinished calls. One may belong to a deploy that was killed, and
// must neither overlap nor follow this deploy's migration.
func (r *Release) awaitEarlierRuns(ctx context.Context) error {
	calls, err := r.Client.Invocations(ctx, wire.InvocationQuery{App: r.App, Function: r.Spec.Migration})
	if err != nil {
		return err
	}
	for _, call := range calls.Items {
		if ofTrigger := strings.Contains(call.ID, "@"); ofTrigger || call.Done() {
			continue
		}
		r.Progress.Say("waiting for an earlier call of migration %s; to stop it, run `covey invocation cancel %s --app %s`", call.Function, call.ID, r.App)
		if _, err := r.Client.WaitInvocation(ctx, r.App, call.ID); err != nil && !errors.Is(err, client.ErrNotFound) {
			return err
		}
	}
	return nil
}

// awaitMigration returns nil once a call has succeeded.
func (r *Release) awaitMigration(ctx context.Context, id string) error {
	call, err := r.Client.WaitInvocation(ctx, r.App, id)
	switch {
	case err != nil:
		if withdrawn := r.withdraw(ctx, id); withdrawn {
			return fmt.Errorf("it was cancelled while it waited: %w", err)
		}
		return fmt.Errorf("it may still be running, but gets no retry; to stop it, run `covey invocation cancel %s --app %s`: %w", id, r.App, err)
	case call.Status != wire.InvocationSucceeded:
		return fmt.Errorf("%w: %s", client.ErrFunction, cmp.Or(call.Reason, call.Status))
	}
	return nil
}

// withdraw cancels a call that has not started, even if ctx has ended, and reports whether it did. It lets
// a running call finish, because an interrupted migration may leave the data half converted.
func (r *Release) withdraw(ctx context.Context, id string) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	call, err := r.Client.Invocation(ctx, r.App, id)
	if err != nil || call.Status != wire.InvocationWaiting {
		return false
	}
	return r.Client.CancelInvocation(ctx, r.App, id) == nil
}
