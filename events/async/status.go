package async

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/internal/errdefs"
)

// The states of an unfinished call. Package dispatch defines the final states.
const (
	StatusWaiting = "waiting"
	StatusRunning = "running"
)

// The stages of a waiting call. A selector may name one instead of StatusWaiting.
const (
	StageReady    = "ready"
	StageDelayed  = "delayed"
	StageRetrying = "retrying"
)

var waitingStages = [...]string{StageReady, StageDelayed, StageRetrying}

// Status is a call's present state.
type Status struct {
	ID string
	dispatch.Result
	// Next is the time of a delayed call's next attempt.
	Next time.Time
	// Progress is what the handler has reported last. Only [Calls.Status] and [Calls.Wait] set it.
	Progress json.RawMessage

	stored *eventspb.Stored // nil if the call has a result
	// revision is that of the result under the call's ID, or 0. For a live call, that result is from before a redrive.
	revision uint64
}

// Live reports whether the call waits or runs. s may be nil.
func (s *Status) Live() bool {
	return s != nil && (s.Status == StatusWaiting || s.Status == StatusRunning)
}

// Stage returns the stage of a waiting call, and the status of any other.
func (s *Status) Stage() string {
	switch {
	case s.Status != StatusWaiting:
		return s.Status
	case s.Next.IsZero():
		return StageReady
	case s.Reason == "":
		return StageDelayed
	}
	return StageRetrying
}

// Cause returns that of the call's last failure, or "".
func (s *Status) Cause() string {
	cause, _ := events.CauseOf(cmp.Or(s.stored.GetReason(), s.Reason))
	return cause
}

// Status looks up a call by ID. It returns events.ErrNotFound if the call is unknown or
// its result has expired.
func (c *Calls) Status(ctx context.Context, app, id string) (*Status, error) {
	// The queue comes first. A live call overrides the result of its earlier failure, and one that
	// has left the queue has its result by the time of the read.
	s, err := c.queued(ctx, app, id)
	if err != nil {
		return nil, err
	}
	return c.withResult(ctx, app, id, s)
}

// UnknownCall returns the error for an ID that an app does not have. It matches events.ErrNotFound.
func UnknownCall(app, id string) error {
	return errdefs.New(events.ErrNotFound, fmt.Sprintf("app %s has no call %s, or its status has expired; "+
		"for a call of another app, pass that app as the SDK's option app, or as --app", app, id))
}

// withResult completes the status that a call has in its queue, which is nil if it has left that.
func (c *Calls) withResult(ctx context.Context, app, id string, s *Status) (*Status, error) {
	items, err := c.cfg.Store.GetMany(ctx, []*eventspb.ItemName{{Keyspace: dispatch.ResultKeyspace(app), Key: id}, {Keyspace: progressKeyspace(app), Key: id}})
	if err != nil {
		return nil, fmt.Errorf("find result of %s: %w", id, err)
	}
	result, progress := items[0], items[1]       // both are small
	if len(result.GetValue()) > 0 && !s.Live() { // of a dead letter, the result says more
		r, err := dispatch.ReadResult(result)
		if err != nil {
			return nil, err
		}
		s = &Status{ID: id, Result: *r}
	}
	if s == nil {
		return nil, UnknownCall(app, id)
	}
	s.revision = result.GetRevision()
	s.Progress = progress.GetValue()
	return s, nil
}

// queued returns the status of a call that is in a queue or among its dead letters, or nil.
func (c *Calls) queued(ctx context.Context, app, id string) (*Status, error) {
	for _, req := range searches(app, id) {
		found, err := c.cfg.Inspector.Browse(ctx, req)
		if err != nil && !errors.Is(err, events.ErrNotFound) {
			return nil, fmt.Errorf("find call %s: %w", id, err)
		}
		for _, m := range found.GetMessages() {
			if s, ok := c.statusOf(app, m); ok && s.ID == id {
				return s, nil
			}
		}
	}
	return nil, nil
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
	return statusIn(rule, m), true
}

// statusIn returns the status of a message in a queue with the given rule.
func statusIn(rule *dispatch.Rule, m *eventspb.Stored) *Status {
	s := &Status{ID: dispatch.CallID(m.GetQueue(), m.GetMessage().GetId()), stored: m, Result: dispatch.Result{
		Function: rule.Function, Job: rule.Job, Status: StatusWaiting, Attempts: m.GetAttempt() - m.GetLost() - 1, LostNodes: m.GetLost(),
		Reason: m.GetReason(),
	}}
	s.Describe(m.GetMessage())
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
	return s
}

// maxStopTimeout is the longest stopTimeout that a function may have.
const maxStopTimeout = 5 * time.Minute

// CancelRisk says what would go wrong if [Calls.Cancel] stopped a job now, or returns "". A job counts as finished while
// it stops, so one that waits for it may start beside it.
func (c *Calls) CancelRisk(ctx context.Context, app, id string) (risk string, _ error) {
	const overlap = "let the next job start while this one is still stopping, although they must not overlap (to avoid that, pause the trigger first)"
	s, err := c.Status(ctx, app, id)
	if err != nil || !s.Job || s.Status != StatusRunning {
		return "", err
	}
	queue, key := s.stored.GetQueue(), s.stored.GetMessage().GetKey()
	var t *clusterpb.Trigger
	if rule := c.cfg.Rules(queue); rule != nil {
		t = c.cfg.View().Trigger(state.AppName(app), rule.Trigger)
	}
	if t.GetSchedule().GetNoOverlap() {
		now := c.cfg.Clock.Now()
		if next := trigger.NextRun(t, now); !next.IsZero() && next.Sub(now) < maxStopTimeout {
			return overlap, nil
		}
	}
	if key == "" || t.GetPaused() {
		return "", nil
	}
	later, err := c.cfg.Inspector.Browse(ctx, &eventspb.BrowseRequest{Queue: queue, After: s.stored.GetSeq(), Max: MaxList})
	if err != nil {
		return "", fmt.Errorf("look for the jobs that wait for %s: %w", id, err)
	}
	if later.GetMore() || slices.ContainsFunc(later.GetMessages(), func(m *eventspb.Stored) bool { return m.GetMessage().GetKey() == key }) {
		return overlap, nil
	}
	return "", nil
}

// Cancel removes a waiting call or stops a running one. It returns events.ErrNotFound
// if the call has finished or does not exist. A job counts as finished while it stops, so overlaps
// is true for a running one whose key or schedule may start another meanwhile.
func (c *Calls) Cancel(ctx context.Context, app, id string) (overlaps bool, _ error) {
	s, err := c.Status(ctx, app, id)
	if err != nil {
		return false, err
	}
	if !s.Live() {
		return false, errdefs.New(events.ErrNotFound, fmt.Sprintf("call %s has already finished", id))
	}
	if s.Status == StatusWaiting {
		removed, err := c.remove(ctx, app, s)
		if _, ended := errors.AsType[*events.ConditionError](err); ended {
			return c.Cancel(ctx, app, id)
		}
		// A full disk takes no result, but the leader can still remove the call.
		if removed || err != nil && !errors.Is(err, errdefs.ErrDiskFull) {
			return false, err
		}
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
		settle := &eventspb.Settle{Lease: lease, Verdict: eventspb.Verdict_VERDICT_DONE}
		if s.Group != "" {
			settle.Ending = eventspb.Ending_ENDING_CANCELLED
		}
		txn.Settles = []*eventspb.Settle{settle}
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

// remove takes a waiting call from its queue and records it as cancelled, both at once, so that the call always has a
// status. It reports false if the call has just begun, and returns an *events.ConditionError if it has just ended.
func (c *Calls) remove(ctx context.Context, app string, s *Status) (removed bool, _ error) {
	put, err := dispatch.Cancelled(&dispatch.Rule{App: app, Function: s.Function, Job: s.Job}, s.stored, c.cfg.Clock.Now())
	if err != nil {
		return false, err
	}
	out, err := c.cfg.Store.Commit(events.WithoutQuota(ctx), &eventspb.Txn{
		Conditions: []*eventspb.Condition{{Keyspace: put.GetKeyspace(), Key: put.GetKey(), Test: &eventspb.Condition_Revision{Revision: s.revision}}},
		Puts:       []*eventspb.Put{put},
		Purges:     []*eventspb.Purge{{Queue: s.stored.GetQueue(), Seqs: []uint64{s.stored.GetSeq()}}},
	})
	if err != nil {
		return false, fmt.Errorf("cancel call %s: %w", s.ID, err)
	}
	return out.GetMoved() > 0, nil
}
