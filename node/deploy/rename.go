package deploy

import (
	"fmt"
	"slices"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/client/wire"
)

// This file is about a single function that is deployed under a new name. Its file does not own the app, so the old
// function would stay, and both would get each event. The planner lists what the function may have been. The client, which
// sees the folders, narrows that down and asks the user.

// replacedFunction returns the function that a spec replaces, or nil.
func (p *planner) replacedFunction(spec *wire.AppSpec) *state.Function {
	if spec.Replaces == "" || spec.Replaces == spec.Only {
		return nil
	}
	if spec.Only == "" {
		p.bad("only a single function can replace another; the deploy of an app removes the functions that its file lacks")
		return nil
	}
	return p.Before.Function(p.app, state.FunctionName(spec.Replaces))
}

// replaces reports whether the plan of a single function takes over another function.
func (p *planner) replaces(function string) bool {
	return p.replaced != nil && string(p.replaced.Name) == function
}

// findPredecessors sets [wire.Plan.Predecessors] if a single function gets its first triggers.
func (p *planner) findPredecessors(spec *wire.AppSpec, wanted []*clusterpb.Trigger) {
	wanted = slices.DeleteFunc(slices.Clone(wanted), (*clusterpb.Trigger).GetPaused)
	own := slices.Collect(p.Before.FunctionTriggers(state.FunctionKey{App: p.app, Name: state.FunctionName(spec.Only)}))
	inUse := func(t *clusterpb.Trigger) bool { return !t.GetPaused() || t.GetPausedByHand() } // the rollback of a rename leaves paused ones
	if len(wanted) == 0 || slices.ContainsFunc(own, inUse) {
		return
	}
	for _, f := range p.Before.Functions(p.app) {
		from := p.last.GetOrigins()[string(f.Name)]
		if from == nil || from.GetProfile() != clip(spec.Profile) { // profiles are meant to run side by side
			continue
		}
		found := wire.Predecessor{Function: string(f.Name), Project: from.GetProject(), Folder: from.GetFolder()}
		for old := range p.Before.FunctionTriggers(f.Key()) {
			if old.GetPaused() {
				continue
			}
			found.Triggers = append(found.Triggers, old.GetName())
			repeats := func(t *clusterpb.Trigger) bool { return sameEvents(old, t) }
			if !old.GetByHand() && slices.ContainsFunc(wanted, repeats) {
				found.SameEvents = true
			}
		}
		if found.Triggers != nil {
			found.Identical = found.SameEvents && p.stagesCopyOf(f, spec.Functions[spec.Only].Env)
			p.Predecessors = append(p.Predecessors, found)
		}
	}
}

// sameEvents reports whether two triggers have one source. The asynchronous calls of two functions are not one.
func sameEvents(a, b *clusterpb.Trigger) bool {
	return sourceOf(a) == sourceOf(b) && sourceOf(a) != sourceOf(nil)
}

// stagesCopyOf reports whether the plan's new version, which has the variables env, equals the live one of a function.
func (p *planner) stagesCopyOf(f *state.Function, env map[string]string) bool {
	return len(p.Staged) == 1 && len(p.versionChanges(f.Version(f.Alias(state.Live).Version), p.Staged[0].GetConfig(), env)) == 0
}

// suggestReplacing adds a remedy to the error of a plan that may be a rename. A queue, a route and a trigger's name have only one owner.
func (p *planner) suggestReplacing(spec *wire.AppSpec, err error) error {
	for _, old := range p.Predecessors {
		namesake := func(name string) bool { _, listed := spec.Triggers[name]; return listed }
		if old.SameEvents || slices.ContainsFunc(old.Triggers, namesake) {
			return fmt.Errorf("%w; if %s is the new name of %s, deploy with --replaces %[3]s", err, spec.Only, old.Function)
		}
	}
	return err
}
