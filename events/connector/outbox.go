package connector

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/async"
	"github.com/covey-dev/covey/events/connector/connectorpb"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/outbox"
)

// This file moves the rows of an outbox into the queues of their tasks. See DESIGN.md.

const (
	// MaxRows is the most rows that one query returns. Their keys fit in async.MaxFence.
	MaxRows = 500
	// The pause between two queries grows with the time since the last row, within these bounds.
	minPoll, maxPoll = 5 * time.Millisecond, 200 * time.Millisecond
	// moveTimeout limits the wait for rows that others move.
	moveTimeout = 5 * time.Second
	// fullBatch is the number of rows from which a larger batch gains too little to pause for it.
	fullBatch = 32
)

var rowID = regexp.MustCompile(outbox.IDPattern)

// Row is a row of an outbox.
type Row = connectorpb.Row

// RowKey identifies a row. Its number alone would match another row once the table has been created again.
type RowKey struct {
	Seq int64  `json:"seq"`
	ID  string `json:"id"`
}

// RowQuery is one exchange with an outbox.
type RowQuery struct {
	// Delete names the rows that are first deleted, durably.
	Delete []RowKey
	// ID asks for one row. Otherwise the query asks for the oldest rows that call one of Tasks.
	ID    string
	Tasks []string
}

// Outbox is a [Client] whose server can hold an outbox.
type Outbox interface {
	// Rows returns committed rows of the feed's app, in the order of their insertion.
	Rows(ctx context.Context, f *Feed, q RowQuery) ([]*Row, error)
}

// Calls stores the calls that rows have become. [async.Calls] implements and documents it.
type Calls interface {
	Transfer(context.Context, []*dispatch.Submission, async.Fence) (int, *eventspb.Outcome, error)
	TransferCancelled(context.Context, []*dispatch.Submission, async.Fence) (int, *eventspb.Outcome, error)
}

type transferFunc func(Calls, context.Context, []*dispatch.Submission, async.Fence) (int, *eventspb.Outcome, error)

// IsOutbox reports whether the feed, which may be nil, is an outbox.
func (f *Feed) IsOutbox() bool { return f != nil && f.Kind == string(state.OutboxSource) }

// mover moves the rows of one outbox. Any number of movers may work at once.
//
// Each transfer replaces the checkpoint with the keys of its rows, on condition that nobody else has replaced it.
// A mover deletes the checkpoint's rows before it reads any. So a row that it reads has not been transferred, or its own transfer fails.
type mover struct {
	m     *Manager
	feed  *Feed
	table Outbox
	// revision is that of the checkpoint, and undeleted has its rows while they may still exist.
	revision  uint64
	undeleted []RowKey
}

// withMover calls do with a mover that has not read its checkpoint yet.
func (m *Manager) withMover(ctx context.Context, f *Feed, do func(*mover) error) error {
	return m.use(ctx, f.App, f.Connection, func(c Client) error {
		table, ok := c.(Outbox)
		if !ok {
			return errUnable
		}
		return do(&mover{m: m, feed: f, table: table})
	})
}

// checkpoint names the item. It belongs to the connection, so it outlasts a source that is deleted and created again.
func (v *mover) checkpoint() (keyspace, key string) {
	return events.Name(events.KindMoved, v.feed.App, ""), v.feed.Connection
}

func (v *mover) load(ctx context.Context) error {
	keyspace, key := v.checkpoint()
	item, err := v.m.cfg.Store.Get(ctx, keyspace, key)
	if err != nil {
		return fmt.Errorf("read which rows were moved last: %w", err)
	}
	v.revision = item.GetRevision()
	v.undeleted = nil
	if len(item.GetValue()) == 0 {
		return nil
	}
	return json.Unmarshal(item.GetValue(), &v.undeleted)
}

// read deletes the checkpoint's rows, and returns those that q asks for.
func (v *mover) read(ctx context.Context, q RowQuery) ([]*Row, error) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	q.Delete = v.undeleted
	rows, err := v.table.Rows(ctx, v.feed, q)
	if err != nil {
		return nil, err
	}
	deleted := map[RowKey]bool{}
	for _, key := range q.Delete {
		deleted[key] = true
	}
	for i, row := range rows {
		if deleted[keyOf(row)] {
			return nil, fmt.Errorf("row %s is still there after its deletion; remove the trigger, rule or policy that keeps it", row.GetId())
		}
		task, _, _ := strings.Cut(row.GetName(), ":")
		asked := row.GetId() == q.ID || slices.Contains(q.Tasks, task)
		if i >= MaxRows || !asked || !rowID.MatchString(row.GetId()) {
			return nil, errors.New("the server has returned rows that were not asked for")
		}
	}
	v.undeleted = nil
	return rows, nil
}

func keyOf(row *Row) RowKey { return RowKey{row.GetSeq(), row.GetId()} }

// move transfers the first of the rows that q asks for, and returns how many it has found. Load the checkpoint after an error.
func (v *mover) move(ctx context.Context, q RowQuery, transfer transferFunc) (found int, _ error) {
	rows, err := v.read(ctx, q)
	if err != nil || len(rows) == 0 {
		return 0, err
	}
	calls := make([]*dispatch.Submission, len(rows))
	keys := make([]RowKey, len(rows))
	for i, row := range rows {
		calls[i] = v.m.cfg.DecodeRow(v.feed.Source, row)
		keys[i] = keyOf(row)
	}
	keyspace, key := v.checkpoint()
	n, out, err := transfer(v.m.cfg.Calls(), ctx, calls, func(n int) *eventspb.Txn {
		value, _ := json.Marshal(keys[:n]) // numbers and strings
		return &eventspb.Txn{
			Conditions: []*eventspb.Condition{{Keyspace: keyspace, Key: key, Test: &eventspb.Condition_Revision{Revision: v.revision}}},
			Puts:       []*eventspb.Put{{Keyspace: keyspace, Key: key, Value: value}},
		}
	})
	if err != nil {
		return 0, err
	}
	v.revision = out.GetRevision()
	v.undeleted = keys[:n]
	return len(rows), nil
}

func overtaken(err error) bool {
	_, refused := errors.AsType[*events.ConditionError](err)
	return refused
}

// run moves rows until ctx is done or something fails.
func (v *mover) run(ctx context.Context, sink Sink) error {
	err := v.load(ctx)
	for active := time.Now(); err == nil; {
		var found int
		if found, err = v.move(ctx, RowQuery{Tasks: callable(v.m.cfg.View(), v.feed)}, Calls.Transfer); overtaken(err) {
			err = v.load(ctx)
		} else if err == nil {
			sink.Report("", nil)
		}
		if found > 0 {
			active = time.Now()
		}
		if found < fullBatch && !backoff.Sleep(ctx, min(max(time.Since(active)/10, minPoll), maxPoll)) {
			break
		}
	}
	return err
}

// callable returns the tasks that an outbox lists and that are deployed. The rows of any other wait in the table.
func callable(view *state.View, f *Feed) []string {
	return slices.DeleteFunc(slices.Clone(f.Source.GetTasks()), func(name string) bool {
		v, err := view.Resolve(state.AppName(f.App), state.FunctionName(name), "", 0)
		return err != nil || v.CheckCallable() != nil
	})
}

func (m *Manager) outboxes(app string) (all []*Feed) {
	for _, s := range m.cfg.View().Sources(state.AppName(app), state.OutboxSource) {
		all = append(all, FeedOf(nil, s))
	}
	return all
}

// Find implements [async.Outboxes].
func (m *Manager) Find(ctx context.Context, app, id string) (*async.Unmoved, error) {
	var failures []error
	for _, f := range m.outboxes(app) {
		var rows []*Row
		failures = append(failures, m.withMover(ctx, f, func(v *mover) (err error) {
			rows, err = v.read(ctx, RowQuery{ID: id})
			return err
		}))
		if len(rows) == 0 {
			continue
		}
		call := &async.Unmoved{Submission: m.cfg.DecodeRow(f.Source, rows[0])}
		if !slices.Contains(callable(m.cfg.View(), f), call.Function) {
			call.Reason = fmt.Sprintf("it stays in the outbox until %s is deployed, and outbox/%s lists it under tasks", call.Function, f.Source.GetName())
		}
		return call, nil
	}
	return nil, errors.Join(failures...)
}

// Cancel implements [async.Outboxes]. It moves the row itself, so that no other mover can.
func (m *Manager) Cancel(ctx context.Context, app, id string) (cancelled bool, _ error) {
	for _, f := range m.outboxes(app) {
		err := m.withMover(ctx, f, func(v *mover) error {
			if err := v.load(ctx); err != nil {
				return err
			}
			found, err := v.move(ctx, RowQuery{ID: id}, Calls.TransferCancelled)
			if cancelled = found > 0; cancelled {
				_, _ = v.read(ctx, RowQuery{ID: id}) // if the row stays, the next mover deletes it
			}
			return err
		})
		if cancelled || err != nil && !overtaken(err) {
			return cancelled, err
		}
	}
	return false, nil
}

// AwaitOutboxes implements [async.Outboxes].
func (m *Manager) AwaitOutboxes(ctx context.Context, app string) (some bool, _ error) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	all := m.outboxes(app)
	for _, f := range all {
		if err := m.withMover(ctx, f, func(v *mover) error { return v.awaitMoved(ctx, began) }); err != nil {
			return true, errdefs.New(events.ErrUnavailable, fmt.Sprintf("calls of the group may still be in outbox/%s: %v", f.Source.GetName(), err))
		}
	}
	return len(all) > 0, nil
}

// awaitMoved waits until another mover has moved and deleted the rows that were inserted before a time.
func (v *mover) awaitMoved(ctx context.Context, before time.Time) error {
	for pause := backoff.New(minPoll, maxPoll); ; {
		newer := time.Since(before).Truncate(time.Millisecond)
		rows, err := v.read(ctx, RowQuery{Tasks: callable(v.m.cfg.View(), v.feed)})
		if err != nil || !slices.ContainsFunc(rows, func(r *Row) bool { return r.Age() >= newer }) {
			return err
		}
		if !pause.Wait(ctx) {
			return errors.New("its rows are not being moved quickly enough")
		}
	}
}
