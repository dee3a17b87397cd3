package inspect

import (
	"context"
	"fmt"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/node/client/wire"
)

// maxDeadQueues is how many queues with dead letters the status names.
const maxDeadQueues = 10

// inspectEvents warns of the queues that have given up on messages, notes the calls that wait for a node, and returns all streams.
func (in *Inspector) inspectEvents(ctx context.Context) (alerts []wire.Alert, notes []string, _ []*eventspb.StreamInfo) {
	ctx, cancel := context.WithTimeout(ctx, storageTimeout)
	defer cancel()
	found, err := in.cfg.Events.Inspect(ctx, "")
	if err != nil {
		return nil, []string{"the queues could not be checked for dead letters: " + err.Error()}, nil
	}
	view := in.cluster.View()
	notes = awaitingNotes(view, in.cluster, in.cfg.Triggers.DueCalls(view, found.GetQueues()))
	return deadLetterAlerts(view, found.GetQueues()), notes, found.GetStreams()
}

func deadLetterAlerts(view *state.View, queues []*eventspb.QueueInfo) (alerts []wire.Alert) {
	for _, q := range queues {
		kind, app, name := trigger.OwnerOf(view, q.GetQueue())
		if q.GetDead() == 0 || kind.Durable() { // executionProblems has those
			continue
		}
		if len(alerts) == maxDeadQueues {
			return append(alerts, wire.Alert{
				Severity: wire.Warning, Text: "more queues have dead letters",
				Remedy: "run `covey dlq list` for each app, beginning with `--app " + app + "`",
			})
		}
		queue := fmt.Sprintf("%s/%s --app %s", kind, name, app)
		alerts = append(alerts, wire.Alert{
			Severity: wire.Warning, Text: fmt.Sprintf("%s/%s of app %s has dead letters (%d)", kind, name, app, q.GetDead()),
			Remedy: fmt.Sprintf("see `covey dlq list %s`; fix the cause and run `covey dlq redrive %[1]s`, or purge them", queue),
		})
	}
	return alerts
}
