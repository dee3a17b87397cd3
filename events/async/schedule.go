package async

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/trigger/cron"
	"github.com/covey-dev/covey/internal/errdefs"
)

// A schedule that a program makes is an item with a timer, so it costs nothing until it is due. See events/DESIGN.md.

// Schedule submits a call of a function at the times of a cron expression.
type Schedule struct {
	App, Function, Key string
	*eventspb.Schedule
}

// scheduleName names both the keyspace of an app's schedules, and the queue to which their timers append.
func scheduleName(app string) string { return events.Name(events.KindSchedule, app, "") }

func (s Schedule) itemKey() string { return s.Function + "/" + s.Key }

func (s Schedule) function() state.FunctionKey {
	return state.FunctionKey{App: state.AppName(s.App), Name: state.FunctionName(s.Function)}
}

func readSchedule(app string, item *eventspb.Item) (Schedule, error) {
	s := Schedule{App: app, Schedule: new(eventspb.Schedule)}
	s.Function, s.Key, _ = strings.Cut(item.GetKey(), "/")
	if err := proto.Unmarshal(item.GetValue(), s.Schedule); err != nil {
		return s, fmt.Errorf("read the schedule %q: %w", item.GetKey(), err)
	}
	return s, nil
}

// advance sets the time of the first run after another time. That is 0 if the schedule has no run left.
func (s Schedule) advance(after time.Time) error {
	runs, err := cron.Parse(s.GetCron(), s.GetZone())
	if err != nil {
		return errdefs.New(errdefs.ErrInvalid, err.Error())
	}
	s.NextUnixMs = 0
	if next := runs.Next(after); !next.IsZero() {
		s.NextUnixMs = next.UnixMilli()
	}
	return nil
}

// replacing returns the transaction that puts the schedule in the place of an item, which may be nil, unless that has changed.
// It deletes a schedule that has no run left.
func (s Schedule) replacing(old *eventspb.Item) (*eventspb.Txn, error) {
	name, key := scheduleName(s.App), s.itemKey()
	txn := &eventspb.Txn{Conditions: []*eventspb.Condition{{Keyspace: name, Key: key, Test: &eventspb.Condition_Revision{Revision: old.GetRevision()}}}}
	if s.GetNextUnixMs() == 0 {
		txn.Deletes = []*eventspb.Delete{{Keyspace: name, Key: key}}
		return txn, nil
	}
	value, err := events.EncodeValue(txn, s.Schedule)
	txn.Puts = []*eventspb.Put{{Keyspace: name, Key: key, Value: value, Timer: &eventspb.Timer{UnixMs: s.GetNextUnixMs(), Queue: name}}}
	return txn, err
}

// PutSchedule creates or replaces a schedule, and sets the times of its runs. It refuses one whose call would be refused now.
// A dry run stores nothing.
func (c *Calls) PutSchedule(ctx context.Context, s Schedule, dryRun bool) error {
	call := s.call()
	if _, err := c.prepareRun(ctx, s, call); err != nil || call.Refused != nil {
		return errors.Join(err, call.Refused)
	}
	for {
		txn, err := c.planSchedule(ctx, s)
		if err != nil || dryRun {
			return err
		}
		_, err = c.cfg.Store.Commit(ctx, txn)
		if _, changed := errors.AsType[*events.ConditionError](err); !changed {
			return err
		}
	}
}

// planSchedule returns the transaction that stores a schedule in place of the present one.
func (c *Calls) planSchedule(ctx context.Context, s Schedule) (*eventspb.Txn, error) {
	item, err := c.cfg.Store.Get(ctx, scheduleName(s.App), s.itemKey())
	if err != nil {
		return nil, fmt.Errorf("look for the schedule %q: %w", s.Key, err)
	}
	old, err := readSchedule(s.App, item)
	if err != nil {
		return nil, err
	}
	s.LastUnixMs = old.GetLastUnixMs()
	s.NextUnixMs = old.GetNextUnixMs() // a program that stores its schedules again and again must not lose a run that is due
	if item == nil || s.GetCron() != old.GetCron() || s.GetZone() != old.GetZone() {
		now, _ := c.cfg.Dates()
		if err := s.advance(now); err != nil {
			return nil, err
		}
	}
	if s.GetNextUnixMs() == 0 {
		return nil, errdefs.New(errdefs.ErrInvalid, fmt.Sprintf("the schedule %q has no run in the future", s.GetCron()))
	}
	return s.replacing(item)
}

// DeleteSchedule deletes a schedule, whose function need not exist. It returns events.ErrNotFound if there is none.
// The calls that it has submitted stay.
func (c *Calls) DeleteSchedule(ctx context.Context, app, function, key string) error {
	name, item := scheduleName(app), Schedule{Function: function, Key: key}.itemKey()
	_, err := c.cfg.Store.Commit(ctx, &eventspb.Txn{
		Conditions: []*eventspb.Condition{{Keyspace: name, Key: item, Test: &eventspb.Condition_Exists{Exists: true}}},
		Deletes:    []*eventspb.Delete{{Keyspace: name, Key: item}},
	})
	if _, missing := errors.AsType[*events.ConditionError](err); missing && !errors.Is(err, errdefs.ErrOutcomeUnknown) {
		return errdefs.New(events.ErrNotFound, fmt.Sprintf("%s has no schedule %q", function, key))
	}
	return err
}

// SchedulePage is a part of a list of schedules, in the order of their functions and keys.
type SchedulePage struct {
	Schedules []Schedule
	// Next is the marker of the next page, or "".
	Next string
	// Total counts all schedules of the app.
	Total uint64
}

// Schedules lists the schedules of a function, or those of the whole app if function is empty.
func (c *Calls) Schedules(ctx context.Context, app, function, marker string, limit int) (page SchedulePage, _ error) {
	req := &eventspb.RangeRequest{Keyspace: scheduleName(app), After: marker, Max: int32(limit)}
	if function != "" {
		req.Prefix = function + "/"
	}
	found, err := c.cfg.Store.Range(ctx, req)
	if err != nil {
		return page, fmt.Errorf("list schedules: %w", err)
	}
	page.Total = found.GetTotal()
	for _, item := range found.GetItems() {
		s, err := readSchedule(app, item)
		if err != nil {
			return page, err
		}
		page.Schedules = append(page.Schedules, s)
		if found.GetMore() {
			page.Next = item.GetKey()
		}
	}
	return page, nil
}
