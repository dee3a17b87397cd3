package console

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// This file has the actions on versions, triggers, executions and nodes.

// liveAlias returns a function's alias live.
func liveAlias(f wire.Function) (live wire.Alias) {
	if at := slices.IndexFunc(f.Aliases, func(a wire.Alias) bool { return a.Name == "live" }); at >= 0 {
		live = f.Aliases[at]
	}
	return live
}

// routing says in words where an alias sends its calls.
func routing(a wire.Alias) string {
	if a.Other == 0 {
		return fmt.Sprintf("version %d is live", a.Version)
	}
	return fmt.Sprintf("version %d is live, and version %d gets %s of the calls", a.Version, a.Other, share(a.OtherWeight))
}

func share(weight float64) string { return fmt.Sprintf("%.3g%%", 100*weight) }

// aliasMove is a change of a function's alias live.
type aliasMove struct {
	*request
	app, name, function string
	live                wire.Alias
}

// openAlias fails unless the alias is as the page showed it.
func (r *request) openAlias() (*aliasMove, error) {
	f, err := r.api.Function(r.Context(), r.params.Get("app"), r.params.Get("name"))
	if err != nil {
		return nil, err
	}
	m := &aliasMove{request: r, app: f.App, name: f.Name, function: f.App + "/" + f.Name, live: liveAlias(*f)}
	if m.live.Version != r.params.number("from") || m.live.Revision != r.params.number("revision") {
		return nil, stale("%s now", routing(m.live))
	}
	return m, nil
}

// dialog completes a dialog that moves the alias.
func (m *aliasMove) dialog(d dialog, change wire.AliasChange) *dialog {
	change.Description = m.live.Description
	d.Back = to(link("functions", m.app, m.name), "tab", "versions")
	d.Command = covey("alias set", m.function, "live", change.Version)
	if change.Other != 0 {
		d.Command = d.Command.flags("split", fmt.Sprint(change.Other, "=", change.OtherWeight))
	}
	d.run = func(ctx context.Context) (string, error) {
		now, err := value(m.api.PutAlias(ctx, m.app, m.name, "live", change, m.live.Revision))
		return "Now " + routing(now) + ".", err
	}
	return &d
}

func planRollback(r *request) (*dialog, error) {
	m, err := r.openAlias()
	if err != nil {
		return nil, err
	}
	target := m.live.Previous
	if target == 0 {
		return nil, stale("%s has no version to return to", m.function)
	}
	return &dialog{
		Verb: "Roll back", Question: fmt.Sprintf("Roll %s back to version %d?", m.function, target), Seen: fmt.Sprint(target),
		Effect:  fmt.Sprintf("Now %s. Afterwards version %d gets all calls. No version is deleted.", routing(m.live), target),
		Command: covey("rollback", m.function).flags("to", target), Back: link("functions", m.app, m.name),
		run: func(ctx context.Context) (string, error) {
			now, err := value(r.api.Rollback(ctx, m.app, m.name, wire.RollbackRequest{Version: target}))
			return "Now " + routing(now) + ".", err
		},
	}, nil
}

func planShift(r *request) (*dialog, error) {
	m, err := r.openAlias()
	if err != nil {
		return nil, err
	}
	target, percent := r.params.number("to"), r.params.number("percent")
	if target == 0 || percent == 0 || percent > 100 {
		return nil, fmt.Errorf("%w: name a version, and a share from 1 to 100 percent", client.ErrInvalid)
	}
	if percent == 100 || target == m.live.Version {
		return m.dialog(dialog{
			Verb: "Switch", Question: fmt.Sprintf("Send all calls of %s to version %d?", m.function, target),
			Effect: fmt.Sprintf("Now %s. Calls that are running finish on their version.", routing(m.live)),
		}, wire.AliasChange{Version: target}), nil
	}
	return m.dialog(dialog{
		Verb: "Shift traffic", Question: fmt.Sprintf("Send %d%% of the calls of %s to version %d?", percent, m.function, target),
		Effect: fmt.Sprintf("Now %s. Afterwards the rest go to version %d.", routing(m.live), m.live.Version),
	}, wire.AliasChange{Version: m.live.Version, Other: target, OtherWeight: float64(percent) / 100}), nil
}

// openCanary is openAlias for an alias with two versions.
func (r *request) openCanary() (*aliasMove, error) {
	m, err := r.openAlias()
	if err == nil && m.live.Other == 0 {
		return nil, stale("%s has no canary", m.function)
	}
	return m, err
}

func planPromote(r *request) (*dialog, error) {
	m, err := r.openCanary()
	if err != nil {
		return nil, err
	}
	return m.dialog(dialog{
		Verb: "Promote", Question: fmt.Sprintf("Promote version %d of %s?", m.live.Other, m.function),
		Effect: fmt.Sprintf("It gets all calls instead of %s. Version %d stays, and can go live again.", share(m.live.OtherWeight), m.live.Version),
	}, wire.AliasChange{Version: m.live.Other}), nil
}

func planUndo(r *request) (*dialog, error) {
	m, err := r.openCanary()
	if err != nil {
		return nil, err
	}
	return m.dialog(dialog{
		Verb: "Undo", Question: fmt.Sprintf("Stop sending calls of %s to version %d?", m.function, m.live.Other),
		Effect: fmt.Sprintf("Version %d gets all calls again. Version %d is not deleted.", m.live.Version, m.live.Other),
	}, wire.AliasChange{Version: m.live.Version}), nil
}

func planRestore(r *request) (*dialog, error) {
	app, target := r.params.Get("app"), r.params.number("to")
	all, err := r.api.BriefReleases(r.Context(), app)
	if err != nil {
		return nil, err
	}
	if len(all) == 0 || target == 0 {
		return nil, notFound("app %s has no such release", app)
	}
	if all[0].Number != r.params.number("from") {
		return nil, stale("release %d is live now", all[0].Number)
	}
	plan, err := r.api.RollbackApp(r.Context(), app, wire.AppRollback{To: target, DryRun: true})
	if err != nil {
		return nil, err
	}
	return &dialog{
		Verb: "Roll back", Question: fmt.Sprintf("Return %s from release %d to release %d?", app, all[0].Number, target), Plan: plan, Seen: plan.Base,
		Effect:  "Its versions, routes and other triggers return at once. Newer triggers are paused, and no data is deleted.",
		Command: covey("rollback").flags("app", app, "to", target), Back: to(link("releases"), "app", app),
		run: func(ctx context.Context) (string, error) {
			_, err := r.api.RollbackApp(ctx, app, wire.AppRollback{To: target, Base: plan.Base})
			return fmt.Sprintf("App %s has returned to release %d.", app, target), err
		},
	}, nil
}

func planPause(pause bool) func(*request) (*dialog, error) {
	return func(r *request) (*dialog, error) {
		t, err := r.api.Trigger(r.Context(), r.params.Get("app"), r.params.Get("trigger"))
		if err != nil {
			return nil, err
		}
		name := t.App + "/" + t.Name
		if t.Paused == pause || t.Revision != r.params.number("revision") {
			state := "active"
			if t.Paused {
				state = "paused"
			}
			return nil, stale("the trigger %s has changed, and is %s now", name, state)
		}
		function, _, _ := strings.Cut(t.Function, ":")
		d := &dialog{Verb: "Resume", Effect: fmt.Sprintf("It starts calling %s again.", function), Back: to(link("functions", t.App, function), "tab", "triggers")}
		change, done := r.api.ResumeTrigger, "active"
		if pause {
			d.Verb, d.Effect = "Pause", fmt.Sprintf("It stops calling %s until you resume it.", function)
			change, done = r.api.PauseTrigger, "paused"
		}
		d.Question = fmt.Sprintf("%s the trigger %s?", d.Verb, name)
		d.Command = covey("trigger "+strings.ToLower(d.Verb), name)
		d.run = func(ctx context.Context) (string, error) {
			_, err := change(ctx, t.App, t.Name)
			return fmt.Sprintf("The trigger %s is %s.", name, done), err
		}
		return d, nil
	}
}

const repairEffect = "If the code begins with an execution's finished steps, they do not run again. Other code is refused."

// repair resumes an execution on a version.
func (r *request) repair(ctx context.Context, f *wire.Function, execution string) error {
	_, err := r.api.ResumeExecution(ctx, f.App, f.Name, execution, wire.ExecutionChange{Version: "live"})
	return err
}

func planRepair(r *request) (*dialog, error) {
	f, err := r.api.Function(r.Context(), r.params.Get("app"), r.params.Get("name"))
	if err != nil {
		return nil, err
	}
	x, err := r.api.Execution(r.Context(), f.App, r.params.Get("execution"), wire.ExecutionQuery{Function: f.Name, Limit: 1})
	if err != nil {
		return nil, err
	}
	if x.Status != r.params.Get("status") || x.Version != r.params.number("from") {
		return nil, stale("%s is now %s on version %d", x.Name, strings.ReplaceAll(x.Status, "_", " "), x.Version)
	}
	return &dialog{
		Verb: "Resume", Question: fmt.Sprintf("Resume %s on version %d of %s/%s?", x.Name, f.Live, f.App, f.Name), Effect: repairEffect, Seen: fmt.Sprint(f.Live),
		Command: covey("execution resume", f.App+"/"+f.Name, x.Name).flags("version", "live"), Back: link("executions", f.App, f.Name, x.Name),
		run: func(ctx context.Context) (string, error) { return "Resumed " + x.Name + ".", r.repair(ctx, f, x.Name) },
	}, nil
}

func planRepairAll(r *request) (*dialog, error) {
	f, err := r.api.Function(r.Context(), r.params.Get("app"), r.params.Get("name"))
	if err != nil {
		return nil, err
	}
	q := wire.ExecutionQuery{Function: f.Name, Status: r.params.Get("status"), Limit: 1}
	some, err := r.api.Executions(r.Context(), f.App, q)
	if err != nil {
		return nil, err
	}
	status := strings.ReplaceAll(q.Status, "_", " ")
	if len(some.Items) == 0 || q.Status == "" {
		return nil, stale("no execution is %s any more", status)
	}
	return &dialog{
		Verb: "Resume all", Question: fmt.Sprintf("Resume all %s executions of %s/%s on version %d?", status, f.App, f.Name, f.Live), Effect: repairEffect,
		Command: covey("execution resume", f.App+"/"+f.Name).flags("status", q.Status, "version", "live"), Back: link("executions", f.App, f.Name),
		Seen: fmt.Sprint(f.Live, " ", some.Items[0].Name), // the newest shows whether others have joined them
		run: func(ctx context.Context) (string, error) {
			n, err := r.api.EachExecution(ctx, f.App, q, func(x wire.Execution) error { return r.repair(ctx, f, x.Name) })
			return "Resumed " + plural(n, "execution") + ".", err
		},
	}, nil
}

func planDrain(drain bool) func(*request) (*dialog, error) {
	return func(r *request) (*dialog, error) {
		all, err := r.api.Nodes(r.Context())
		if err != nil {
			return nil, err
		}
		at := slices.IndexFunc(all, func(n wire.NodeStatus) bool { return n.ID == r.params.Get("node") })
		if at < 0 {
			return nil, stale("that node has left the cluster")
		}
		node := all[at]
		if drain && node.Draining {
			return nil, stale("%s is already draining", node.Name)
		} else if !drain && !node.Draining {
			return nil, stale("%s is not draining", node.Name)
		}
		name := node.Name
		if slices.ContainsFunc(all, func(n wire.NodeStatus) bool { return n.Name == name && n.ID != node.ID }) {
			name = node.ID
		}
		d := &dialog{Verb: "Stop draining", Effect: "It takes calls again.", Command: covey("node resume", name), Back: link("nodes")}
		done := node.Name + " takes calls again."
		if drain {
			d.Verb, d.Command, done = "Drain", covey("node drain", name), node.Name+" is draining."
			d.Effect = "It finishes its calls and takes no new ones. The other nodes take over its functions."
			if !slices.ContainsFunc(all, func(n wire.NodeStatus) bool { return n.ID != node.ID && n.Alive && !n.Draining }) {
				d.Effect, d.Seen = "It finishes its calls and takes no new ones.", "last"
				d.Warning = "No other node takes calls. Every call will be refused, and background work will wait."
			}
		}
		d.Question = fmt.Sprintf("%s the node %s?", d.Verb, node.Name)
		d.run = func(ctx context.Context) (string, error) { return done, r.api.Drain(ctx, node.ID, drain) }
		return d, nil
	}
}
