package deploy

import (
	"slices"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
)

// scope is what a rollback may change: a function with its triggers and those of its tasks, or the whole app if function is empty.
type scope struct {
	function string
	tasks    map[string]bool
}

func (p *planner) scope(function string) scope {
	s := scope{function, map[string]bool{}}
	if f := p.Before.Function(p.app, state.FunctionName(function)); f != nil {
		for _, v := range f.Versions {
			for _, task := range v.Tasks {
				owner := p.Before.Owner(p.app, task.Name())
				s.tasks[string(task.Name())] = owner == nil || owner == f
			}
		}
	}
	return s
}

// RestoresApp reports whether a release is the rollback of a whole app. That of one function names it in Withdrawn.
func RestoresApp(r *clusterpb.Release) bool {
	return r.GetRestores() != 0 && len(r.GetWithdrawn()) == 0
}

func (s scope) covers(name string) bool {
	return s.function == "" || s.function == name || s.tasks[name]
}

// of returns the part of a release that s covers.
func (s scope) of(r *clusterpb.Release) *clusterpb.Release {
	if s.function == "" {
		return r
	}
	part := &clusterpb.Release{App: r.GetApp(), Name: r.GetName(), CreatedUnixMs: r.GetCreatedUnixMs()}
	if v := state.LiveIn(r, s.function); v != nil {
		part.Versions = append(part.Versions, v)
	}
	for _, t := range r.GetTriggers() {
		if s.covers(t.GetFunction()) {
			part.Triggers = append(part.Triggers, t)
		}
	}
	return part
}

// previous returns the default target of a rollback, or nil. history is newest first.
func (s scope) previous(history []*clusterpb.Release) *clusterpb.Release {
	for i := 1; i < len(history); i++ {
		r := history[i]
		if s.function != "" && s.sameIn(r, history[0]) { // only other functions have changed since
			continue
		}
		left := func(later *clusterpb.Release) bool { return s.rolledBack(r, later) }
		// A canary that has ended or grown has the version from which the user wants to get away.
		oldCanary := func(v *clusterpb.LiveVersion) bool {
			return v.GetOther() != 0 && !state.SameTraffic(v, state.LiveIn(history[0], v.GetFunction()))
		}
		if !slices.ContainsFunc(history[:i], left) && !slices.ContainsFunc(s.of(r).GetVersions(), oldCanary) {
			return r
		}
	}
	return nil
}

// sameIn reports whether a function has the same traffic and triggers in a release and in a later one. It ignores
// the added triggers that are paused, because a rollback leaves those behind.
func (s scope) sameIn(r, later *clusterpb.Release) bool {
	before := s.of(r).GetTriggers()
	after := slices.DeleteFunc(s.of(later).GetTriggers(), func(t *clusterpb.Trigger) bool {
		namesake := func(old *clusterpb.Trigger) bool { return old.GetName() == t.GetName() }
		return state.DefinitionOf(t).GetPaused() && !slices.ContainsFunc(before, namesake)
	})
	return state.SameTraffic(state.LiveIn(r, s.function), state.LiveIn(later, s.function)) && slices.EqualFunc(before, after, state.SameDefinition)
}

// rolledBack reports whether a later release has undone r within s. One that restores r stands for it from then on.
func (s scope) rolledBack(r, later *clusterpb.Release) bool {
	if RestoresApp(later) {
		return later.GetRestores() <= state.ReleaseNumber(r)
	}
	return slices.ContainsFunc(later.GetWithdrawn(), func(bad *clusterpb.LiveVersion) bool {
		if !s.covers(bad.GetFunction()) {
			return false
		}
		if later.GetRestores() != 0 {
			return later.GetRestores() < state.ReleaseNumber(r)
		}
		live := state.LiveIn(r, bad.GetFunction())
		return live.GetVersion() == bad.GetVersion() || live.GetOther() == bad.GetVersion()
	})
}
