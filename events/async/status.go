package async

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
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

var finalStates = [...]string{dispatch.StatusSucceeded, dispatch.StatusFailed, dispatch.StatusCancelled}

// Status is a call's present state.
type Status struct {
	ID string
	dispatch.Result
	// Next is the time of a delayed call's next attempt.
	Next time.Time
	// After is the group for which the call is held back, if any. Next is unknown then.
	After string
	// Cancelling means that the call has been cancelled, and ends once its handler has stopped.
	Cancelling bool
	// Progress is what the handler has reported last. Only [Calls.Status] and [Calls.Wait] set it.
	Progress json.RawMessage

	stored *eventspb.Stored // nil if the call has a result
	// revision is that of the result. Only a list sets it.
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
	case s.After != "":
		return StageDelayed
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
	s, err := c.stored(ctx, app, id)
	if errors.Is(err, events.ErrNotFound) && c.mayBeTransferred(id) {
		return c.findTransferred(ctx, app, id)
	}
	return s, err
}

// stored is Status for a call that the store has under that ID.
func (c *Calls) stored(ctx context.Context, app, id string) (*Status, error) {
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
	case rule != nil && (rule.Job || kind == events.KindAsync):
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
		Reason: m.GetReason(), ReplacedBy: m.GetMark().GetReplacedBy(),
	}}
	s.Cancelling = m.GetMark().GetCancelled()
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
		if s.After = events.AwaitedGroup(m); s.After == "" {
			s.Next = time.UnixMilli(m.GetNotBeforeUnixMs()).UTC()
		}
	}
	return s
}
