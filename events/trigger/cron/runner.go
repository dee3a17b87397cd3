package cron

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/rs/zerolog"
	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/clock"
)

const (
	// lookMost and lookLeast bound the time between two looks at all schedules.
	lookMost  = time.Second
	lookLeast = 50 * time.Millisecond
	// atOnce bounds the ticks that are being written. Many schedules are due at the full
	// hour.
	atOnce = 64
	// patience bounds one question to the event plane.
	patience = 10 * time.Second
)

// Plane is the part of the event plane that schedules need.
type Plane interface {
	Commit(ctx context.Context, txn *eventspb.Txn) (*eventspb.Outcome, error)
	Get(ctx context.Context, space, key string) (*eventspb.Item, error)
	Inspect(ctx context.Context, prefix string) (*eventspb.InspectResponse, error)
}

// Runner appends an event to a trigger's queue whenever its schedule is due. All fields
// are required.
//
// It runs on the control leader. If two nodes both act as leader, each run is still
// recorded once: the event commits together with the schedule's last run time, on the
// condition that the stored time is older.
type Runner struct {
	Plane  Plane
	View   func() *state.View
	Clock  clock.Clock
	Logger zerolog.Logger
}

// Run fires schedules until ctx ends. It is for one node at a time, and may run again.
func (t *Runner) Run(ctx context.Context) {
	r := &round{Runner: t, entries: map[string]*entry{}}
	for {
		next := r.tick(ctx)
		timer := time.NewTimer(min(max(next.Sub(t.Clock.Now()), lookLeast), lookMost))
		select {
		case <-ctx.Done():
			timer.Stop()
			return
		case <-timer.C:
		}
	}
}

// round is one leadership. Only Run's goroutine changes it, except for the entries that
// are being fired.
type round struct {
	*Runner
	seen    *state.View
	entries map[string]*entry // by app and name
	failing bool
}

// tick fires what is due and returns when to look again.
func (r *round) tick(ctx context.Context) time.Time {
	if view := r.View(); !view.SameTriggers(r.seen) {
		r.read(view)
	}
	now := r.Clock.Now()
	next := now.Add(lookMost)
	var firing errgroup.Group
	firing.SetLimit(atOnce)
	var mu sync.Mutex
	var failed error
	for _, e := range r.entries {
		if e.paused || e.plan == nil {
			continue
		}
		if e.due.After(now) {
			next = earlier(next, e.due)
			continue
		}
		firing.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, patience)
			defer cancel()
			err := e.fire(ctx, r.Runner, now)
			if err != nil {
				e.due = now.Add(lookMost)
			}
			mu.Lock()
			defer mu.Unlock()
			failed = errors.Join(failed, err)
			return nil
		})
	}
	_ = firing.Wait() // the errors are in failed
	if (failed != nil) != r.failing && ctx.Err() == nil {
		r.failing = failed != nil
		if r.failing {
			r.Logger.Warn().Err(failed).Msg("scheduled runs are failing")
		} else {
			r.Logger.Info().Msg("scheduled runs resumed")
		}
	}
	for _, e := range r.entries {
		if !e.paused && e.plan != nil {
			next = earlier(next, e.due)
		}
	}
	return next
}

func earlier(a, b time.Time) time.Time {
	if !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

// read takes over what changed in the definitions.
func (r *round) read(view *state.View) {
	there := map[string]bool{}
	for t := range view.Schedules() {
		key := t.GetApp() + "/" + t.GetName()
		there[key] = true
		e := r.entries[key]
		if e == nil {
			e = &entry{}
			r.entries[key] = e
		}
		if e.trigger != t {
			r.report(t, e.take(t))
		}
	}
	for key := range r.entries {
		if !there[key] {
			delete(r.entries, key)
		}
	}
	r.seen = view
}

func (r *round) report(t *clusterpb.Trigger, err error) {
	if err != nil {
		r.Logger.Error().Err(err).Str("trigger", t.GetApp()+"/"+t.GetName()).Msg("this release cannot read the schedule")
	}
}

// entry is one schedule and how far it is.
type entry struct {
	trigger *clusterpb.Trigger
	plan    *Schedule // nil if it cannot be read
	paused  bool
	// resumed tells that the trigger was seen paused: its ticks from then are not missed.
	resumed bool
	// last is the newest tick that needs no looking at; zero until it was read.
	last time.Time
	// due is when to look again.
	due time.Time
}

// take takes a new or changed definition over.
func (e *entry) take(t *clusterpb.Trigger) error {
	s := t.GetSchedule()
	plan, err := Parse(s.GetExpression(), s.GetZone())
	if err != nil {
		e.trigger, e.plan = t, nil
		return err
	}
	e.resumed = e.resumed || e.paused
	e.trigger, e.plan, e.paused = t, plan, t.GetDisabled()
	e.last, e.due = time.Time{}, time.Time{}
	return nil
}

// text is what makes a schedule another one.
func (e *entry) text() string {
	s := e.trigger.GetSchedule()
	return s.GetExpression() + "\x00" + s.GetZone()
}

// space and key are where the last tick is kept.
func (e *entry) space() string { return events.Name(events.KindTick, e.trigger.GetApp(), "") }

// learn reads the newest tick that was recorded. A schedule that is new, changed or was
// paused begins with the change.
func (e *entry) learn(ctx context.Context, plane Plane) error {
	item, err := plane.Get(ctx, e.space(), e.trigger.GetName())
	if err != nil {
		return fmt.Errorf("read the last tick of %s/%s: %w", e.trigger.GetApp(), e.trigger.GetName(), err)
	}
	e.recall(item)
	return nil
}

func (e *entry) recall(item *eventspb.Item) {
	created, updated := time.UnixMilli(e.trigger.GetCreatedUnixMs()), time.UnixMilli(e.trigger.GetUpdatedUnixMs())
	last, text := readTick(item)
	if text != e.text() || e.resumed {
		created = updated
	}
	e.resumed = false
	e.last = created
	if last.After(created) {
		e.last = last
	}
}

// A tick is kept as its time, in milliseconds and such that later ones sort after earlier
// ones, and the schedule that it is of.
func writeTick(tick time.Time, text string) []byte {
	return append(binary.BigEndian.AppendUint64(nil, uint64(tick.UnixMilli())), text...)
}

func readTick(item *eventspb.Item) (time.Time, string) {
	if len(item.GetValue()) < 8 {
		return time.Time{}, ""
	}
	return time.UnixMilli(int64(binary.BigEndian.Uint64(item.GetValue()))), string(item.GetValue()[8:])
}

func (e *entry) jitter() time.Duration {
	return time.Duration(e.trigger.GetSchedule().GetJitterMs()) * time.Millisecond
}

// ready is when a tick is to be fired.
func (e *entry) ready(tick time.Time) time.Time {
	return tick.Add(Jitter(e.trigger.GetApp()+"/"+e.trigger.GetName(), tick, e.jitter()))
}

// fire fires the ticks that are due, and finds out when the next one is.
func (e *entry) fire(ctx context.Context, t *Runner, now time.Time) error {
	if e.last.IsZero() {
		if err := e.learn(ctx, t.Plane); err != nil {
			return err
		}
	}
	next := e.plan.Next(e.last)
	if next.IsZero() {
		e.due = now.Add(24 * time.Hour) // it never comes again
		return nil
	}
	if e.due = e.ready(next); e.due.After(now) {
		return nil
	}
	// All ticks up to this one are ready, whatever their jitter.
	until := now.Add(-e.jitter())
	if next.After(until) {
		until = next
	}
	policy := DefaultPolicy()
	policy.Misfire = Misfire(e.trigger.GetSchedule().GetMisfire())
	for _, tick := range e.plan.Due(e.last, until, policy) {
		if err := e.record(ctx, t, tick, now); err != nil {
			return err
		}
	}
	if until.After(e.last) {
		e.last = until
	}
	if next := e.plan.Next(e.last); !next.IsZero() {
		e.due = e.ready(next)
	}
	return nil
}

// record writes a tick and its event, unless another node has done it.
func (e *entry) record(ctx context.Context, t *Runner, tick, now time.Time) error {
	name := e.trigger.GetApp() + "/" + e.trigger.GetName()
	txn := &eventspb.Txn{
		Conditions: []*eventspb.Condition{{
			Space: e.space(), Key: e.trigger.GetName(), Test: &eventspb.Condition_Below{Below: writeTick(tick, "")},
		}},
		Puts: []*eventspb.Put{{Space: e.space(), Key: e.trigger.GetName(), Value: writeTick(tick, e.text())}},
	}
	busy := false
	if e.trigger.GetSchedule().GetNoOverlap() {
		var err error
		if busy, err = e.busy(ctx, t.Plane); err != nil {
			return err
		}
	}
	if busy {
		t.Logger.Debug().Str("trigger", name).Time("scheduled", tick).Msg("run skipped: the previous one has not finished")
	} else {
		txn.Appends = []*eventspb.Append{{Queue: e.queue(), Message: events.Encode(e.event(tick, now))}}
	}
	_, err := t.Plane.Commit(ctx, txn)
	if refused, ok := errors.AsType[*events.ConditionError](err); ok {
		e.recall(refused.Item)
		return nil
	}
	if err != nil {
		return fmt.Errorf("fire %s: %w", name, err)
	}
	e.last = tick
	return nil
}

func (e *entry) queue() string {
	return events.Name(events.KindTrigger, e.trigger.GetApp(), e.trigger.GetName())
}

// busy tells whether the event of an earlier tick is not worked off.
func (e *entry) busy(ctx context.Context, plane Plane) (bool, error) {
	found, err := plane.Inspect(ctx, e.queue())
	if err != nil {
		return false, fmt.Errorf("look for a run of %s that is not finished: %w", e.queue(), err)
	}
	for _, q := range found.GetQueues() {
		if q.GetQueue() == e.queue() {
			return q.GetReady()+q.GetDelayed()+q.GetLeased() > 0, nil
		}
	}
	return false, nil
}

// AttrScheduled is the attribute with the time that a schedule was due at, as RFC 3339 has it.
const AttrScheduled = "scheduled"

func (e *entry) event(tick, now time.Time) *eventspb.Message {
	return &eventspb.Message{
		Id: ulid.MustNew(ulid.Timestamp(now), ulid.DefaultEntropy()).String(), TimeUnixMs: now.UnixMilli(),
		ContentType: "application/json", Body: []byte(e.trigger.GetSchedule().GetInput()),
		Attributes: map[string]string{AttrScheduled: tick.UTC().Format(time.RFC3339), events.AttrType: "Scheduled Event"},
	}
}
