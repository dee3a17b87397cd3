package trigger

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/events/trigger/cron"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/internal/setting"
)

// scheduleKind has no source: cron.Runner appends each run to the trigger's queue.
func scheduleKind() Kind {
	return Kind{
		Name:    "schedule",
		Summary: "run a function at fixed times",
		Example: "rate(5 minutes)",
		trigger: scheduleSettings,
		produce: func(ctx context.Context, p Producer) {
			runner := cron.Runner{Broker: p.Broker, View: p.View, Clock: p.Clock, Logger: p.Logger}
			runner.Run(ctx)
		},
		validate: func(t *clusterpb.Trigger) error {
			_, err := cron.Parse(t.GetSchedule().GetExpression(), t.GetSchedule().GetZone())
			return err
		},
		asserts: asserted.Scheduled,
		content: scheduledEvent,
		lambda: func(t resolved, batch []*eventspb.Delivery) ([]byte, error) {
			return oneByOne(t, batch, func(t resolved, d *eventspb.Delivery) ([]byte, error) {
				body, _ := content(t, d)
				return body, nil
			})
		},
	}
}

func scheduleSettings(t *clusterpb.Trigger) setting.List {
	s := cmp.Or(t.GetSchedule(), new(clusterpb.Schedule))
	t.From = &clusterpb.Trigger_Schedule{Schedule: s}
	return append(setting.List{
		{Name: "schedule", Value: &s.Expression, Help: "when to run: a cron expression, rate(5 minutes) or at(2026-12-24T18:00:00)"},
		{Name: "zone", Value: &s.Zone, Help: "time zone of the schedule, such as Europe/Berlin (default UTC)"},
		{Name: "jitter", Value: duration(&s.JitterMs), Max: setting.Day, Help: "maximum random delay added to each run"},
		{Name: "misfire", Value: &s.Misfire, Default: "once", Choices: []string{"once", "skip", "all"}, Help: "what to do with missed runs"},
		{Name: "noOverlap", Value: &s.NoOverlap, Help: "skip a run while the previous one is still running"},
		{Name: "input", Value: &s.Input, Max: maxBody, Validate: checkInput, Help: "JSON text to send instead of a description of the run"},
		formatSetting(t),
	}, deliverySettings(t)...)
}

// NextRun returns when a schedule runs next, without jitter. It returns the zero time if
// t is not a schedule, is paused or has no run left.
func NextRun(t *clusterpb.Trigger, now time.Time) time.Time {
	s, err := cron.Parse(t.GetSchedule().GetExpression(), t.GetSchedule().GetZone())
	if err != nil || t.GetPaused() {
		return time.Time{}
	}
	return s.Next(now).UTC()
}

func checkInput(text string) error {
	if !json.Valid([]byte(text)) {
		return errors.New("must be valid JSON")
	}
	return nil
}

// scheduledEvent describes a run as EventBridge does, unless the schedule has its own input.
func scheduledEvent(t resolved, d *eventspb.Delivery) []byte {
	m := d.GetMessage()
	if t.GetSchedule().GetInput() != "" {
		return nil
	}
	at, err := time.Parse(time.RFC3339, m.GetAttributes()[asserted.Scheduled])
	if err != nil {
		at = time.UnixMilli(m.GetTimeUnixMs())
	}
	body, err := format.Scheduled(format.Message{ID: m.GetId(), Source: t.GetName(), Time: at})
	if err != nil {
		return nil // it holds names and times only, which always encode
	}
	return body
}
