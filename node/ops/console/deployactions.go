package console

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// This file has the actions on versions, triggers, executions and nodes.

// liveAlias returns a function's alias live.
func liveAlias(f wire.Function) wire.Alias { return aliasOf(f, "live") }

// aliasOf returns the zero value if the function has no such alias.
func aliasOf(f wire.Function, name string) (a wire.Alias) {
	if at := slices.IndexFunc(f.Aliases, func(a wire.Alias) bool { return a.Name == name }); at >= 0 {
		a = f.Aliases[at]
	}
	return a
}

// remedyButtons returns the button for the rollback that an alert recommends, if it has one and the token may use it.
func (s Scopes) remedyButtons(a wire.Alert) []button {
	app, name, _ := strings.Cut(a.Function, "/")
	var b button
	switch rb := a.Rollback; {
	case rb.Release != 0:
		b = button{fmt.Sprintf("Roll %s back to release %d", app, rb.Release), s.actionLink("restore", "app", app, "to", rb.Release, "from", rb.Revision)}
	case rb.Canary:
		b = button{"Undo the canary", s.actionLink("undo", "app", app, "name", name, "revision", rb.Revision)}
	case rb.Version != 0:
		b = button{fmt.Sprint("Roll back to version ", rb.Version), s.actionLink("rollback", "app", app, "name", name, "alias", rb.Alias, "to", rb.Version, "revision", rb.Revision)}
		if rb.Alias != "live" {
			b.Label = fmt.Sprintf("Roll %s back to version %d", rb.Alias, rb.Version)
		}
	}
	if b.Link == "" {
		return nil
	}
	return []button{b}
}

// brokenWarning names those of an app's versions, given by function, that are known to fail.
func (r *request) brokenWarning(app string, versions map[string]uint64) string {
	past, _ := value(r.api.History(r.Context(), wire.HistoryQuery{App: app, Since: r.now.Add(-24 * time.Hour)})) // the dialog is right without it
	var warnings []string
	for _, function := range slices.Sorted(maps.Keys(versions)) {
		if ran := past.Ran(app, function, versions[function]); ran.Broken() {
			warnings = append(warnings, fmt.Sprintf("Version %d of %s has failed %s of %s in the last day.", ran.Version, function, number(ran.Errors), plural(ran.Calls, "call")))
		}
	}
	return strings.Join(warnings, " ")
}

// routing says in words where an alias sends its calls.
func routing(a wire.Alias) string {
	text := fmt.Sprintf("version %d is live", a.Version)
	if a.Name != "live" {
		text = fmt.Sprintf("the alias %s has version %d", a.Name, a.Version)
	}
	if a.Other != 0 {
		text += fmt.Sprintf(", and version %d gets %s of the calls", a.Other, share(a.OtherWeight))
	}
	return text
}

func share(weight float64) string { return fmt.Sprintf("%.3g%%", 100*weight) }

// aliasMove is a change of a function's alias, which is live unless the action names another.
type aliasMove struct {
	*request
	app, name, function string
	alias               wire.Alias
}

// openAlias fails unless the alias is as the page showed it.
func (r *request) openAlias() (*aliasMove, error) {
	f, err := r.api.Function(r.Context(), r.params.Get("app"), r.params.Get("name"))
	if err != nil {
		return nil, err
	}
	m := &aliasMove{request: r, app: f.App, name: f.Name, function: f.App + "/" + f.Name, alias: aliasOf(*f, cmp.Or(r.params.Get("alias"), "live"))}
	if m.alias.Name == "" {
		return nil, stale("%s no longer has that alias", m.function)
	}
	if m.alias.Revision != r.params.number("revision") {
		return nil, stale("%s now", routing(m.alias))
	}
	return m, nil
}

// dialog completes a dialog that moves the alias.
func (m *aliasMove) dialog(d dialog, change wire.AliasChange) *dialog {
	change.Description = m.alias.Description
	d.Back = to(link("functions", m.app, m.name), "tab", "versions")
	d.Command = covey("alias set", m.function, m.alias.Name, change.Version)
	done := fmt.Sprintf("Sent all calls of %s to version %d.", m.function, change.Version)
	if change.Other != 0 {
		d.Command = d.Command.flags("split", fmt.Sprint(change.Other, "=", change.OtherWeight))
		done = fmt.Sprintf("Sent %s of the calls of %s to version %d.", share(change.OtherWeight), m.function, change.Other)
	}
	d.Warning = m.brokenWarning(m.app, map[string]uint64{m.name: cmp.Or(change.Other, change.Version)})
	d.run = func(ctx context.Context) (string, error) {
		_, err := m.api.PutAlias(ctx, m.app, m.name, m.alias.Name, change, m.alias.Revision)
		return done, err
	}
	return &d
}

func planRollback(r *request) (*dialog, error) {
	m, err := r.openAlias()
	if err != nil {
		return nil, err
	}
	target := cmp.Or(r.params.number("to"), m.alias.Previous)
	if target == 0 {
		return nil, stale("%s has no version to return to", m.function)
	}
	subject, alias := m.function, ""
	if m.alias.Name != "live" {
		alias = m.alias.Name
		subject = fmt.Sprintf("the alias %s of %s", alias, m.function)
	}
	return &dialog{
		Verb: "Roll back", Question: fmt.Sprintf("Roll %s back to version %d?", subject, target), Seen: fmt.Sprint(target),
		Effect:  fmt.Sprintf("Now %s. Afterwards version %d gets all calls of %s. No version is deleted.", routing(m.alias), target, subject),
		Warning: r.brokenWarning(m.app, map[string]uint64{m.name: target}),
		Command: covey("rollback", m.function).flags("alias", alias, "to", target), Back: link("functions", m.app, m.name),
		run: func(ctx context.Context) (string, error) {
			_, err := r.api.Rollback(ctx, m.app, m.name, wire.RollbackRequest{Alias: alias, Version: target})
			return fmt.Sprintf("Rolled %s back to version %d.", subject, target), err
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
	if percent == 100 || target == m.alias.Version {
		return m.dialog(dialog{
			Verb: "Switch", Question: fmt.Sprintf("Send all calls of %s to version %d?", m.function, target),
			Effect: fmt.Sprintf("Now %s. Calls that are running finish on their version.", routing(m.alias)),
		}, wire.AliasChange{Version: target}), nil
	}
	return m.dialog(dialog{
		Verb: "Shift traffic", Question: fmt.Sprintf("Send %d%% of the calls of %s to version %d?", percent, m.function, target),
		Effect: fmt.Sprintf("Now %s. Afterwards the rest go to version %d.", routing(m.alias), m.alias.Version),
	}, wire.AliasChange{Version: m.alias.Version, Other: target, OtherWeight: float64(percent) / 100}), nil
}

// openCanary is openAlias for an alias with two versions.
func (r *request) openCanary() (*aliasMove, error) {
	m, err := r.openAlias()
	if err == nil && m.alias.Other == 0 {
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
		Verb: "Promote", Question: fmt.Sprintf("Promote version %d of %s?", m.alias.Other, m.function),
		Effect: fmt.Sprintf("It gets all calls instead of %s. Version %d stays, and can go live again.", share(m.alias.OtherWeight), m.alias.Version),
	}, wire.AliasChange{Version: m.alias.Other}), nil
}

func planUndo(r *request) (*dialog, error) {
	m, err := r.openCanary()
	if err != nil {
		return nil, err
	}
	return m.dialog(dialog{
		Verb: "Undo", Question: fmt.Sprintf("Stop sending calls of %s to version %d?", m.function, m.alias.Other),
		Effect: fmt.Sprintf("Version %d gets all calls again. Version %d is not deleted.", m.alias.Version, m.alias.Other),
	}, wire.AliasChange{Version: m.alias.Version}), nil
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
	changed, err := r.changedVersions(app, all[0].Number, target)
	if err != nil {
		return nil, err
	}
	return &dialog{
		Warning: r.brokenWarning(app, changed),
		Verb:    "Roll back", Question: fmt.Sprintf("Return %s from release %d to release %d?", app, all[0].Number, target), Plan: plan, Seen: plan.Base,
		Effect:  "Its versions, routes and other triggers return at once. Newer triggers are paused, and no data is deleted.",
		Command: covey("rollback").flags("app", app, "to", target), Back: to(link("releases"), "app", app),
		run: func(ctx context.Context) (string, error) {
			_, err := r.api.RollbackApp(ctx, app, wire.AppRollback{To: target, Base: plan.Base})
			return fmt.Sprintf("Returned app %s to release %d.", app, target), err
		},
	}, nil
}

// changedVersions returns the versions that one release has and another lacks, by function.
func (r *request) changedVersions(app string, from, to uint64) (map[string]uint64, error) {
	present, err := r.api.Release(r.Context(), app, fmt.Sprint(from))
	if err != nil {
		return nil, err
	}
	target, err := r.api.Release(r.Context(), app, fmt.Sprint(to))
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(target.Versions, func(function string, n uint64) bool { return present.Versions[function] == n })
	return target.Versions, nil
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
		change, done := r.api.ResumeTrigger, "Resumed"
		if pause {
			d.Verb, d.Effect = "Pause", fmt.Sprintf("It stops calling %s until you resume it.", function)
			change, done = r.api.PauseTrigger, "Paused"
		}
		d.Question = fmt.Sprintf("%s the trigger %s?", d.Verb, name)
		d.Command = covey("trigger "+strings.ToLower(d.Verb), name)
		d.run = func(ctx context.Context) (string, error) {
			_, err := change(ctx, t.App, t.Name)
			return fmt.Sprintf("%s the trigger %s.", done, name), err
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
	q := wire.ExecutionQuery{Function: f.Name, Status: r.params.Get("status"), Group: r.params.Get("group")}
	if q.Status == "" {
		return nil, notFound("the address names no status")
	}
	shows := covey("execution resume", f.App+"/"+f.Name).flags("version", "live")
	b, err := r.changeExecutions(q, r.now, shows, func(ctx context.Context, name string) error { return r.repair(ctx, f, name) })
	if err != nil {
		return nil, err
	}
	b.key += fmt.Sprint(" on ", f.Live) // after a deploy, the answer names nothing
	d := &dialog{Verb: "Resume all", Effect: repairEffect, Back: to(link("executions", f.App, f.Name), "group", q.Group)}
	return r.inBatches(d, "Resume", "Resumed", describe(wire.Selector{Group: q.Group})+fmt.Sprint(" on version ", f.Live), b)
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
		done := "Stopped draining " + node.Name + "."
		if drain {
			d.Verb = "Drain"
			d.Command = covey("node drain", name)
			done = "Began to drain " + node.Name + "."
			d.Effect = "It finishes its calls and takes no new ones. The other nodes take over its functions."
			if !slices.ContainsFunc(all, func(n wire.NodeStatus) bool { return n.ID != node.ID && n.Alive && !n.Draining }) {
				d.Effect = "It finishes its calls and takes no new ones."
				d.Seen = "last"
				d.Warning = "No other node takes calls. Every call will be refused, and background work will wait."
			}
		}
		d.Question = fmt.Sprintf("%s the node %s?", d.Verb, node.Name)
		d.run = func(ctx context.Context) (string, error) { return done, r.api.Drain(ctx, node.ID, drain) }
		return d, nil
	}
}
