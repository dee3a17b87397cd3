package console

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/covey-dev/covey/node/client/wire"
)

// This file has the actions on a whole group: its calls, its messages and its executions.

// groupAction collects the batches of one, and the first error.
type groupAction struct {
	*request
	app     string
	group   groupRow
	sel     wire.Selector
	batches []batch
	// denied has what the token may not change.
	denied []string
	err    error
}

func (r *request) openGroup() (*groupAction, error) {
	app, name := r.params.Get("app"), r.params.Get("group")
	if name == "" {
		return nil, notFound("the address names no group")
	}
	rows, _, err := r.groups(r.Context(), app, wire.GroupQuery{Name: name})
	if err != nil {
		return nil, err
	}
	return &groupAction{request: r, app: app, group: rows[0], sel: wire.Selector{Group: name}}, nil
}

func (a *groupAction) add(b batch, err error) {
	a.batches = append(a.batches, b)
	if a.err == nil {
		a.err = err
	}
}

// addIfDeploys is add for a batch that needs the deploy scope.
func (a *groupAction) addIfDeploys(b batch, err error) {
	if !a.scopes.Deploy && b.n > 0 {
		a.denied = append(a.denied, b.what)
		return
	}
	a.add(b, err)
}

func (a *groupAction) ask(d *dialog, verb, done string) (*dialog, error) {
	if a.err != nil {
		return nil, a.err
	}
	if len(a.denied) > 0 {
		d.Warning = fmt.Sprintf("This leaves out %s, because your token lacks the deploy scope. %s", enumerate(a.denied), d.Warning)
		if !slices.ContainsFunc(a.batches, func(b batch) bool { return b.n > 0 }) {
			return nil, problem(http.StatusForbidden, wire.CodeDenied, "your token lacks the deploy scope, which it needs for %s", enumerate(a.denied))
		}
	}
	d.Back = to(link("calls"), "app", a.app, "group", a.sel.Group)
	return a.inBatches(d, verb, done, describe(a.sel), a.batches...)
}

func planCancelGroup(r *request) (*dialog, error) {
	a, err := r.openGroup()
	if err != nil {
		return nil, err
	}
	shown, err := r.untilDrawn(a.sel)
	if err != nil {
		return nil, err
	}
	if err := r.refuseMaps(a.app, shown); err != nil {
		return nil, err
	}
	d := &dialog{Verb: "Cancel them", Effect: cancelEffect}
	a.add(r.cancelCalls(shown))
	for _, q := range a.group.Queues {
		if q.Holds == wire.HoldsMessages && q.Unfinished > 0 {
			a.addIfDeploys(r.moveMessages(deleteMove(), q.Queue, a.sel))
		}
	}
	for _, x := range a.group.Executions {
		stop := func(ctx context.Context, name string) error {
			_, err := r.api.StopExecution(ctx, a.app, x.Function, name, wire.ExecutionChange{Reason: "its group was cancelled"})
			return err
		}
		q := wire.ExecutionQuery{Function: x.Function, Group: a.sel.Group, Open: true}
		a.add(r.changeExecutions(q, shown.Until, covey("execution stop --open", a.app+"/"+x.Function), stop))
	}
	if a.group.Mixed() {
		d.Effect = "What waits never runs, and running calls and open executions are stopped. A message that is being delivered goes on. This cannot be undone."
	}
	return a.ask(d, "Cancel", "Cancelled")
}

func planRetryGroup(r *request) (*dialog, error) {
	a, err := r.openGroup()
	if err != nil {
		return nil, err
	}
	a.add(r.retryCalls(a.sel))
	for _, q := range a.group.Queues {
		if q.Holds == wire.HoldsMessages && q.DeadLetters > 0 {
			a.addIfDeploys(r.moveMessages(redriveMove(), q.Queue, a.sel))
		}
	}
	for _, x := range a.group.Executions {
		if x.Failed == 0 && !x.More {
			continue
		}
		resume := func(ctx context.Context, name string) error {
			_, err := r.api.ResumeExecution(ctx, a.app, x.Function, name, wire.ExecutionChange{})
			return err
		}
		for _, status := range []string{"failed", "timed_out"} {
			q := wire.ExecutionQuery{Function: x.Function, Group: a.sel.Group, Status: status}
			a.addIfDeploys(r.changeExecutions(q, r.now, covey("execution resume", a.app+"/"+x.Function), resume))
		}
	}
	return a.ask(&dialog{Verb: "Retry", Effect: retryEffect, Warning: r.mapWarning(a.app, a.sel)}, "Retry", "Retried")
}
