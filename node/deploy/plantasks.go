package deploy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/node/client/wire"
)

// Only a start can list a version's tasks. So a plan that has yet to stage such a version is provisional: it assumes
// that no name is lost. The plan of the release itself names the versions, and knows their tasks.

// ownerOf returns the function that has had a name before the release, for itself or for a task. It returns the name if none has.
func (p *planner) ownerOf(name string) string {
	if f := p.Before.Owner(p.app, state.FunctionName(name)); f != nil {
		return string(f.Name)
	}
	return name
}

// arriving returns the function of each name that the versions which go live have. Plan all functions first.
func (p *planner) arriving() map[string]string {
	owners := map[string]string{}
	for _, staged := range p.Staged {
		owners[staged.GetName()] = staged.GetName()
	}
	for _, live := range p.Commit.GetVersions() {
		for _, number := range []uint64{live.GetVersion(), live.GetOther()} {
			if v := p.Version(live.GetFunction(), number); v != nil {
				for _, entry := range v.Entries() {
					owners[string(entry.Name())] = live.GetFunction()
				}
			}
		}
	}
	return owners
}

// taskSchedules returns a trigger for each task that has a schedule, by its name. Plan all functions first.
func (p *planner) taskSchedules(spec *wire.AppSpec) map[string]wire.TriggerSpec {
	schedules := map[string]wire.TriggerSpec{}
	for function, number := range p.Versions {
		for _, task := range p.Version(function, number).Tasks {
			if schedule, ok := scheduleOf(task.Task); ok {
				schedules[trigger.ScheduleName(task.Task.GetName())] = schedule
			}
		}
	}
	if !p.Provisional {
		return schedules
	}
	for _, t := range p.Before.Triggers(p.app) {
		covered := spec.Only == "" || p.ownerOf(t.GetFunction()) == spec.Only
		if _, known := schedules[t.GetName()]; covered && !known && isTaskSchedule(t) {
			schedules[t.GetName()] = SpecOfTrigger(state.DefinitionOf(t))
		}
	}
	return schedules
}

func isTaskSchedule(t *clusterpb.Trigger) bool {
	return t.GetSchedule() != nil && t.GetName() == trigger.ScheduleName(t.GetFunction())
}

// assumeTasks returns the deploys of a provisional plan. One of them has a task for each name that triggers call, and that would be missing.
func (p *planner) assumeTasks() []*clusterpb.Deploy {
	i := slices.IndexFunc(p.Staged, func(d *clusterpb.Deploy) bool { return expectsTasks(d.GetConfig()) })
	if i < 0 {
		return p.Staged
	}
	known := p.arriving()
	for _, f := range p.Before.Functions(p.app) {
		if !p.changes(f.Name) {
			for _, entry := range f.LiveEntries() {
				known[string(entry.Name())] = string(f.Name)
			}
		}
	}
	triggers := p.Before.Triggers(p.app)
	for _, put := range p.Commit.GetPuts() {
		triggers = append(triggers, put.GetResource().GetTrigger())
	}
	assuming := proto.CloneOf(p.Staged[i])
	cfg := assuming.GetConfig()
	for _, t := range triggers {
		if name := t.GetFunction(); name != "" && known[name] == "" {
			known[name] = assuming.GetName()
			cfg.DeclaredTasks = append(cfg.DeclaredTasks, &clusterpb.Task{Name: name})
		}
	}
	slices.SortFunc(cfg.DeclaredTasks, func(a, b *clusterpb.Task) int { return cmp.Compare(a.GetName(), b.GetName()) })
	return slices.Replace(slices.Clone(p.Staged), i, i+1, assuming)
}

// changes reports whether the release gives a function other live versions, or removes it.
func (p *planner) changes(function state.FunctionName) bool {
	staged := slices.ContainsFunc(p.Staged, func(d *clusterpb.Deploy) bool { return d.GetName() == string(function) })
	return staged || slices.ContainsFunc(p.Commit.GetVersions(), func(v *clusterpb.LiveVersion) bool { return v.GetFunction() == string(function) })
}

// tasks adds a step for each name that moves to another function, and for each task that a function which stays loses.
func (p *planner) tasks() {
	if p.Provisional {
		return
	}
	arriving := p.arriving()
	for _, f := range p.Before.Functions(p.app) {
		if !p.changes(f.Name) {
			continue
		}
		removed := slices.ContainsFunc(p.Commit.GetVersions(), func(v *clusterpb.LiveVersion) bool { return v.GetFunction() == string(f.Name) && v.GetVersion() == 0 })
		for _, entry := range f.LiveEntries() {
			switch name := string(entry.Name()); arriving[name] {
			case string(f.Name):
			case "":
				if !removed {
					p.step(wire.PlanStep{Action: "removed", Kind: "task", Name: name, Deletes: p.stranded(entry)}, "")
				}
			default:
				p.checkMove(name, string(f.Name), arriving[name])
				p.step(wire.PlanStep{Action: "changed", Kind: "task", Name: name, Changes: []wire.Change{{Setting: "function", From: string(f.Name), To: arriving[name]}}}, "")
			}
		}
	}
}

// stranded describes the calls that lose their function or task, or returns "" if there are none.
func (p *planner) stranded(entry *state.Version) string {
	kind := "function"
	if entry.Task != nil {
		kind = "task"
	}
	// The queue outlives the function, so the plan must not promise to delete it.
	waiting, dead := p.count(events.Name(events.KindAsync, p.App, string(entry.Name())), nil)
	if waiting+dead == 0 {
		return ""
	}
	return fmt.Sprintf("the %s that runs the calls in async/%s (%d waiting, %d dead), which stay as dead letters", kind, entry.Name(), waiting, dead)
}

// checkMove refuses to move a name to another function while anything names one of the first function's versions or aliases for it.
func (p *planner) checkMove(name, from, to string) {
	refuse := func(who, qualifier, remedy string) {
		p.bad("%s cannot move from function %s to %s, because %s names %[1]s:%[5]s, which would mean another version afterwards; %[6]s", name, from, to, who, qualifier, remedy)
	}
	qualifier, err := p.facts.Qualifier(events.Name(events.KindAsync, p.App, name))
	p.unavailable = cmp.Or(p.unavailable, err)
	if qualifier != "" {
		refuse("a waiting call", qualifier, "let such calls finish, or cancel them")
	}
	for _, old := range p.Before.Triggers(p.app) {
		t := p.afterwards(old)
		for _, qualifier := range qualifiersIn(old, name) {
			if slices.Contains(qualifiersIn(t, name), qualifier) {
				refuse("trigger "+old.GetName(), qualifier, "change that trigger")
			}
		}
	}
}

// afterwards returns the definition that a trigger has after the release, or nil.
func (p *planner) afterwards(t *clusterpb.Trigger) *clusterpb.Trigger {
	for _, put := range p.Commit.GetPuts() {
		if next := put.GetResource().GetTrigger(); next.GetName() == t.GetName() {
			return next
		}
	}
	if slices.ContainsFunc(p.Commit.GetDeletes(), func(d *clusterpb.Delete) bool { return d.GetResource().GetTrigger().GetName() == t.GetName() }) {
		return nil
	}
	return t
}

// qualifiersIn returns the versions and the aliases other than live by which a trigger, which may be nil, calls a name.
func qualifiersIn(t *clusterpb.Trigger, name string) (found []string) {
	targets := []string{t.GetFunction() + ":" + t.GetQualifier(), t.GetRoute().GetAuthorizer().GetFunction()}
	for _, to := range state.Destinations(t) {
		if to.GetKind() == "function" {
			targets = append(targets, to.GetName())
		}
	}
	for _, target := range targets {
		if called, qualifier, _ := strings.Cut(target, ":"); called == name && Pins(qualifier) {
			found = append(found, qualifier)
		}
	}
	return found
}

// Pins reports whether a qualifier names something other than the live version.
func Pins(qualifier string) bool { return qualifier != "" && qualifier != string(state.Live) }
