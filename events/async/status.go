package async

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
)

// The states of an unfinished call. Package dispatch defines the final states.
const (
	StatusWaiting = "waiting"
	StatusRunning = "running"
)

// Status describes a call's progress.
type Status struct {
	ID string
	dispatch.Result
	// Next is the time of a delayed call's next attempt.
	Next time.Time
}

// Status looks up a call by ID. It returns events.ErrNotFound if the call is unknown or
// its result has expired.
func (c *Calls) Status(ctx context.Context, app, id string) (*Status, error) {
	// A call can finish between the two lookups, so try twice.
	for range 2 {
		item, err := c.cfg.Store.Get(ctx, dispatch.ResultKeyspace(app), id)
		if err != nil {
			return nil, fmt.Errorf("find result of %s: %w", id, err)
		}
		if item != nil {
			r, err := dispatch.ReadResult(item)
			if err != nil {
				return nil, err
			}
			return &Status{ID: id, Result: *r}, nil
		}
		found, err := c.cfg.Inspector.Browse(ctx, &eventspb.BrowseRequest{Prefix: queuePrefix(app), Id: id})
		if err != nil && !errors.Is(err, events.ErrNotFound) {
			return nil, fmt.Errorf("find call %s: %w", id, err)
		}
		for _, m := range found.GetMessages() {
			if s, ok := statusOf(app, m); ok {
				return s, nil
			}
		}
	}
	return nil, fmt.Errorf("call %s: %w", id, events.ErrNotFound)
}

// queuePrefix returns the name prefix of an app's call queues.
func queuePrefix(app string) string { return events.Name(events.KindAsync, app, "") }

// statusOf returns the status of a call that has no result, because it is unfinished or
// lost its node on every attempt. It returns false if m is not one of the app's calls.
func statusOf(app string, m *eventspb.Stored) (*Status, bool) {
	kind, in, function, err := events.Split(m.GetQueue())
	if err != nil || kind != events.KindAsync || in != app {
		return nil, false
	}
	s := &Status{ID: m.GetMessage().GetId(), Result: dispatch.Result{
		Function: function, Status: StatusWaiting, Attempts: m.GetAttempt() - 1,
		Accepted: time.UnixMilli(m.GetMessage().GetTimeUnixMs()).UTC(), Reason: m.GetReason(),
	}}
	switch m.GetState() {
	case eventspb.State_STATE_LEASED:
		s.Status, s.Node, s.Attempts = StatusRunning, m.GetNode(), m.GetAttempt()
	case eventspb.State_STATE_DEAD:
		s.Status, s.Attempts = dispatch.StatusFailed, m.GetAttempt()
	case eventspb.State_STATE_DELAYED:
		s.Next = time.UnixMilli(m.GetNotBeforeUnixMs()).UTC()
	}
	return s, true
}

// Cancel removes a waiting call or stops a running one. It returns events.ErrNotFound
// if the call has finished or does not exist.
func (c *Calls) Cancel(ctx context.Context, app, id string) error {
	s, err := c.Status(ctx, app, id)
	if err != nil {
		return err
	}
	if s.Status != StatusWaiting && s.Status != StatusRunning {
		return fmt.Errorf("call %s has already finished: %w", id, events.ErrNotFound)
	}
	found, err := c.cfg.Inspector.Cancel(ctx, queuePrefix(app), id)
	if err != nil {
		return fmt.Errorf("cancel call %s: %w", id, err)
	}
	if found.GetState() == eventspb.State_STATE_LEASED {
		return nil // the lease holder writes the result
	}
	put, err := dispatch.Cancelled(app, s.Function, found, c.cfg.Clock.Now())
	if err != nil {
		return err
	}
	if _, err := c.cfg.Store.Commit(ctx, &eventspb.Txn{Puts: []*eventspb.Put{put}}); err != nil {
		return fmt.Errorf("record cancellation of %s: %w", id, err)
	}
	return nil
}

// MaxList is the maximum number of calls that List returns.
const MaxList = 1000

// Query selects calls.
type Query struct {
	// Function selects one function; empty means all.
	Function string
	// Since omits finished calls that were accepted earlier. The time is taken from the
	// ID, so calls with caller-chosen IDs may be omitted too.
	Since time.Time
	// Limit is the number of calls to return, at most MaxList.
	Limit int
}

// List returns an app's unfinished calls followed by its finished ones, oldest first,
// and reports whether there are more.
func (c *Calls) List(ctx context.Context, app string, q Query) (calls []Status, more bool, err error) {
	limit, function := min(max(q.Limit, 1), MaxList), q.Function
	prefix := events.Name(events.KindAsync, app, function)
	info, err := c.cfg.Inspector.Inspect(ctx, prefix)
	if err != nil {
		return nil, false, fmt.Errorf("list calls: %w", err)
	}
	for _, queue := range info.GetQueues() {
		if function != "" && queue.GetQueue() != prefix {
			continue
		}
		found, err := c.cfg.Inspector.Browse(ctx, &eventspb.BrowseRequest{Queue: queue.GetQueue(), Max: int32(limit - len(calls) + 1)})
		if err != nil {
			return nil, false, fmt.Errorf("list calls in %s: %w", queue.GetQueue(), err)
		}
		for _, m := range found.GetMessages() {
			if s, ok := statusOf(app, m); ok {
				calls = append(calls, *s)
			}
		}
		if len(calls) > limit {
			return calls[:limit], true, nil
		}
		if found.GetMore() { // large payloads filled the page
			return calls, true, nil
		}
	}
	return c.appendFinished(ctx, app, q, limit, calls)
}

// appendFinished appends the finished calls.
func (c *Calls) appendFinished(ctx context.Context, app string, q Query, limit int, calls []Status) ([]Status, bool, error) {
	after := ""
	if ms := q.Since.UnixMilli(); ms > 0 {
		var id ulid.ULID // the smallest ID with that timestamp
		if err := id.SetTime(uint64(ms)); err == nil {
			after = id.String()
		}
	}
	for {
		page, err := c.cfg.Store.Range(ctx, &eventspb.RangeRequest{Keyspace: dispatch.ResultKeyspace(app), After: after, Max: MaxList})
		if err != nil {
			return nil, false, fmt.Errorf("list results: %w", err)
		}
		for _, item := range page.GetItems() {
			after = item.GetKey()
			r, err := dispatch.ReadResult(item)
			if err != nil {
				return nil, false, err
			}
			if q.Function != "" && r.Function != q.Function {
				continue
			}
			if len(calls) == limit {
				return calls, true, nil
			}
			r.Body = nil
			calls = append(calls, Status{ID: item.GetKey(), Result: *r})
		}
		if !page.GetMore() {
			return calls, false, nil
		}
	}
}
