package trigger

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/internal/setting"
)

// groupSettings apply to the triggers whose messages can name a group.
func groupSettings(t *clusterpb.Trigger) setting.List {
	g := cmp.Or(t.PerGroup, new(clusterpb.GroupLimits))
	g.Rate = cmp.Or(g.Rate, new(clusterpb.Rate))
	t.PerGroup = g
	return setting.List{
		{Name: "perGroup.maxConcurrency", Value: &g.MaxConcurrency, Min: 1, Max: 1_000_000, Help: "maximum number of calls in progress for each group, across the cluster"},
		{Name: "perGroup.rate", Value: &g.Rate.PerSecond, Max: 1_000_000, Help: "maximum calls per second for each group, across the cluster"},
		{Name: "perGroup.burst", Value: &g.Rate.Burst, Min: 1, Max: 1_000_000, Help: "number of a group's calls that its rate admits at once"},
	}
}

// dropEmptyGroupLimits keeps a trigger without such limits readable by the builds that know none.
func dropEmptyGroupLimits(t *clusterpb.Trigger) {
	if groupLimits(t) == (events.GroupLimits{}) {
		t.PerGroup = nil
	}
}

func groupLimits(t *clusterpb.Trigger) events.GroupLimits {
	g := t.GetPerGroup()
	return events.GroupLimits{
		MaxConcurrency: int(g.GetMaxConcurrency()), Rate: events.Rate{PerSecond: g.GetRate().GetPerSecond(), Burst: int(g.GetRate().GetBurst())},
	}
}

func checkGroupLimits(t *clusterpb.Trigger) error {
	if rate := groupLimits(t).Rate; rate.Burst > 0 && rate.PerSecond == 0 {
		return errors.New("perGroup.burst needs perGroup.rate")
	}
	return nil
}

// checkGroupSource refuses limits that nothing would enforce, because a server outside the cluster delivers the messages.
func checkGroupSource(view *state.View, t *clusterpb.Trigger) error {
	source := view.Source(state.SourceKey{Kind: state.QueueSource, App: state.AppName(t.GetApp()), Name: t.GetSource().GetName()})
	if t.GetPerGroup() != nil && source.GetConnection() != "" {
		return fmt.Errorf("perGroup cannot apply to queue %s, because connection %s keeps its messages", source.GetName(), source.GetConnection())
	}
	return nil
}
