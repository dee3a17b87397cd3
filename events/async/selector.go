package async

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
)

// Selector selects the calls of an app that match all of its fields. An empty field matches every call.
type Selector struct {
	// Function is NAME or NAME:QUALIFIER. The latter selects the calls that have named that qualifier, or have run as that version.
	Function, Group, Status string
	// ErrorType is the type of the error with which the handler has failed last.
	ErrorType string
	// Cause is that of the last failure, as [events.CauseOf] returns it. ID selects one call.
	Cause, ID string
	// Since and Until bound the time at which a call was accepted. Until is exclusive.
	Since, Until time.Time
	// FailedBefore spares later failures from a redrive.
	FailedBefore time.Time
}

// name returns the function's name without a qualifier.
func (s *Selector) name() string {
	name, _, _ := strings.Cut(s.Function, ":")
	return name
}

func (s *Selector) matchesFunction(call *Status) bool {
	name, qualifier, _ := strings.Cut(s.Function, ":")
	if name != "" && call.Function != name {
		return false
	}
	return qualifier == "" || qualifier == cmp.Or(call.Qualifier, string(state.Live)) || qualifier == strconv.FormatUint(call.Version, 10)
}

// checkSelector is [Selector.check] for an operation. It also refuses a name that stands for nothing, which would look
// as if there were nothing to do, and an empty selector if the operation cannot be undone.
func (c *Calls) checkSelector(ctx context.Context, app string, s *Selector, verb string, statuses ...string) error {
	if *s == (Selector{}) && (verb == "cancel" || verb == "delete") {
		return errdefs.New(errdefs.ErrInvalid, fmt.Sprintf("an empty selector would %s every call of the app; name a function, a group, a status or a time", verb))
	}
	if err := s.check(verb, statuses...); err != nil || s.Function == "" {
		return err
	}
	name, qualifier, _ := strings.Cut(s.Function, ":")
	uncallable := c.checkFunction(ctx, state.FunctionKey{App: state.AppName(app), Name: state.FunctionName(name)}, qualifier)
	if uncallable == nil {
		return nil
	}
	// The calls and the results of a function outlive it.
	for q := (Query{Selector: Selector{Function: s.Function}, Limit: 1}); ; {
		page, err := c.list(ctx, app, q)
		switch {
		case err != nil, len(page.Calls) > 0:
			return err
		case !page.More && errors.Is(uncallable, state.ErrHasTasks):
			return errdefs.New(errdefs.ErrNotFound, uncallable.Error())
		case !page.More:
			return errdefs.New(errdefs.ErrNotFound, fmt.Sprintf("app %s has no function %.80q, and no calls or results under that name", app, s.Function))
		}
		q.Marker = page.Next
	}
}

// check refuses a selector that cannot match a call with one of the given statuses. verb names what the caller does with those.
func (s *Selector) check(verb string, statuses ...string) error {
	if slices.Contains(statuses, StatusWaiting) {
		statuses = slices.Concat(statuses, waitingStages[:])
	}
	if s.Status != "" && !slices.Contains(statuses, s.Status) {
		return errdefs.New(errdefs.ErrInvalid, fmt.Sprintf("cannot %s calls with the status %.40q; choose from %s", verb, s.Status, strings.Join(statuses, ", ")))
	}
	if !s.FailedBefore.IsZero() && verb != "redrive" {
		return errdefs.New(errdefs.ErrInvalid, fmt.Sprintf("cannot %s calls by the time of their failure; only a redrive takes failed_before", verb))
	}
	if !s.Until.IsZero() && s.Until.Before(s.Since) {
		return errdefs.New(errdefs.ErrInvalid, "until is before since, so no call can match")
	}
	return nil
}

// allows reports whether calls with one of the statuses may match.
func (s *Selector) allows(statuses ...string) bool {
	if slices.Contains(waitingStages[:], s.Status) {
		return slices.Contains(statuses, StatusWaiting)
	}
	return s.Status == "" || slices.Contains(statuses, s.Status)
}

func (s *Selector) matches(call *Status) bool {
	switch {
	case !s.matchesFunction(call), s.Group != "" && call.Group != s.Group, !s.allows(call.Status):
		return false
	case s.ID != "" && call.ID != s.ID, slices.Contains(waitingStages[:], s.Status) && call.Stage() != s.Status:
		return false
	case s.Cause != "" && call.Cause() != s.Cause:
		return false
	case call.Accepted.Before(s.Since), !s.Until.IsZero() && !call.Accepted.Before(s.Until):
		return false
	case !s.FailedBefore.IsZero() && !call.Finished.Before(s.FailedBefore): // without a result, the failure is an old one
		return false
	}
	return s.ErrorType == "" || failedWith(&call.Result, s.ErrorType)
}

// failedWith reports whether a call's last error has a type. A call that waits for a retry has no result, and neither
// has a dead letter after a day. Only their stored reasons tell the type, in the wording that every build has written.
func failedWith(r *dispatch.Result, errorType string) bool {
	var failure struct {
		Type string `json:"errorType"`
	}
	if json.Unmarshal(r.Error, &failure) == nil {
		return failure.Type == errorType
	}
	return strings.Contains(r.Reason, "function: "+errorType+": ")
}

// callQueue is a queue whose messages are calls.
type callQueue struct {
	*eventspb.QueueInfo
	rule *dispatch.Rule
	// after is the sequence number after which eachPage begins.
	after uint64
}

// has reports whether the queue has dead letters, or else live messages.
func (q callQueue) has(dead bool) bool {
	if dead {
		return q.GetDead() > 0
	}
	return q.GetReady()+q.GetDelayed()+q.GetLeased() > 0
}

// eachPage passes visit the live calls or the dead letters that a selector may match, a page of one queue at a time.
// It leaves out those that have arrived since the queues were found, so it always ends.
func (c *Calls) eachPage(ctx context.Context, app string, queues []callQueue, sel *Selector, dead bool, visit func([]*Status) error) error {
	if sel.ID != "" {
		s, err := c.queued(ctx, app, sel.ID)
		if s == nil || s.Live() == dead {
			return err
		}
		return visit([]*Status{s})
	}
	for _, q := range queues {
		req := sel.browseRequest(q.GetQueue(), dead)
		req.After = q.after
		for more := q.has(dead); more && req.GetAfter() < q.GetNewest(); {
			var calls []*Status
			var err error
			if calls, more, err = c.browse(ctx, app, req); err != nil {
				return err
			}
			if err := visit(slices.DeleteFunc(calls, func(s *Status) bool { return s.stored.GetSeq() > q.GetNewest() })); err != nil {
				return err
			}
		}
	}
	return nil
}

// queueKinds lists the kinds of queues that may hold calls, in the order of List.
var queueKinds = [...]events.Kind{events.KindAsync, events.KindTrigger, events.KindQueue}

// queuesOf returns the sorted queues of one kind that hold calls of a function, or of any if that is empty.
func (c *Calls) queuesOf(ctx context.Context, app string, kind events.Kind, function string) (found []callQueue, _ error) {
	info, err := c.cfg.Inspector.Inspect(ctx, events.Name(kind, app, ""))
	if err != nil {
		return nil, fmt.Errorf("find the queues of app %s: %w", app, err)
	}
	for _, q := range info.GetQueues() {
		if rule := c.ruleOf(app, q.GetQueue()); rule != nil && (function == "" || rule.Function == function) {
			found = append(found, callQueue{QueueInfo: q, rule: rule})
		}
	}
	return found, nil
}

// allQueuesOf is queuesOf for every kind.
func (c *Calls) allQueuesOf(ctx context.Context, app, function string) (all []callQueue, _ error) {
	for _, kind := range queueKinds {
		found, err := c.queuesOf(ctx, app, kind, function)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

// browseRequest returns the request for the first page of a queue's calls that may match.
func (s *Selector) browseRequest(queue string, dead bool) *eventspb.BrowseRequest {
	return &eventspb.BrowseRequest{Queue: queue, Dead: dead, Group: s.Group, Leased: s.Status == StatusRunning, Brief: true, Max: MaxList}
}

// browse returns a page of calls, and moves req to the next page. It reports whether there is one.
// A dead letter has its result, if that still exists.
func (c *Calls) browse(ctx context.Context, app string, req *eventspb.BrowseRequest) (calls []*Status, more bool, _ error) {
	page, err := c.cfg.Inspector.Browse(ctx, req)
	if err != nil {
		return nil, false, fmt.Errorf("read the calls in %s: %w", events.Plain(req.GetQueue()), err)
	}
	for _, m := range page.GetMessages() {
		req.After = m.GetSeq()
		if s, ok := c.statusOf(app, m); ok {
			calls = append(calls, s)
		}
	}
	if req.GetDead() {
		err = c.addResults(ctx, app, calls)
	}
	return calls, page.GetMore(), err
}

// addResults gives each call its stored result, if it has one.
func (c *Calls) addResults(ctx context.Context, app string, calls []*Status) error {
	ids := make([]string, len(calls))
	for i, s := range calls {
		ids[i] = s.ID
	}
	for done := 0; done < len(calls); {
		items, err := c.results(ctx, app, ids[done:])
		if err != nil {
			return err
		}
		for i, item := range items {
			if len(item.GetValue()) == 0 {
				continue
			}
			r, err := dispatch.ReadResult(item)
			if err != nil {
				return err
			}
			calls[done+i].Result = *r
		}
		done += len(items)
	}
	return nil
}

// Group returns the counts of an app's group, which include its messages in queues. It first waits
// until none of them waits or runs, for up to wait and at most events.MaxWait. Such a wait also covers the calls
// that are still rows of an outbox, so it ends only when the counts have stayed the same while those were moved.
func (c *Calls) Group(ctx context.Context, app, group string, wait time.Duration) (*eventspb.GroupInfo, error) {
	until := time.Now().Add(min(wait, events.MaxWait))
	for earlier := (*eventspb.GroupInfo)(nil); ; {
		info, err := c.cfg.Inspector.CountGroup(ctx, app, group, max(time.Until(until), 0))
		if err != nil || wait <= 0 || c.cfg.Outboxes == nil {
			return info, err
		}
		if info.GetWaiting()+info.GetRunning() > 0 || proto.Equal(info, earlier) {
			return info, nil
		}
		if some, err := c.cfg.Outboxes.AwaitOutboxes(ctx, app); !some || err != nil {
			return info, err
		}
		earlier = info
	}
}
