package deploy

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client/wire"
)

func (p *planner) parseTriggers(specs map[string]wire.TriggerSpec) (triggers []*clusterpb.Trigger) {
	for _, name := range slices.Sorted(maps.Keys(specs)) {
		in := specs[name]
		if t, err := trigger.Parse(p.App, name, in.Function, setting.StructOf(&in)); err != nil {
			p.bad("trigger %s: %v", name, err)
		} else {
			triggers = append(triggers, t)
		}
	}
	return triggers
}

// deployTriggers plans the triggers of spec, and removes the others that it covers.
func (p *planner) deployTriggers(spec *wire.AppSpec, wanted []*clusterpb.Trigger) {
	var covered []*clusterpb.Trigger
	for _, t := range p.Before.Triggers(p.app) {
		_, listed := spec.Triggers[t.GetName()]
		owner := p.ownerOf(t.GetFunction())
		switch foreign := spec.Only != "" && owner != spec.Only && !p.replaces(owner); {
		case foreign && listed:
			p.bad("trigger %s/%s already belongs to function %s; choose another name", p.app, t.GetName(), trigger.Target(t))
		case !foreign:
			covered = append(covered, t)
		}
	}
	predecessors, _ := p.match(covered, wanted) // a renamed trigger keeps its unknown settings too
	for i, t := range wanted {
		namesake := p.Before.Trigger(p.app, t.GetName())
		if kept, err := KeepTrigger(p.known, spec.Triggers[t.GetName()], t, cmp.Or(predecessors[t], namesake)); err != nil {
			p.bad("trigger %s: %v", t.GetName(), err)
		} else {
			wanted[i] = kept
		}
		p.fail(CheckSchedule(namesake, wanted[i], p.now))
	}
	for _, t := range p.triggers(covered, wanted) {
		goes := p.replaces(p.ownerOf(t.GetFunction())) || isTaskSchedule(t)
		if spec.Only != "" && !spec.Prune && !goes {
			stays := ""
			if accessOf(t) == "public" {
				stays = ", and stays public"
			}
			if !t.GetByHand() && !t.GetPaused() {
				p.Leftovers = append(p.Leftovers, t.GetName())
			}
			p.warn("trigger %s is not in covey.yaml%s; use --prune to delete it", t.GetName(), stays)
			continue
		}
		overwrites := p.madeByHand(t)
		if t.GetPausedByHand() { // a new trigger may do its work
			overwrites = "the pause of trigger " + t.GetName()
		}
		p.remove(state.Named[*clusterpb.Trigger](p.app, t.GetName()))
		p.step(wire.PlanStep{Action: "removed", Kind: "trigger", Name: t.GetName(), Deletes: p.unprocessed(t), Overwrites: overwrites}, "")
	}
}

// triggers plans the wanted definitions in place of the present triggers. It returns the present triggers that have
// no successor. If a wanted trigger takes the name of one, a deploy replaces it here, and only a rollback returns it.
func (p *planner) triggers(present, wanted []*clusterpb.Trigger) (others []*clusterpb.Trigger) {
	predecessors, unmatched := p.match(present, wanted)
	names := map[string]bool{}
	for _, t := range wanted {
		names[t.GetName()] = true
	}
	for _, t := range wanted {
		old := predecessors[t]
		namesake := p.Before.Trigger(p.app, t.GetName())
		if old != nil && !names[old.GetName()] {
			p.remove(state.Named[*clusterpb.Trigger](p.app, old.GetName()))
		}
		step := wire.PlanStep{Action: actionOf(old != nil), Kind: "trigger", Name: t.GetName(), Overwrites: cmp.Or(p.takeover(old, t), p.madeByHand(old))}
		displaced := slices.Contains(unmatched, namesake)
		switch {
		case displaced && p.rollsBack():
			others = append(others, namesake)
		case displaced:
			step.Deletes = p.unprocessed(namesake)
			step.Overwrites = cmp.Or(p.madeByHand(namesake), step.Overwrites)
		}
		if leavesServer(p.Before, old, t) {
			step.Deletes = p.unprocessed(old)
		}
		Inherit(p.Before, old, t, names)
		if !p.rollsBack() {
			ScreenRoute(p.Before, old, t)
		}
		if old == nil || state.InputOf(old) != state.InputOf(t) {
			p.resume(t, &step)
		}
		p.trigger(old, t, step)
	}
	return append(others, slices.DeleteFunc(unmatched, func(t *clusterpb.Trigger) bool { return names[t.GetName()] })...)
}

// trigger plans to replace old, which may be nil, with t.
func (p *planner) trigger(old, t *clusterpb.Trigger, step wire.PlanStep) {
	if t.GetPausedByHand() {
		p.warn("trigger %s stays paused until `covey trigger resume %s/%[1]s`", t.GetName(), p.app)
	}
	if old != nil {
		texts := func(t *clusterpb.Trigger) map[string]string {
			return map[string]string{"name": t.GetName(), "to": trigger.Target(t)}
		}
		step.Changes = append(settingChanges(trigger.Values(old), trigger.Values(t)), diff(texts(old), texts(t))...)
		if len(step.Changes) == 0 && reflect.DeepEqual(SpecOfTrigger(old), SpecOfTrigger(t)) {
			if p.madeByHand(old) == "" {
				return
			}
			step.Changes = adopted()
			step.Overwrites = ""
		}
	}
	p.domains(t)
	p.put(t, p.Before.Trigger(p.app, t.GetName()).GetRevision())
	step.Access = accessOf(t)
	from := trigger.Values(t)[0]
	p.step(step, strings.TrimSuffix(fmt.Sprint(from.Name, " ", from.Get(), " -> ", trigger.Target(t)), " -> "))
}

// accessOf returns the [wire.PlanStep.Access] of a trigger.
func accessOf(t *clusterpb.Trigger) string {
	switch {
	case t.GetRoute() == nil:
		return ""
	case trigger.NeedsCredentials(t):
		return "guarded"
	}
	return "public"
}

// SpecOfTrigger converts a trigger's settings to their API form, defaults included.
func SpecOfTrigger(t *clusterpb.Trigger) wire.TriggerSpec {
	spec := wire.TriggerSpec{Function: trigger.Target(t)}
	trigger.Values(t).CopyTo(&spec)
	return spec
}

// madeByHand describes a trigger that a deploy must not change without asking, or returns "".
func (p *planner) madeByHand(t *clusterpb.Trigger) string {
	if !t.GetByHand() || p.rollsBack() {
		return ""
	}
	return "what was set by hand in trigger " + t.GetName()
}

// domains plans the domains that a route needs.
func (p *planner) domains(t *clusterpb.Trigger) {
	assigned, err := p.facts.NewDomains(t)
	p.fail(err)
	for _, name := range assigned {
		if !slices.ContainsFunc(p.Commit.GetPuts(), func(put *clusterpb.Put) bool { return put.GetResource().GetDomain().GetName() == name }) {
			p.put(&clusterpb.Domain{Name: name, App: string(p.app)}, 0)
			p.step(wire.PlanStep{Action: "new", Kind: "domain", Name: name}, "")
		}
	}
	for _, name := range t.GetRoute().GetDomains() {
		if err == nil && p.Before.Domain(name).GetApp() != string(p.app) && !slices.Contains(assigned, name) {
			p.fail(errdefs.New(errdefs.ErrNotFound, fmt.Sprintf("app %s has no domain %s; ask an admin to run `covey domain create %[2]s --app %[1]s`", p.app, name)))
		}
	}
}

// verifyTriggers checks the triggers that op writes, or whose functions it changes, against the resulting state.
func (p *planner) verifyTriggers(op *clusterpb.CommitRelease) {
	for _, t := range p.After.Triggers(p.app) {
		written := t != p.Before.Trigger(p.app, t.GetName())
		moves := func(v *clusterpb.LiveVersion) bool { return v.GetFunction() == t.GetFunction() }
		// A release may remove or change a route's authorizer, and leave the route as it is.
		workedBefore := !written && !t.GetPaused() && trigger.CheckAuthorizer(p.Before, t) == nil
		if err := trigger.CheckAuthorizer(p.After, t); err != nil && workedBefore {
			p.bad("trigger %s: %v", t.GetName(), err)
		}
		if !written && !slices.ContainsFunc(op.GetVersions(), moves) {
			continue
		}
		if v, err := p.After.Resolve(p.app, state.FunctionName(t.GetFunction()), t.GetQualifier(), 0); err == nil && !written && !t.GetPaused() {
			if err := v.CheckCallable(); err != nil {
				p.bad("trigger %s: function %s: %v", t.GetName(), t.GetFunction(), err)
			}
		}
		warnings := DurableWarnings(p.After, t)
		if err := trigger.CheckDurable(p.After, t); err != nil {
			p.bad("trigger %s: %v", t.GetName(), err)
		}
		if written {
			if err := trigger.CheckAgainst(p.After, t); err != nil && !t.GetPaused() {
				p.fail(errdefs.New(errdefs.ErrConflict, "trigger "+t.GetName()+": "+err.Error()))
			}
			if err := trigger.CheckNew(p.After, t); err != nil && !p.rollsBack() {
				p.bad("trigger %s: %v", t.GetName(), err)
			}
			warnings = append(warnings, trigger.Warnings(p.After, t)...)
		}
		if p.Before.Trigger(p.app, t.GetName()) == nil {
			warnings = append(warnings, RetentionWarnings(p.After, t, state.StartOf(t), p.now)...)
		}
		for _, warning := range warnings {
			p.warn("trigger %s: %s", t.GetName(), warning)
		}
	}
}

// CheckSchedule refuses a new schedule that would never run. A one-time schedule that has run may
// stay in covey.yaml and be deployed again.
func CheckSchedule(old, t *clusterpb.Trigger, now time.Time) error {
	when := t.GetSchedule().GetExpression()
	isNew := when != "" && when != old.GetSchedule().GetExpression()
	if isNew && !t.GetPaused() && trigger.NextRun(t, now).IsZero() {
		return errdefs.New(errdefs.ErrInvalid, "schedule: "+when+" would never run; it is now "+now.UTC().Format(time.RFC3339))
	}
	return nil
}

// DurableWarnings describes the settings of a trigger that do less than they seem to for a durable function.
func DurableWarnings(view *state.View, t *clusterpb.Trigger) (all []string) {
	some, _ := view.Durable(state.AppName(t.GetApp()), state.FunctionName(t.GetFunction()), t.GetQualifier())
	if some && strings.Contains(t.GetRoute().GetPath(), "{") && trigger.Format(view, t) != "lambda" {
		all = append(all, "an execution gets only the request's body; for its path, query and headers, add format: lambda")
	}
	if some && deliversInOrder(view, t) {
		all = append(all, "executions start in the order of their events, but then run side by side; to finish events in order, use a function that is not durable")
	}
	return all
}

// deliversInOrder reports whether a plain function would get a trigger's events in order, whatever their senders do.
func deliversInOrder(view *state.View, t *clusterpb.Trigger) bool {
	switch state.SourceKind(t.GetSource().GetKind()) {
	case state.StreamSource, state.TableSource, state.BucketSource, state.PostgresSource:
		return true
	}
	return t.GetKafka() != nil || findSource(view, t).GetOrdered()
}

// RetentionWarnings warns if t should get events from a time that its source no longer covers. fromMs is a
// result of trigger.ParseStart.
func RetentionWarnings(view *state.View, t *clusterpb.Trigger, fromMs int64, now time.Time) []string {
	retention := time.Duration(findSource(view, t).GetRetentionMs()) * time.Millisecond
	oldest := now.Add(-retention)
	isTime := fromMs > 1
	if !isTime || retention == 0 || fromMs >= oldest.UnixMilli() {
		return nil
	}
	return []string{fmt.Sprintf("the events before %s may be gone, because the source's retention is %v", oldest.UTC().Format(time.RFC3339), retention)}
}

// findSource returns the source from which t takes events, or nil.
func findSource(view *state.View, t *clusterpb.Trigger) *clusterpb.Source {
	ref := t.GetSource()
	return view.Source(state.SourceKey{Kind: state.SourceKind(ref.GetKind()), App: state.AppName(t.GetApp()), Name: ref.GetName()})
}

// unprocessed describes what is lost with a trigger. One with a subscription can get an event at any
// moment, so an empty backlog proves nothing.
func (p *planner) unprocessed(t *clusterpb.Trigger) string {
	backlog := p.backlog("trigger/"+t.GetName(), events.TriggerQueue(t), t.GetSource())
	if backlog == "" && hasPosition(t) {
		return "any events that trigger/" + t.GetName() + " has not processed yet"
	}
	return backlog
}

// leavesServer reports whether t gives up the position that old has on the server of a connection.
func leavesServer(before *state.View, old, t *clusterpb.Trigger) bool {
	_, from := state.RemoteOf(old)
	source := findSource(before, old)
	remoteStream := source.GetKind() == string(state.StreamSource) && source.GetConnection() != ""
	onServer := from != nil || remoteStream
	return onServer && state.InputOf(old) != state.InputOf(t)
}

// backlog describes the events that wait in a queue, or in the source that feeds it. It returns "" if there are none.
func (p *planner) backlog(label, queue string, from *clusterpb.SourceRef) string {
	waiting, dead := p.count(queue, from)
	if waiting+dead == 0 {
		return ""
	}
	return fmt.Sprintf("the backlog of %s (%d waiting, %d dead)", label, waiting, dead)
}

// count counts the messages of a queue. from is the source that feeds it, or nil.
func (p *planner) count(queue string, from *clusterpb.SourceRef) (waiting, dead uint64) {
	found, err := p.facts.Inspect(queue)
	p.unavailable = cmp.Or(p.unavailable, err)
	waiting, dead = countIn(found, queue)
	if from != nil {
		found, err := p.facts.Inspect(events.Name(events.Kind(from.GetKind()), string(p.app), from.GetName()))
		p.unavailable = cmp.Or(p.unavailable, err)
		for _, stream := range found.GetStreams() {
			for _, cursor := range stream.GetCursors() {
				if cursor.GetQueue() == queue { // these are about to be copied to the queue
					waiting += stream.GetLast() - min(cursor.GetPosition(), stream.GetLast())
				}
			}
		}
	}
	return waiting, dead
}

func countIn(found *eventspb.InspectResponse, queue string) (waiting, dead uint64) {
	for _, q := range found.GetQueues() {
		if q.GetQueue() == queue {
			return q.GetReady() + q.GetDelayed() + q.GetLeased(), q.GetDead()
		}
	}
	return 0, 0
}
