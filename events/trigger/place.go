package trigger

import (
	"cmp"
	"math"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/runtimeinfo"
)

// placePolicy lets only the nodes that may run a message's version lease it.
func (b *Bindings) placePolicy(view *state.View, t *clusterpb.Trigger, rule *dispatch.Rule, p *events.Policy) {
	if rule.Function == "" {
		return
	}
	app := state.AppName(rule.App)
	name := state.FunctionName(rule.Function)
	f := view.Owner(app, name)
	first, _ := view.Resolve(app, name, rule.Qualifier, 0)
	second, _ := view.Resolve(app, name, rule.Qualifier, 1)
	p.Mixed = first != second || t.GetAsync() != nil && f != nil && len(f.Versions) > 1 // a call may name any version
	p.Place = func(s *eventspb.Stored) events.Placement {
		qualifier, key, draw := rule.Route(s.GetMessage(), s.GetAttempt())
		v, err := b.view().Resolve(app, name, qualifier, state.Pick(state.KeyHash(rule.App, rule.Function, cmp.Or(key, draw))))
		if err != nil { // any node can report the error
			return events.Placement{}
		}
		var p events.Placement
		if !v.Config.GetDurable() { // any node can start an execution
			p = b.placement(v)
			p.Timeout = v.Timeout()
			if dispatch.Watched(s.GetMessage()) && v.TimeoutIsDefault() {
				p.Timeout = max(p.Timeout, state.MapTimeout(b.view().App(app)))
			}
		}
		p.SingleAttempt = t.GetRetry().GetAttempts() == 1
		if isFixedPool(t) {
			p.Timeout = 0
		}
		p.Rate = b.rate(v)
		return p
	}
}

// WindowTimeout implements dispatch.Config.WindowTimeout.
func (b *Bindings) WindowTimeout(queue string) time.Duration {
	view := b.view()
	t, _ := b.trigger(view, queue)
	if t == nil || isFixedPool(t) {
		return 0
	}
	rule := b.bindOnce(view, t).rule
	if rule == nil {
		return 0
	}
	v, err := view.Resolve(state.AppName(rule.App), state.FunctionName(rule.Function), rule.Qualifier, 0)
	if err != nil || v.Config.GetDurable() { // starting an execution calls nothing
		return 0
	}
	return v.Timeout()
}

// placeDurable is Policy.Place for the messages of durable executions.
func (b *Bindings) placeDurable(s *eventspb.Stored) events.Placement {
	app, name, number := dispatch.Runs(s.GetMessage())
	v, err := b.view().Resolve(state.AppName(app), state.FunctionName(name), number, 0)
	if err != nil {
		return events.Placement{}
	}
	kind, _, _, _ := events.Split(s.GetQueue())
	p := b.placement(v)
	if !v.Config.GetDurable() || kind == events.KindRun { // starting another execution calls nothing
		p.Timeout = v.Timeout()
	}
	if kind != events.KindRun { // a replay's execution has been admitted
		p.Rate = b.rate(v)
	}
	return p
}

// rate returns the rate of a version's task or function.
func (b *Bindings) rate(v *state.Version) events.Rate {
	rate, of := b.view().RateOf(v)
	return events.Rate{Function: of, PerSecond: rate.GetPerSecond(), Burst: int(rate.GetBurst())}
}

// placement returns where a version's events may run.
func (b *Bindings) placement(v *state.Version) events.Placement {
	if runtimeinfo.Of(v.Config.GetRuntime()).Code == runtimeinfo.Site { // any node can refuse the call
		return events.Placement{}
	}
	return events.Placement{Version: v.Key, Slots: func(node string) int {
		view := b.view()
		m := view.Member(state.NodeID(node))
		switch {
		case !m.Runs(view, v) || m.Draining:
			return 0
		case v.IsJob():
			return jobSlots(view, v, m)
		}
		return math.MaxInt
	}}
}
