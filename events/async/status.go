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

// The states of a call that is not over. Those after its end are package dispatch's.
const (
	StatusWaiting = "waiting"
	StatusRunning = "running"
)

// Status is how far a call is.
type Status struct {
	ID string
	dispatch.Result
	// Next is when a call that waits is tried, if that is later than now.
	Next time.Time
}

// Status finds a call by its id; events.ErrNotFound means that there is none, or none any
// more.
func (c *Calls) Status(ctx context.Context, app, id string) (*Status, error) {
	// A call can end between the two questions, so the first is asked again.
	for range 2 {
		item, err := c.cfg.Store.Get(ctx, dispatch.ResultSpace(app), id)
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
		found, err := c.cfg.Inspector.Browse(ctx, &eventspb.BrowseRequest{Prefix: queuesOf(app), Id: id})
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

// queuesOf is how the names of all queues with an app's calls begin.
func queuesOf(app string) string { return events.Name(events.KindAsync, app, "") }

// statusOf reads a call that is not over, or that has no result: one whose node was lost
// each time. It reports false for a message that is no call of the app.
func statusOf(app string, m *eventspb.Stored) (*Status, bool) {
	kind, in, function, err := events.Split(m.GetQueue())
	if err != nil || kind != events.KindAsync || in != app {
		return nil, false
	}
	s := &Status{ID: m.GetMessage().GetId(), Result: dispatch.Result{
		Function: function, Status: StatusWaiting, Attempts: m.GetAttempt() - 1,
		Accepted: time.UnixMilli(m.GetMessage().GetTimeUnixMs()).UTC(), Reason: m.GetReason(),
	}}
	switch m.GetPlace() {
	case eventspb.Place_PLACE_LEASED:
		s.Status, s.Node, s.Attempts = StatusRunning, m.GetNode(), m.GetAttempt()
	case eventspb.Place_PLACE_DEAD:
		s.Status, s.Attempts = dispatch.StatusFailed, m.GetAttempt()
	case eventspb.Place_PLACE_DELAYED:
		s.Next = time.UnixMilli(m.GetNotBeforeUnixMs()).UTC()
	}
	return s, true
}

// Cancel ends a call: one that waits will not run, and one that runs is stopped.
// events.ErrNotFound means that it is over, or was never there.
func (c *Calls) Cancel(ctx context.Context, app, id string) error {
	s, err := c.Status(ctx, app, id)
	if err != nil {
		return err
	}
	if s.Status != StatusWaiting && s.Status != StatusRunning {
		return fmt.Errorf("call %s is over: %w", id, events.ErrNotFound)
	}
	found, err := c.cfg.Inspector.Cancel(ctx, queuesOf(app), id)
	if err != nil {
		return fmt.Errorf("cancel call %s: %w", id, err)
	}
	if found.GetPlace() == eventspb.Place_PLACE_LEASED {
		return nil // whoever has it writes the result
	}
	put, err := dispatch.Cancelled(app, s.Function, found, c.cfg.Clock.Now())
	if err != nil {
		return err
	}
	if _, err := c.cfg.Store.Commit(ctx, &eventspb.Txn{Puts: []*eventspb.Put{put}}); err != nil {
		return fmt.Errorf("note that %s was cancelled: %w", id, err)
	}
	return nil
}

// ListMax is how many calls List returns at most.
const ListMax = 1000

// Query selects calls.
type Query struct {
	// Function is empty for those of all functions.
	Function string
	// Since leaves out calls that were accepted earlier and are over. It goes by their ids,
	// so those with ids of their callers' making may be missing.
	Since time.Time
	// Most is how many to return, at most ListMax.
	Most int
}

// List returns calls of an app: first those that are not over, then the others, the
// oldest first. More tells that there are others.
func (c *Calls) List(ctx context.Context, app string, q Query) (calls []Status, more bool, err error) {
	most, function := min(max(q.Most, 1), ListMax), q.Function
	prefix := events.Name(events.KindAsync, app, function)
	info, err := c.cfg.Inspector.Inspect(ctx, prefix)
	if err != nil {
		return nil, false, fmt.Errorf("list calls: %w", err)
	}
	for _, queue := range info.GetQueues() {
		if function != "" && queue.GetQueue() != prefix {
			continue
		}
		found, err := c.cfg.Inspector.Browse(ctx, &eventspb.BrowseRequest{Queue: queue.GetQueue(), Max: int32(most - len(calls) + 1)})
		if err != nil {
			return nil, false, fmt.Errorf("list calls in %s: %w", queue.GetQueue(), err)
		}
		for _, m := range found.GetMessages() {
			if s, ok := statusOf(app, m); ok {
				calls = append(calls, *s)
			}
		}
		if len(calls) > most {
			return calls[:most], true, nil
		}
	}
	return c.ended(ctx, app, q, most, calls)
}

// ended adds the calls that are over.
func (c *Calls) ended(ctx context.Context, app string, q Query, most int, calls []Status) ([]Status, bool, error) {
	after := ""
	if ms := q.Since.UnixMilli(); ms > 0 {
		var id ulid.ULID // the least one of that time
		if err := id.SetTime(uint64(ms)); err == nil {
			after = id.String()
		}
	}
	for {
		page, err := c.cfg.Store.Range(ctx, &eventspb.RangeRequest{Space: dispatch.ResultSpace(app), After: after, Max: ListMax})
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
			if len(calls) == most {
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
