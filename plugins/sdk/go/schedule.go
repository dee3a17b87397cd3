package covey

import (
	"context"
	"iter"
	"time"

	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/sdk/go/internal/calls"
)

// When says at which times a schedule runs.
type When struct {
	// Cron is a cron expression, "rate(5 minutes)" or "at(2030-12-24T18:00:00)".
	Cron string
	// Zone is a time zone such as "Europe/Berlin". The default is UTC.
	Zone string
}

// StoredSchedule is what [Schedule] has stored.
type StoredSchedule struct {
	Key string
	When
	ContentType string
	Payload     []byte
	// Next and Last are the times of the next and the last run. Problem says why the last one has submitted no call.
	Next, Last time.Time
	Problem    string
}

var errScheduleOption = &Error{
	Type: frame.ErrorInvalid, Message: "a schedule takes only a group, a priority, an ordering key, a unique key and attributes", Platform: true,
}

// Schedule creates or replaces the schedule with a key of the function name. At each of its times, Covey submits a call with the payload,
// which may have 32 KiB. Deploys leave it alone, and it inherits no group. The options can be [WithGroup], [WithPriority], [WithKey],
// [WithUnique] and [WithAttribute].
func Schedule(ctx context.Context, name, key string, when When, payload any, options ...EventOption) (err error) {
	s := calls.Schedule{Key: key, Cron: when.Cron, Zone: when.Zone, Attributes: map[string]string{}}
	if s.Body, s.ContentType, err = encodePayload(payload); err != nil {
		return err
	}
	var given frame.HostRequest
	for _, option := range options {
		option(&given)
	}
	for _, a := range given.Attributes {
		if found, err := s.Set(a.Name, a.Value); err != nil {
			return errScheduleOption
		} else if !found && a.Name != frame.OptionTrace { // the runs continue no trace
			s.Attributes[a.Name] = a.Value
		}
	}
	s.NoGroup = false
	if s.Options != (calls.Options{Group: s.Group, Priority: s.Priority, OrderKey: s.OrderKey, Unique: s.Unique}) {
		return errScheduleOption
	}
	return callJSON(ctx, &frame.HostRequest{Op: frame.OpSchedule, Target: name}, s, new(calls.Schedule))
}

// Unschedule deletes the schedule with a key of the function name. The error matches [ErrNotFound] if there is none.
// The calls that it has submitted stay.
func Unschedule(ctx context.Context, name, key string) error {
	_, err := callHost(ctx, requestAbout(frame.OpUnschedule, name, nil, frame.Attribute{Name: frame.OptionKey, Value: key}), nil)
	return err
}

// Schedules iterates over the schedules of the function name, in the order of their keys. It stops after an error.
func Schedules(ctx context.Context, name string) iter.Seq2[StoredSchedule, error] {
	return func(yield func(StoredSchedule, error) bool) {
		for after := ""; ; {
			var page calls.SchedulePage
			if err := callJSON(ctx, requestAbout(frame.OpListSchedules, name, nil, frame.Attribute{Name: frame.OptionAfter, Value: after}), nil, &page); err != nil {
				yield(StoredSchedule{}, err)
				return
			}
			for _, s := range page.Items {
				if !yield(StoredSchedule{s.Key, When{s.Cron, s.Zone}, s.ContentType, s.Body, s.Next, s.Last, s.Problem}, nil) {
					return
				}
			}
			if after = page.Next; after == "" {
				return
			}
		}
	}
}
