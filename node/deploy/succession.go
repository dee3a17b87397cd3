package deploy

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/client/wire"
)

// This file decides which trigger continues the work of which, and so gets its position, backlog and pause.

// match pairs wanted triggers with their predecessors among the present ones. It also returns the rest of those.
func (p *planner) match(present, wanted []*clusterpb.Trigger) (map[*clusterpb.Trigger]*clusterpb.Trigger, []*clusterpb.Trigger) {
	type trig = *clusterpb.Trigger
	// Each pass pairs equal keys, from the closest likeness to the loosest. An empty key matches nothing.
	passes := []func(trig) string{
		func(t trig) string { return t.GetName() + " " + workOf(t) },
		func(t trig) string { return workOf(t) + " " + filterOf(t) },
		func(t trig) string { return t.GetName() + " " + state.InputOf(t) },
		workOf,
		p.lineageOf,
		queueOf,
		func(t trig) string { return t.GetName() + " " + state.OutputOf(t) },
		p.replacementOf,
	}
	predecessors := map[trig]trig{}
	left := slices.Clone(present)
	for _, keyOf := range passes {
		free := map[string][]trig{}
		taken := map[trig]bool{}
		for _, old := range left {
			free[keyOf(old)] = append(free[keyOf(old)], old)
		}
		delete(free, "")
		for _, t := range wanted {
			if key := keyOf(t); predecessors[t] == nil && len(free[key]) > 0 {
				predecessors[t] = free[key][0]
				taken[free[key][0]] = true
				free[key] = free[key][1:]
			}
		}
		left = slices.DeleteFunc(left, func(old trig) bool { return taken[old] })
	}
	return predecessors, left
}

// lineageOf identifies a trigger through all its renames, for a rollback. It returns "" in a deploy.
func (p *planner) lineageOf(t *clusterpb.Trigger) string {
	if !p.rollsBack() || !hasPosition(t) {
		return ""
	}
	if present := t == p.Before.Trigger(p.app, t.GetName()); !present {
		stored := p.Before.Release(p.app, p.Restores).GetTriggers()
		t = stored[slices.IndexFunc(stored, func(s *clusterpb.Trigger) bool { return s.GetName() == t.GetName() })]
	}
	return state.BacklogOf(t) + " " + state.InputOf(t)
}

// replacementOf identifies the events of a trigger whose function this deploy removes or adds, and returns "" for
// others. Two such triggers look like a rename of both function and trigger, which the user must confirm.
func (p *planner) replacementOf(t *clusterpb.Trigger) string {
	declared := p.Commit.GetRelease().GetDeclared()
	if p.rollsBack() || len(declared) == 0 || !hasPosition(t) {
		return ""
	}
	existed := p.Before.Function(p.app, state.FunctionName(t.GetFunction())) != nil
	if existed == slices.Contains(declared, t.GetFunction()) {
		return ""
	}
	return state.InputOf(t) + " " + filterOf(t)
}

// takeover describes what a deploy must confirm if t shares only its source with old. Otherwise it returns "".
func (p *planner) takeover(old, t *clusterpb.Trigger) string {
	related := old.GetName() == t.GetName() || state.OutputOf(old) == state.OutputOf(t)
	if related || p.replacementOf(old) == "" {
		return ""
	}
	return fmt.Sprintf("trigger %s with %s, so that %s gets the position and backlog of %s", old.GetName(), t.GetName(), t.GetFunction(), old.GetFunction())
}

// workOf identifies where a trigger's events come from, and where they go.
func workOf(t *clusterpb.Trigger) string {
	route := t.GetRoute()
	return fmt.Sprintf("%q", []any{state.InputOf(t), t.GetSchedule().GetExpression(), route.GetMethod(), route.GetDomains(), route.GetPath(), state.OutputOf(t)})
}

// filterOf identifies the events that a trigger selects.
func filterOf(t *clusterpb.Trigger) string {
	return fmt.Sprintf("%q", []any{t.GetPattern(), t.GetPrefix(), t.GetSuffix(), t.GetChanges()})
}

// queueOf returns the queue that a trigger consumes, which only one may, or "".
func queueOf(t *clusterpb.Trigger) string {
	if t.GetSource().GetKind() != string(state.QueueSource) {
		return ""
	}
	return t.GetSource().GetName()
}

// hasPosition reports whether a trigger reads its source at a position of its own.
func hasPosition(t *clusterpb.Trigger) bool { return state.InputOf(t) != "" && queueOf(t) == "" }

// Inherit gives the definition t the backlog, position and pause of old, or an unused backlog if old
// is nil. It also takes the pause of the trigger whose name it has. reserved, which may be nil,
// holds the names of the other triggers that are about to be written.
func Inherit(view *state.View, old, t *clusterpb.Trigger, reserved map[string]bool) {
	app := state.AppName(t.GetApp())
	if old.GetPausedByHand() || view.Trigger(app, t.GetName()).GetPausedByHand() {
		t.PausedByHand = true
		t.Paused = true
	}
	if old == nil {
		for n := 0; view.BacklogTrigger(app, state.BacklogOf(t)) != nil || reserved[t.GetBacklog()]; n++ {
			t.Backlog = fmt.Sprintf("%.50s-%08x", t.GetName(), crc32.ChecksumIEEE(fmt.Append(nil, t.GetName(), n)))
		}
		return
	}
	if state.BacklogOf(old) != t.GetName() {
		t.Backlog = state.BacklogOf(old)
	}
	if state.InputOf(old) == state.InputOf(t) {
		t.BoundUnixMs = old.GetBoundUnixMs()
		t.ResumeUnixMs = old.GetResumeUnixMs()
	}
}

// resume lets a trigger that is new to its source continue where a release has ended it, if one has.
func (p *planner) resume(t *clusterpb.Trigger, step *wire.PlanStep) {
	r, ended := p.endOf(t)
	if ended == nil {
		return
	}
	if ended.GetPaused() {
		t.PausedByHand = true
		t.Paused = true
	}
	withFunction := t.GetFunction() != "" && state.LiveIn(r, t.GetFunction()) == nil
	if r.GetByHand() && !withFunction && !p.rollsBack() {
		step.Overwrites = cmp.Or(step.Overwrites, "the deletion of trigger "+ended.GetName()+" by hand")
	}
	if !hasPosition(t) {
		return
	}
	stoodIn := func(other *clusterpb.Trigger) bool {
		return workOf(other) == workOf(t) && filterOf(other) == filterOf(t)
	}
	if slices.ContainsFunc(p.Before.Triggers(p.app), stoodIn) {
		t.ResumeUnixMs = p.now.UnixMilli()
		return
	}
	t.ResumeUnixMs = r.GetCreatedUnixMs()
	p.warn("trigger %s gets the events that its source has kept since release %s removed it, even if another function has had them; for earlier ones, see `covey trigger replay`",
		t.GetName(), r.GetName())
}

// endOf returns the release that last ended a trigger's work, unless another trigger has taken that up since.
func (p *planner) endOf(t *clusterpb.Trigger) (*clusterpb.Release, *clusterpb.EndedTrigger) {
	input := state.InputOf(t)
	for _, r := range p.history {
		for _, ended := range r.GetEnded() {
			sameWork := input != "" && ended.GetOutput() == state.OutputOf(t)
			returns := ended.GetName() == t.GetName() && (p.rollsBack() || !hasPosition(t)) // its function may have been renamed
			if ended.GetInput() != input || !sameWork && !returns {
				continue
			}
			resumed := func(other *clusterpb.Trigger) bool {
				return other.GetResumeUnixMs() == r.GetCreatedUnixMs() && workOf(other) == workOf(t)
			}
			if ended.GetName() != t.GetName() && slices.ContainsFunc(p.Before.Triggers(p.app), resumed) {
				return nil, nil
			}
			return r, ended
		}
	}
	return nil, nil
}
