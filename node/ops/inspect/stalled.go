package inspect

import (
	"fmt"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/node/client/wire"
)

// stalledAfter is how long an event may be held back before the status names its queue.
const stalledAfter = 2 * time.Minute

// stalledAlerts names the queues whose events wait although nodes have room for them.
func stalledAlerts(view *state.View, queues []*eventspb.QueueInfo) (alerts []wire.Alert) {
	for _, q := range queues {
		cause, remedy := explainStall(q.GetHold())
		if cause == "" || q.GetReady() == 0 {
			continue
		}
		kind, app, name := trigger.OwnerOf(view, q.GetQueue())
		if len(alerts) == maxDeadQueues {
			return append(alerts, wire.Alert{
				Severity: wire.Warning, Text: "more queues hold events back although nodes have room",
				Remedy: "run `covey queue backlog` for each app, beginning with `--app " + app + "`",
			})
		}
		alerts = append(alerts, wire.Alert{
			Severity: wire.Warning, Text: fmt.Sprintf("%s/%s of app %s has waiting events (%d), and %s", kind, name, app, q.GetReady(), cause), Remedy: remedy,
		})
	}
	return alerts
}

// explainStall returns why a queue stands still or falls behind, or nothing if it does not. The broker
// applies its limits only once a node asks for the event, so each of them means that a node has room.
func explainStall(h *eventspb.Hold) (cause, remedy string) {
	const fixedPool = "set `maxConcurrency` and `adaptive: false` on the trigger"
	milliseconds := func(n int64) time.Duration { return (time.Duration(n) * time.Millisecond).Round(time.Second) }
	if h.GetHangingMs() > 0 {
		return fmt.Sprintf("its calls have only timed out for %v", milliseconds(h.GetHangingMs())),
			"check what the function calls; if only some inputs hang, let the handler give up sooner, or " + fixedPool
	}
	waited := milliseconds(h.GetWaitingMs())
	if waited < stalledAfter {
		return "", ""
	}
	switch h.GetReason() {
	case eventspb.Hold_REASON_WINDOW:
		calls := "calls"
		if h.GetGroup() != "" {
			calls = fmt.Sprintf("calls of the group %q", h.GetGroup())
		}
		return fmt.Sprintf("they have waited for %v, because %s are slower or fail if more than %v run at once", waited, calls, h.GetLimit()),
			"give what the function calls more capacity, such as connections; if it has enough, " + fixedPool
	case eventspb.Hold_REASON_RATE:
		return fmt.Sprintf("they have waited for %v, because the function's rate is %v a second", waited, h.GetLimit()),
			"if what the function calls allows more, raise its `rate`"
	case eventspb.Hold_REASON_MAX_IN_FLIGHT:
		return fmt.Sprintf("they have waited for %v, because at most %v may be in progress", waited, h.GetLimit()),
			"if what the function calls allows more, raise `maxConcurrency` or `maxInstances`"
	default: // the nodes are busy, the trigger is paused, or only some groups wait
		return "", ""
	}
}
