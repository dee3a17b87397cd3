package inspect

import (
	"fmt"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/node/client/wire"
)

// hangingAlerts names the queues whose events wait behind calls that only time out.
func hangingAlerts(view *state.View, queues []*eventspb.QueueInfo) (alerts []wire.Alert) {
	for _, q := range queues {
		hanging := time.Duration(q.GetHold().GetHangingMs()) * time.Millisecond
		if hanging == 0 || q.GetReady() == 0 {
			continue
		}
		kind, app, name := trigger.OwnerOf(view, q.GetQueue())
		if len(alerts) == maxDeadQueues {
			return append(alerts, wire.Alert{
				Severity: wire.Warning, Text: "more queues have calls that only time out",
				Remedy: "run `covey queue backlog` for each app, beginning with `--app " + app + "`",
			})
		}
		alerts = append(alerts, wire.Alert{
			Severity: wire.Warning,
			Text: fmt.Sprintf("%s/%s of app %s has waiting events (%d), and its calls have only timed out for %v",
				kind, name, app, q.GetReady(), hanging.Round(time.Second)),
			Remedy: "check what the function calls; if only some inputs hang, let the handler give up sooner, " +
				"or set `maxConcurrency` and `adaptive: false` on the trigger",
		})
	}
	return alerts
}
