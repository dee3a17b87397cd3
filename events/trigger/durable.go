package trigger

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
)

// durablePolicy returns the policy for one of a durable function's own queues. Losing a message
// would strand its execution, so none runs out of attempts.
func (b *Bindings) durablePolicy(view *state.View, kind events.Kind, app, function string) events.Policy {
	p := events.Policy{Serve: true, Attempts: math.MaxInt, MaxInFlight: max(view.MemberCount(), 1) * forwardsPerNode}
	if kind != events.KindTimer {
		p.Place = b.placeDurable
		p.Mixed = true
	}
	if kind == events.KindRun {
		p.MaxInFlight = defaultInFlight(view, &clusterpb.Trigger{App: app, Function: function})
	}
	if _, callee := events.CutCallee(function); callee != "" {
		app, name, _ := strings.Cut(callee, "/")
		t := view.AsyncTrigger(state.FunctionKey{App: state.AppName(app), Name: state.FunctionName(name)})
		p.PerGroup = groupLimits(t)
		p.MaxInFlight = cmp.Or(int(t.GetMaxConcurrency()), p.MaxInFlight)
	}
	return p
}

// startsExecutions reports whether a trigger's events may go to a durable version.
func startsExecutions(view *state.View, t *clusterpb.Trigger) bool {
	app := state.AppName(t.GetApp())
	name := state.FunctionName(t.GetFunction())
	if f := view.Owner(app, name); f != nil && t.GetAsync() != nil { // a message may name any version
		return slices.ContainsFunc(f.Versions, func(v *state.Version) bool { return v.Config.GetDurable() })
	}
	some, _ := view.Durable(app, name, t.GetQualifier())
	return some
}

// durableRule returns r, or an adapted copy if the trigger starts executions.
func durableRule(view *state.View, t *clusterpb.Trigger, r *dispatch.Rule) *dispatch.Rule {
	if r == nil || !startsExecutions(view, t) {
		return r
	}
	own := *r
	own.Durable = true
	return &own
}

// CheckDurable refuses the settings that would limit only the starts of executions, and not their steps.
func CheckDurable(view *state.View, t *clusterpb.Trigger) error {
	switch some, _ := view.Durable(state.AppName(t.GetApp()), state.FunctionName(t.GetFunction()), t.GetQualifier()); {
	case !some || t.GetPaused():
	case t.GetSchedule().GetNoOverlap():
		return errors.New("noOverlap cannot keep durable executions apart; remove it, and take a lock in the first step")
	case t.GetMaxConcurrency() > 0:
		return errors.New("a trigger's maxConcurrency cannot limit durable executions; set maxConcurrency on the function instead")
	case t.GetPerGroup() != nil:
		return errors.New("perGroup cannot limit durable executions, which leave the queue when they start; remove it")
	case t.GetDeadLetter() != nil:
		return errors.New("a failed execution cannot move to deadLetter; use onFailure, whose record has the input")
	}
	return nil
}
