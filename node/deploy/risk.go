package deploy

import (
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/node/client/wire"
)

// Risks describes the guarded routes that a change of an app opens, and the data that it deletes, as in
// "delete index byBuyer of table/orders". No rollback undoes either, so a user must confirm them.
func Risks(before, after *state.View, app state.AppName) (risks []string) {
	for _, o := range trigger.Openings(before, after, app) {
		risks = append(risks, "open "+o.String())
	}
	for _, h := range trigger.OpenHandlers(before, after, app) {
		risks = append(risks, "open "+h.String())
	}
	for _, loss := range losses(before, after, app) {
		risks = append(risks, "delete "+loss)
	}
	return risks
}

// losses describes the data that the new settings of an app's sources, connections and triggers delete.
func losses(before, after *state.View, app state.AppName) (all []string) {
	for _, s := range after.Sources(app, "") {
		if old := before.Source(state.SourceKeyOf(s)); old != nil && old != s {
			all = append(all, sourceLosses(old, s)...)
		}
	}
	for _, c := range state.List[*clusterpb.Connection](after, app) {
		if loss := connectionLoss(before, c); loss != "" {
			all = append(all, loss)
		}
	}
	for _, t := range after.Triggers(app) {
		if old := before.Trigger(app, t.GetName()); old != nil && leavesServer(before, old, t) {
			all = append(all, "the position of trigger "+t.GetName()+" on its server")
		}
	}
	return all
}

// MayHaveRisks reports whether a command can change a trigger, an alias, a source or a connection.
func MayHaveRisks(cmd *clusterpb.Command) bool {
	put := cmd.GetPut().GetResource()
	writes := put.GetTrigger() != nil || put.GetSource() != nil || put.GetConnection() != nil
	deletes := cmd.GetDelete().GetResource().GetTrigger() != nil || cmd.GetDelete().GetWithTriggers() || cmd.GetDeleteFunction().GetWithTriggers()
	moves := cmd.GetCommitRelease() != nil || cmd.GetPutAlias() != nil
	return writes || deletes || moves
}

// askAboutOpenings marks the steps that open a guarded route or handler. It needs the plan's result.
func (p *planner) askAboutOpenings() {
	stepOf := func(t *clusterpb.Trigger) int {
		return slices.IndexFunc(p.Steps, func(s wire.PlanStep) bool { return s.Kind == "trigger" && s.Name == t.GetName() })
	}
	mark := func(s *wire.PlanStep, opened string) {
		s.Overwrites = strings.TrimSuffix("the protection of "+opened+", and "+s.Overwrites, ", and ")
	}
	for _, o := range trigger.Openings(p.Before, p.After, p.app) {
		i := max(stepOf(o.Guarded), stepOf(o.Open))
		if i < 0 { // the guarded route has moved under a new name
			i = len(p.Steps)
			p.step(wire.PlanStep{Action: "changed", Kind: "trigger", Name: o.Open.GetName(), Access: accessOf(o.Open)}, "gets requests of "+o.Guarded.GetName())
		}
		mark(&p.Steps[i], o.String())
	}
	for _, h := range trigger.OpenHandlers(p.Before, p.After, p.app) {
		for i, s := range p.Steps {
			if s.Kind == "function" && s.Name == h.Function {
				mark(&p.Steps[i], h.String())
			}
		}
	}
}
