package inspect

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/internal/printable"
	"github.com/covey-dev/covey/node/client/wire"
)

// maxDeadQueues is how many queues with dead letters the status names, and how many with failing messages.
const maxDeadQueues = 10

// inspectEvents warns of the queues whose messages keep failing or are dead, notes the calls that wait for a node, and returns all streams.
func (in *Inspector) inspectEvents(ctx context.Context) (alerts []wire.Alert, notes []string, _ []*eventspb.StreamInfo) {
	ctx, cancel := context.WithTimeout(ctx, storageTimeout)
	defer cancel()
	found, err := in.cfg.Events.InspectFailing(ctx)
	if err != nil {
		return nil, []string{"the queues could not be checked for dead letters: " + err.Error()}, nil
	}
	view := in.cluster.View()
	notes = awaitingNotes(view, in.cluster, in.cfg.Triggers.DueCalls(view, found.GetQueues()))
	notes = append(notes, uncheckedNotes(view, found)...)
	queues := found.GetQueues()
	in.discountMaps(ctx, queues)
	return slices.Concat(stalledAlerts(view, queues), failingAlerts(view, queues), deadLetterAlerts(view, queues)), notes, found.GetStreams()
}

// troubled returns the queues that have a problem. It leaves out those of executions, which executionProblems has.
func troubled(view *state.View, queues []*eventspb.QueueInfo, has func(*eventspb.QueueInfo) bool) []*eventspb.QueueInfo {
	return slices.DeleteFunc(slices.Clone(queues), func(q *eventspb.QueueInfo) bool {
		kind, _, _ := trigger.OwnerOf(view, q.GetQueue())
		return !has(q) || kind.Durable()
	})
}

func deadLetterAlerts(view *state.View, queues []*eventspb.QueueInfo) (alerts []wire.Alert) {
	queues = troubled(view, queues, func(q *eventspb.QueueInfo) bool { return q.GetDead() > 0 })
	for _, q := range queues {
		kind, app, name := trigger.OwnerOf(view, q.GetQueue())
		if len(alerts) == maxDeadQueues {
			return append(alerts, wire.Alert{
				Severity: wire.Warning, Text: fmt.Sprintf("more queues have dead letters (%d)", len(queues)-maxDeadQueues),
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

func failingAlerts(view *state.View, queues []*eventspb.QueueInfo) (alerts []wire.Alert) {
	queues = troubled(view, queues, func(q *eventspb.QueueInfo) bool { return q.GetFailing() != nil })
	for _, q := range queues {
		kind, app, name := trigger.OwnerOf(view, q.GetQueue())
		f := q.GetFailing()
		if len(alerts) == maxDeadQueues {
			return append(alerts, wire.Alert{
				Severity: wire.Warning, Text: fmt.Sprintf("more queues have events that keep failing (%d)", len(queues)-maxDeadQueues),
				Remedy: "run `covey queue backlog` for each app, beginning with `--app " + app + "`",
			})
		}
		text := fmt.Sprintf("%s/%s of app %s has events that keep failing (%d), such as %s after %d attempts: %s",
			kind, name, app, f.GetCount(), printable.Text(f.GetId(), maxQuoted), f.GetAttempts(), printable.Text(f.GetReason(), maxQuoted))
		if f.GetBlocking() > 0 {
			text += fmt.Sprintf("; they block later events with their keys (%d), such as %.80q", f.GetBlocking(), f.GetKeys())
		}
		alerts = append(alerts, wire.Alert{
			Severity: wire.Warning, Text: text,
			Remedy: fmt.Sprintf("see `covey queue peek %s/%s --app %s`; after a fix, run `covey queue retry %[1]s/%[2]s --app %[3]s`", kind, name, app),
		})
	}
	return alerts
}

// uncheckedNotes says if failingAlerts may lack some events, and names the queue with the most delayed ones.
func uncheckedNotes(view *state.View, found *eventspb.InspectResponse) []string {
	if !found.GetFailingTruncated() || len(found.GetQueues()) == 0 {
		return nil
	}
	most := slices.MaxFunc(found.GetQueues(), func(a, b *eventspb.QueueInfo) int { return cmp.Compare(a.GetDelayed(), b.GetDelayed()) })
	kind, app, name := trigger.OwnerOf(view, most.GetQueue())
	return []string{fmt.Sprintf("only the %d delayed events that are due first were checked for repeated failures; %s/%s has the most, so see `covey queue backlog --app %s`",
		events.MaxFailingScan, kind, name, app)}
}

// maxQuoted limits a text that an alert takes from a function or a sender.
const maxQuoted = 200
