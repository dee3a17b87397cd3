package inspect

import (
	"context"
	"encoding/json"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/node/client/wire"
)

// discountMaps takes the dead letters of running maps from the queues' counts. A map retries its inputs itself, so nobody should redrive them.
func (in *Inspector) discountMaps(ctx context.Context, queues []*eventspb.QueueInfo) {
	running := map[string]map[string][]string{} // groups by app and function
	for _, q := range queues {
		kind, app, function, _ := events.Split(q.GetQueue()) // the broker's names are always valid
		if kind != events.KindAsync || q.GetDead() == 0 {
			continue
		}
		if running[app] == nil {
			running[app] = in.runningMaps(ctx, app)
		}
		for _, group := range running[app][function] {
			found, _ := in.cfg.Events.Survey(ctx, &eventspb.SurveyRequest{Queues: []string{q.GetQueue()}, Group: group}) // after an error, they count
			q.Dead -= min(found.GetLetters(), q.GetDead())
		}
	}
}

// runningMaps returns the groups of an app's running maps, by function.
func (in *Inspector) runningMaps(ctx context.Context, app string) map[string][]string {
	groups := map[string][]string{}
	reports, _ := in.cfg.Events.Range(ctx, &eventspb.RangeRequest{Keyspace: events.Name(events.KindMap, app, ""), Reverse: true, Max: 1000}) // after an error, there are none
	for _, item := range reports.GetItems() {
		var report wire.MapReport
		if json.Unmarshal(item.GetValue(), &report) == nil && report.Alive(in.cluster.Clock().Now()) {
			groups[report.Function] = append(groups[report.Function], item.GetKey())
		}
	}
	return groups
}
