package cron

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/rs/zerolog"
	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/internal/clock"
)

const (
	// maxPoll and minPoll bound the interval between scans of the schedules.
	maxPoll = time.Second
	minPoll = 50 * time.Millisecond
	// maxConcurrent limits concurrent writes. Many schedules are due on the hour.
	maxConcurrent = 64
	// fireTimeout limits the time spent firing one schedule.
	fireTimeout = 10 * time.Second
	// maxSetback is how far the clock may move backward before schedules follow it. They
	// wait out a smaller step, which repeats no run.
	maxSetback = 30 * time.Second
	// maxRewinds is how many setbacks a schedule remembers.
	maxRewinds = 4
)

// Broker is the part of the event broker that a Runner uses.
type Broker interface {
	Commit(ctx context.Context, txn *eventspb.Txn) (*eventspb.Outcome, error)
	Get(ctx context.Context, keyspace, key string) (*eventspb.Item, error)
	Inspect(ctx context.Context, prefix string) (*eventspb.InspectResponse, error)
}

// Runner appends an event to a trigger's queue whenever its schedule is due. All fields
// are required.
//
// It runs on the control leader. If two nodes both act as leader, each run is still
// recorded once: the event commits together with the schedule's last run time, on the
// condition that the stored time is older.
type Runner struct {
	Broker Broker
	View   func() *state.View
	Clock  clock.Clock
	Logger zerolog.Logger
}

// Run fires schedules until ctx is done. It should run on one node at a time, and can
// be called again after it returns.
func (r *Runner) Run(ctx context.Context) {
	run := &runState{Runner: r, entries: map[string]*entry{}}
	for {
		next := run.poll(ctx)
		timer := time.NewTimer(min(max(next.Sub(r.Clock.Now()), minPoll), maxPoll))
		select {
		case <-ctx.Done():
			timer.Stop()
			return
		case <-timer.C:
		}
	}
}

// runState is the state of one Run call. Only Run's goroutine modifies it, apart from
// entries that are being fired.
type runState struct {
	*Runner
	seen    *state.View
	entries map[string]*entry // by app and name
	failing bool
	latest  time.Time // the latest time seen since the clock was last set back
}

// poll fires the due schedules and returns when to poll next.
func (r *runState) poll(ctx context.Context) time.Time {
	if view := r.View(); !view.SameTriggers(r.seen) {
		r.reload(view)
	}
	now := r.Clock.Now().Round(0)
	setBack := r.latest.Sub(now) > maxSetback
	if setBack || now.After(r.latest) {
		r.latest = now
	}
	next := now.Add(maxPoll)
	var firing errgroup.Group
	firing.SetLimit(maxConcurrent)
	var mu sync.Mutex
	var failed error
	for _, e := range r.entries {
		if setBack {
			e.due = time.Time{}
		}
		if e.paused || e.schedule == nil {
			continue
		}
		if e.due.After(now) && e.last.Sub(now) <= maxSetback {
			next = earlier(next, e.due)
			continue
		}
		firing.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, fireTimeout)
			defer cancel()
			err := e.fire(ctx, r.Runner, now)
			if err != nil {
				e.due = now.Add(maxPoll)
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
		if !e.paused && e.schedule != nil {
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

// reload applies changed definitions.
func (r *runState) reload(view *state.View) {
	present := map[string]bool{}
	for t := range view.Schedules() {
		key := t.GetApp() + "/" + t.GetName()
		present[key] = true
		e := r.entries[key]
		if e == nil {
			e = &entry{}
			r.entries[key] = e
		}
		if e.trigger != t {
			r.report(t, e.update(t))
		}
	}
	for key := range r.entries {
		if !present[key] {
			delete(r.entries, key)
		}
	}
	r.seen = view
}

func (r *runState) report(t *clusterpb.Trigger, err error) {
	if err != nil {
		r.Logger.Error().Err(err).Str("trigger", t.GetApp()+"/"+t.GetName()).Msg("this build cannot parse the schedule")
	}
}

// entry tracks one schedule's progress.
type entry struct {
	trigger  *clusterpb.Trigger
	schedule *Schedule // nil if parsing failed
	paused   bool
	// resumed means that the trigger was paused. Runs during the pause do not count as
	// missed.
	resumed bool
	// last is the time up to which runs have been handled. It is zero until loaded.
	last time.Time
	// rewoundFrom holds the last runs before the clock was set back, in Unix milliseconds
	// and ascending. Once the clock reaches one again, runs up to it are neither repeated
	// nor caught up.
	rewoundFrom [maxRewinds]int64
	// due is when to check the schedule next.
	due time.Time
}

// update applies a new or changed definition.
func (e *entry) update(t *clusterpb.Trigger) error {
	s := t.GetSchedule()
	plan, err := Parse(s.GetExpression(), s.GetZone())
	if err != nil {
		e.trigger = t
		e.schedule = nil
		return err
	}
	e.resumed = e.resumed || e.paused
	e.trigger = t
	e.schedule = plan
	e.paused = t.GetPaused()
	e.last = time.Time{}
	e.due = time.Time{}
	return nil
}

// identity returns a string that changes when the expression or zone does.
func (e *entry) identity() string {
	s := e.trigger.GetSchedule()
	return s.GetExpression() + "\x00" + s.GetZone()
}

// keyspace returns the keyspace that stores the last run.
func (e *entry) keyspace() string { return events.Name(events.KindLastRun, e.trigger.GetApp(), "") }

// LastRun returns when a schedule last ran, or the zero time. get is the broker's Get.
func LastRun(ctx context.Context, get func(ctx context.Context, keyspace, key string) (*eventspb.Item, error), t *clusterpb.Trigger) (time.Time, error) {
	item, err := get(ctx, (&entry{trigger: t}).keyspace(), t.GetName())
	last, _, _ := decodeRun(item.GetValue())
	return last.UTC(), err
}

// load reads the last recorded run. If that lies in the future, either it or the clock is
// wrong. load then rewinds the schedule to now, so that it keeps running.
func (e *entry) load(ctx context.Context, broker Broker, now time.Time) error {
	app := e.trigger.GetApp()
	name := e.trigger.GetName()
	item, err := broker.Get(ctx, e.keyspace(), name)
	if err != nil {
		return fmt.Errorf("read the last run of %s/%s: %w", app, name, err)
	}
	e.restore(item, now)
	if e.last.Sub(now) <= maxSetback {
		return nil
	}
	e.rewoundFrom[0] = e.last.UnixMilli() // replaces the earliest
	slices.Sort(e.rewoundFrom[:])
	e.last = time.Time{}
	_, err = broker.Commit(ctx, &eventspb.Txn{
		Conditions: []*eventspb.Condition{{Keyspace: e.keyspace(), Key: name, Test: &eventspb.Condition_Revision{Revision: item.GetRevision()}}},
		Puts:       []*eventspb.Put{e.putRun(now)},
	})
	if err != nil {
		return fmt.Errorf("rewind %s/%s: %w", app, name, err)
	}
	e.last = now
	return nil
}

// restore continues from a recorded run. A new, changed or resumed schedule starts at the
// time of the change.
func (e *entry) restore(item *eventspb.Item, now time.Time) {
	var identity string
	e.last, e.rewoundFrom, identity = decodeRun(item.GetValue())
	start := time.UnixMilli(e.trigger.GetCreatedUnixMs())
	if identity != e.identity() || e.resumed {
		start = time.UnixMilli(e.trigger.GetUpdatedUnixMs())
	} else if start.Sub(now) > maxSetback {
		return // it has run before, so a creation time in the future says nothing
	}
	e.resumed = false
	if start.After(e.last) {
		e.last = start
	}
}

// putRun returns the write that records a run. Its value holds the run's time,
// rewoundFrom and the schedule's identity.
func (e *entry) putRun(run time.Time) *eventspb.Put {
	value, _ := binary.Append(encodeTime(run), binary.BigEndian, e.rewoundFrom) // it has a fixed size
	value = append(value, e.identity()...)
	return &eventspb.Put{Keyspace: e.keyspace(), Key: e.trigger.GetName(), Value: value}
}

// encodeTime returns big-endian milliseconds, so that later times sort higher.
func encodeTime(t time.Time) []byte { return binary.BigEndian.AppendUint64(nil, uint64(t.UnixMilli())) }

func decodeRun(value []byte) (run time.Time, rewoundFrom [maxRewinds]int64, identity string) {
	var times [1 + maxRewinds]int64
	n, err := binary.Decode(value, binary.BigEndian, &times)
	if err != nil {
		return time.Time{}, rewoundFrom, ""
	}
	return time.UnixMilli(times[0]), [maxRewinds]int64(times[1:]), string(value[n:])
}

func (e *entry) jitter() time.Duration {
	return time.Duration(e.trigger.GetSchedule().GetJitterMs()) * time.Millisecond
}

// fireTime returns the time of a run including jitter.
func (e *entry) fireTime(run time.Time) time.Time {
	return run.Add(Jitter(e.trigger.GetApp()+"/"+e.trigger.GetName(), run, e.jitter()))
}

// fire fires the due runs and computes when the next one is due.
func (e *entry) fire(ctx context.Context, t *Runner, now time.Time) error {
	if e.last.IsZero() || e.last.Sub(now) > maxSetback {
		if err := e.load(ctx, t.Broker, now); err != nil {
			return err
		}
	}
	for _, ms := range e.rewoundFrom {
		if run := time.UnixMilli(ms); run.After(e.last) && !run.After(now) {
			e.last = run
		}
	}
	next := e.schedule.Next(e.last)
	if next.IsZero() {
		e.due = now.Add(24 * time.Hour) // no further runs
		return nil
	}
	e.due = e.fireTime(next)
	if e.due.After(now) {
		return nil
	}
	// Every run up to this time is due, regardless of its jitter.
	until := now.Add(-e.jitter())
	if next.After(until) {
		until = next
	}
	policy := DefaultPolicy()
	policy.Misfire = Misfire(e.trigger.GetSchedule().GetMisfire())
	due := e.schedule.Due(e.last, until, policy)
	for _, run := range due {
		if err := e.record(ctx, t, run, now); err != nil {
			return err
		}
	}
	if len(due) == 0 || due[0].After(next) {
		t.Logger.Warn().Str("trigger", e.trigger.GetApp()+"/"+e.trigger.GetName()).Time("since", next).Int("caught_up", len(due)).Msg("missed runs were dropped")
	}
	if until.After(e.last) {
		e.last = until
	}
	if next := e.schedule.Next(e.last); !next.IsZero() {
		e.due = e.fireTime(next)
	}
	return nil
}

// record commits a run and its event, unless another node already has.
func (e *entry) record(ctx context.Context, t *Runner, run, now time.Time) error {
	name := e.trigger.GetApp() + "/" + e.trigger.GetName()
	txn := &eventspb.Txn{
		Conditions: []*eventspb.Condition{{
			Keyspace: e.keyspace(), Key: e.trigger.GetName(), Test: &eventspb.Condition_Below{Below: encodeTime(run)},
		}},
		Puts: []*eventspb.Put{e.putRun(run)},
	}
	busy := false
	if e.trigger.GetSchedule().GetNoOverlap() {
		var err error
		if busy, err = e.busy(ctx, t.Broker); err != nil {
			return err
		}
	}
	if busy {
		t.Logger.Debug().Str("trigger", name).Time("scheduled", run).Msg("run skipped: the previous one has not finished")
	} else {
		txn.Appends = []*eventspb.Append{{Queue: e.queue(), Message: events.Encode(e.event(run, now))}}
	}
	_, err := t.Broker.Commit(ctx, txn)
	if refused, ok := errors.AsType[*events.ConditionError](err); ok {
		e.restore(refused.Item, now)
		return nil
	}
	if err != nil {
		return fmt.Errorf("fire %s: %w", name, err)
	}
	e.last = run
	return nil
}

func (e *entry) queue() string {
	return events.TriggerQueue(e.trigger)
}

// busy reports whether an earlier run's event is still unprocessed.
func (e *entry) busy(ctx context.Context, broker Broker) (bool, error) {
	found, err := broker.Inspect(ctx, e.queue())
	if err != nil {
		return false, fmt.Errorf("check %s for an unfinished run: %w", e.queue(), err)
	}
	for _, q := range found.GetQueues() {
		if q.GetQueue() == e.queue() {
			return q.GetReady()+q.GetDelayed()+q.GetLeased() > 0, nil
		}
	}
	return false, nil
}

func (e *entry) event(run, now time.Time) *eventspb.Message {
	return &eventspb.Message{
		Id: ulid.MustNew(ulid.Timestamp(now), ulid.DefaultEntropy()).String(), TimeUnixMs: now.UnixMilli(),
		ContentType: "application/json", Body: []byte(e.trigger.GetSchedule().GetInput()),
		Attributes: map[string]string{asserted.Scheduled: run.UTC().Format(time.RFC3339), events.AttrType: "Scheduled Event"},
	}
}
