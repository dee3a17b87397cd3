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
//
// A trigger succeeds an old one with which it shares at least two of three things: its source, its function and
// its name. If several qualify, the same source counts first, and then how many of function, name and filter are the same.

// What a trait that two triggers share adds to their likeness. No two sets of traits have the same sum.
const (
	sourceWeight   = 10
	functionWeight = 4
	nameWeight     = 3
	filterWeight   = 2
	maxLikeness    = sourceWeight + functionWeight + nameWeight + filterWeight
)

// traits is what succession compares of a trigger.
type traits struct {
	trigger                        *clusterpb.Trigger
	source, function, name, filter string
	// identity, unless it is empty, qualifies a trigger by itself; see [planner.identityOf].
	identity string
}

// likeness returns a number up to maxLikeness, or 0 if a cannot succeed b.
func (a *traits) likeness(b *traits) (sum int) {
	shared := 0
	if a.source == b.source {
		shared++
		sum += sourceWeight
	}
	if a.function == b.function {
		shared++
		sum += functionWeight
	}
	if a.name == b.name {
		shared++
		sum += nameWeight
	}
	if a.filter == b.filter {
		sum += filterWeight
	}
	sameIdentity := a.identity != "" && a.identity == b.identity
	if shared >= 2 || sameIdentity {
		return sum
	}
	return 0
}

// match pairs wanted triggers with their predecessors among the present ones. It also returns the unpaired present ones.
func (p *planner) match(present, wanted []*clusterpb.Trigger) (predecessors map[*clusterpb.Trigger]*clusterpb.Trigger, rest []*clusterpb.Trigger) {
	predecessors = map[*clusterpb.Trigger]*clusterpb.Trigger{}
	free := p.traitsOf(present)
	successors := p.traitsOf(wanted)
	for likeness := maxLikeness; likeness > 0; likeness-- {
		for _, t := range successors {
			if predecessors[t.trigger] != nil {
				continue
			}
			if i := slices.IndexFunc(free, func(old *traits) bool { return t.likeness(old) == likeness }); i >= 0 {
				predecessors[t.trigger] = free[i].trigger
				free = slices.Delete(free, i, i+1)
			}
		}
	}
	for _, old := range free {
		rest = append(rest, old.trigger)
	}
	return predecessors, rest
}

func (p *planner) traitsOf(triggers []*clusterpb.Trigger) (all []*traits) {
	for _, t := range triggers {
		all = append(all, &traits{
			trigger: t, source: sourceOf(t), function: state.OutputOf(t), name: t.GetName(), filter: filterOf(t), identity: p.identityOf(t),
		})
	}
	return all
}

// identityOf returns what identifies a trigger even if two of its traits change at once, or "".
func (p *planner) identityOf(t *clusterpb.Trigger) string {
	switch {
	case state.InputOf(t) == "": // a route or a schedule has no position that it could get wrong
		return "name " + t.GetName()
	case queueOf(t) != "": // a queue has only one consumer
		return "queue " + queueOf(t)
	case p.rollsBack():
		return p.lineageOf(t)
	default:
		return p.replacementOf(t)
	}
}

// lineageOf identifies a trigger through all its renames, for a rollback.
func (p *planner) lineageOf(t *clusterpb.Trigger) string {
	if present := t == p.Before.Trigger(p.app, t.GetName()); !present {
		stored := p.Before.Release(p.app, p.Restores).GetTriggers()
		t = stored[slices.IndexFunc(stored, func(s *clusterpb.Trigger) bool { return s.GetName() == t.GetName() })]
	}
	return "backlog " + state.BacklogOf(t) + " " + state.InputOf(t)
}

// replacementOf identifies the events of a trigger whose function this deploy removes or adds, and returns "" for
// others. Two such triggers look like a rename of both function and trigger, which the user must confirm.
func (p *planner) replacementOf(t *clusterpb.Trigger) string {
	if p.rollsBack() || !hasPosition(t) {
		return ""
	}
	declared := p.Commit.GetRelease().GetDeclared()
	existed := p.Before.Function(p.app, state.FunctionName(t.GetFunction())) != nil
	comesOrGoes := len(declared) > 0 && existed != slices.Contains(declared, t.GetFunction())
	if !comesOrGoes && p.replaced == nil {
		return ""
	}
	return "events " + state.InputOf(t) + " " + filterOf(t)
}

// takeover describes what a deploy must confirm if t shares only its source with old. Otherwise it returns "".
func (p *planner) takeover(old, t *clusterpb.Trigger) string {
	related := old.GetName() == t.GetName() || state.OutputOf(old) == state.OutputOf(t)
	if related || p.replacementOf(old) == "" || p.replaced != nil { // to name the replaced function is to confirm it
		return ""
	}
	return fmt.Sprintf("trigger %s with %s, so that %s gets the position and backlog of %s", old.GetName(), t.GetName(), t.GetFunction(), old.GetFunction())
}

// sourceOf identifies where a trigger's events come from, be it a source, a schedule or a route.
func sourceOf(t *clusterpb.Trigger) string {
	route := t.GetRoute()
	return fmt.Sprintf("%q", []any{state.InputOf(t), t.GetSchedule().GetExpression(), route.GetMethod(), route.GetDomains(), route.GetPath()})
}

// workOf identifies where a trigger's events come from, and where they go.
func workOf(t *clusterpb.Trigger) string { return sourceOf(t) + " " + state.OutputOf(t) }

// filterOf identifies the events that a trigger selects.
func filterOf(t *clusterpb.Trigger) string {
	return fmt.Sprintf("%q", []any{t.GetPattern(), t.GetPrefix(), t.GetSuffix(), t.GetChanges(), t.GetDocumentEvent()})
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

// resume handles a trigger that is new to its source. If an earlier release removed it, it continues from where it stopped.
func (p *planner) resume(t *clusterpb.Trigger, step *wire.PlanStep) {
	r, ended := p.endOf(t)
	if ended == nil {
		return
	}
	if ended.GetPaused() {
		t.PausedByHand = true
		t.Paused = true
	}
	deletedWithFunction := t.GetFunction() != "" && state.LiveIn(r, t.GetFunction()) == nil
	if r.GetByHand() && !deletedWithFunction && !p.rollsBack() {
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
			matches := ended.GetInput() == input && (sameWork || returns)
			if !matches {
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
