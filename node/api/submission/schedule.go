package submission

import (
	"cmp"
	"context"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/covey-dev/covey/events/async"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/node/client/wire"
)

// PutSchedule creates or replaces a schedule of a function, and returns it as it is stored.
func PutSchedule(ctx context.Context, calls Calls, app, function string, in wire.ScheduleSpec) (wire.Schedule, error) {
	if err := in.Validate(); err != nil {
		return wire.Schedule{}, invalid("%v", err)
	}
	if len(in.ContentType) > wire.MaxScheduleText || !httpguts.ValidHeaderFieldValue(in.ContentType) {
		return wire.Schedule{}, invalid("the content type must be valid in a header, and have at most %d bytes", wire.MaxScheduleText)
	}
	attributes, err := headerAttributes(in.Attributes)
	if err != nil {
		return wire.Schedule{}, err
	}
	s := async.Schedule{App: app, Function: function, Key: in.Key, Schedule: &eventspb.Schedule{
		Cron: in.Cron, Zone: in.Zone, Qualifier: in.Qualifier, ContentType: cmp.Or(in.ContentType, "application/json"), Body: in.Body, Attributes: attributes,
		Group: in.Group, Priority: in.Priority, OrderKey: in.OrderKey, Unique: in.Unique,
	}}
	err = calls.PutSchedule(ctx, s, in.DryRun)
	return scheduleOf(s), err
}

// DeleteSchedule deletes a schedule of a function.
func DeleteSchedule(ctx context.Context, calls Calls, app, function, key string) error {
	if err := wire.CheckScheduleKey(key); err != nil {
		return invalid("%v", err)
	}
	return calls.DeleteSchedule(ctx, app, function, key)
}

// ListSchedules returns a page of a function's schedules. If function is empty, it lists those of the whole app, without
// their payloads and attributes, which only a caller of the function may see.
func ListSchedules(ctx context.Context, calls Calls, app, function, marker string, limit int) (out wire.Schedules, _ error) {
	page, err := calls.Schedules(ctx, app, function, marker, limit)
	out.Next = page.Next
	out.Items = make([]wire.Schedule, len(page.Schedules))
	if function == "" {
		out.Total = page.Total
	}
	for i, s := range page.Schedules {
		if function == "" {
			s.Body, s.Attributes = nil, nil
		}
		out.Items[i] = scheduleOf(s)
	}
	return out, err
}

func scheduleOf(s async.Schedule) wire.Schedule {
	out := wire.Schedule{Function: s.Function, Next: time.UnixMilli(s.GetNextUnixMs()).UTC(), Problem: s.GetProblem(), ScheduleSpec: wire.ScheduleSpec{
		Key: s.Key, Cron: s.GetCron(), Zone: s.GetZone(), Qualifier: s.GetQualifier(), ContentType: s.GetContentType(), Body: s.GetBody(),
		Attributes: s.GetAttributes(), Group: s.GetGroup(), Priority: s.GetPriority(), OrderKey: s.GetOrderKey(), Unique: s.GetUnique(),
	}}
	if ms := s.GetLastUnixMs(); ms != 0 {
		out.Last = time.UnixMilli(ms).UTC()
	}
	return out
}
