package async

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/asserted"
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

	stored *eventspb.Stored // nil if the call has a result
}

// Status looks up a call by ID. It returns events.ErrNotFound if the call is unknown or
// its result has expired.
func (c *Calls) Status(ctx context.Context, app, id string) (*Status, error) {
	// A call can finish between the two lookups, so try twice.
	for try := range 2 {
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
		for _, req := range searches(app, id) {
			found, err := c.cfg.Inspector.Browse(ctx, req)
			if err != nil && !errors.Is(err, events.ErrNotFound) {
				return nil, fmt.Errorf("find call %s: %w", id, err)
			}
			for _, m := range found.GetMessages() {
				// A dead letter usually has a result, which says more.
				s, ok := c.statusOf(app, m)
				matches := ok && s.ID == id
				if matches && (try > 0 || s.Status != dispatch.StatusFailed) {
					return s, nil
				}
			}
		}
	}
	return nil, fmt.Errorf("call %s: %w", id, events.ErrNotFound)
}

// searches returns where to look for an unfinished call. See [dispatch.CallID].
func searches(app, id string) []*eventspb.BrowseRequest {
	all := []*eventspb.BrowseRequest{{Prefix: events.Name(events.KindAsync, app, ""), Id: id}}
	if at := strings.LastIndexByte(id, '@'); at > 0 {
		for _, kind := range []events.Kind{events.KindTrigger, events.KindQueue} {
			all = append(all, &eventspb.BrowseRequest{Prefix: events.Name(kind, app, id[at+1:]), Id: id[:at]})
		}
	}
	return all
}

// ruleOf returns the rule of a queue whose messages are calls of the app: a function's own
// queue, or that of a job's trigger. For other queues it returns nil.
func (c *Calls) ruleOf(app, queue string) *dispatch.Rule {
	kind, in, name, err := events.Split(queue)
	if err != nil || in != app {
		return nil
	}
	switch rule := c.cfg.Rules(queue); {
	case rule != nil && rule.Job:
		return rule
	case kind == events.KindAsync:
		return &dispatch.Rule{App: app, Function: name}
	}
	return nil
}

// statusOf returns the status of a call that has no result, because it is unfinished or
// lost its node on every attempt. It returns false if m is not one of the app's calls.
func (c *Calls) statusOf(app string, m *eventspb.Stored) (*Status, bool) {
	rule := c.ruleOf(app, m.GetQueue())
	if rule == nil {
		return nil, false
	}
	s := &Status{ID: dispatch.CallID(m.GetQueue(), m.GetMessage().GetId()), stored: m, Result: dispatch.Result{
		Function: rule.Function, Job: rule.Job, Status: StatusWaiting, Attempts: m.GetAttempt() - m.GetLost() - 1, LostNodes: m.GetLost(),
		Accepted: time.UnixMilli(m.GetMessage().GetTimeUnixMs()).UTC(), Reason: m.GetReason(),
	}}
	switch m.GetState() {
	case eventspb.State_STATE_LEASED:
		s.Status = StatusRunning
		s.Node = m.GetNode()
		s.Attempts++
	case eventspb.State_STATE_DEAD:
		s.Status = dispatch.StatusFailed
		s.Final = true // it may be what crashes its nodes
		s.Attempts++
	case eventspb.State_STATE_DELAYED:
		s.Next = time.UnixMilli(m.GetNotBeforeUnixMs()).UTC()
	}
	return s, true
}

// Cancel removes a waiting call or stops a running one. It returns events.ErrNotFound
// if the call has finished or does not exist. A job counts as finished while it stops, so overlaps
// is true for a running one whose key or schedule may start another meanwhile.
func (c *Calls) Cancel(ctx context.Context, app, id string) (overlaps bool, _ error) {
	s, err := c.Status(ctx, app, id)
	if err != nil {
		return false, err
	}
	if s.Status != StatusWaiting && s.Status != StatusRunning {
		return false, fmt.Errorf("call %s has already finished: %w", id, events.ErrNotFound)
	}
	found, err := c.cfg.Inspector.Cancel(ctx, s.stored.GetQueue(), s.stored.GetMessage().GetId())
	if err != nil {
		return false, fmt.Errorf("cancel call %s: %w", id, err)
	}
	txn := new(eventspb.Txn)
	if found.GetState() == eventspb.State_STATE_LEASED {
		if !s.Job {
			return false, nil // the lease holder writes the result
		}
		// The leader's notice would be lost with its term or with the job's node. Ending
		// the lease is durable, and stops the job too.
		lease := &eventspb.Lease{Queue: found.GetQueue(), Seq: found.GetSeq(), Attempt: found.GetAttempt()}
		txn.Settles = []*eventspb.Settle{{Lease: lease, Verdict: eventspb.Verdict_VERDICT_DONE}}
		m := s.stored.GetMessage()
		overlaps = m.GetKey() != "" || m.GetAttributes()[asserted.Scheduled] != ""
	}
	put, err := dispatch.Cancelled(&dispatch.Rule{App: app, Function: s.Function, Job: s.Job}, found, c.cfg.Clock.Now())
	if err != nil {
		return false, err
	}
	txn.Puts = []*eventspb.Put{put}
	switch _, err := c.cfg.Store.Commit(ctx, txn); {
	case errors.Is(err, events.ErrLeaseLost): // the attempt has just ended, perhaps because of the notice
		if s, err := c.Status(ctx, app, id); err != nil || s.Status == dispatch.StatusCancelled {
			return false, err
		}
		return c.Cancel(ctx, app, id)
	case err != nil:
		return false, fmt.Errorf("record cancellation of %s: %w", id, err)
	}
	return overlaps, nil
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
	// Jobs selects only jobs, and Running only running calls.
	Jobs, Running bool
}

func (q *Query) selects(function string, job bool) bool {
	named := q.Function == "" || q.Function == function
	return named && (job || !q.Jobs)
}

// List returns an app's unfinished calls followed by its finished ones, oldest first,
// and reports whether there are more.
func (c *Calls) List(ctx context.Context, app string, q Query) (calls []Status, more bool, err error) {
	limit := min(max(q.Limit, 1), MaxList)
	for _, kind := range []events.Kind{events.KindAsync, events.KindTrigger, events.KindQueue} {
		info, err := c.cfg.Inspector.Inspect(ctx, events.Name(kind, app, ""))
		if err != nil {
			return nil, false, fmt.Errorf("list calls: %w", err)
		}
		for _, queue := range info.GetQueues() {
			if rule := c.ruleOf(app, queue.GetQueue()); rule == nil || !q.selects(rule.Function, rule.Job) {
				continue
			}
			found, err := c.unfinished(ctx, app, queue, q.Running, limit-len(calls)+1)
			if err != nil {
				return nil, false, fmt.Errorf("list calls in %s: %w", queue.GetQueue(), err)
			}
			calls = append(calls, found...)
			if len(calls) > limit {
				return calls[:limit], true, nil
			}
		}
	}
	if q.Running {
		return calls, false, nil
	}
	return c.appendFinished(ctx, app, q, limit, calls)
}

// unfinished returns the first calls in a queue, or the first running ones. It stops reading
// once it has limit of them.
func (c *Calls) unfinished(ctx context.Context, app string, queue *eventspb.QueueInfo, running bool, limit int) (calls []Status, err error) {
	req := &eventspb.BrowseRequest{Queue: queue.GetQueue(), Max: int32(limit)}
	if running {
		limit = min(limit, int(queue.GetLeased()))
	}
	// Delayed calls may precede the running ones, but a long backlog is not worth reading.
	for read := 0; len(calls) < limit && read < 10*MaxList; {
		page, err := c.cfg.Inspector.Browse(ctx, req)
		if err != nil {
			return nil, err
		}
		for _, m := range page.GetMessages() {
			read = read + 1
			req.After = m.GetSeq()
			if s, ok := c.statusOf(app, m); ok && (!running || s.Status == StatusRunning) {
				s.stored = nil // it holds the payload
				calls = append(calls, *s)
			}
		}
		if !page.GetMore() {
			break
		}
	}
	return calls, nil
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
			if !q.selects(r.Function, r.Job) {
				continue
			}
			if len(calls) == limit {
				return calls, true, nil
			}
			r.Body = nil
			r.Pieces = nil
			r.Input = "" // a reader could guess a short payload from it
			calls = append(calls, Status{ID: item.GetKey(), Result: *r})
		}
		if !page.GetMore() {
			return calls, false, nil
		}
	}
}
