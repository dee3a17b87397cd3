package management

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/events/durable"
	"github.com/covey-dev/covey/events/durable/durablepb"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
)

// The limits that [wire.ExecutionDetail] and [wire.ExecutionData] document.
const executionText, operationText, maxWaiting = 256 << 10, 2 << 10, 20

// dateOf returns the zero time for 0.
func dateOf(unixMs int64) time.Time {
	if unixMs == 0 {
		return time.Time{}
	}
	return time.UnixMilli(unixMs).UTC()
}

func executionView(x *durablepb.Execution) wire.Execution {
	out := wire.Execution{
		App: x.App, Function: x.Function, Version: x.Version, Name: x.Name, ARN: durable.ARN(x), Status: strings.ToLower(x.Status),
		Started: dateOf(x.StartMs), Ended: dateOf(x.EndMs), Invocation: x.GetInvocation().GetRequestId(), Group: durable.GroupOf(x),
	}
	if x.EndMs == 0 {
		out.Failures = x.Failures
		if !x.GetPause().GetTimeoutPaused() {
			out.Deadline = dateOf(x.DeadlineMs)
		}
	}
	return out
}

func (s Executions) show(c *rest.Request) error {
	q := c.Query()
	paging := pagingOf(q)
	if q.Err != nil {
		return q.Err
	}
	ref, err := s.find(c)
	if err != nil {
		return err
	}
	ctx := c.R.Context()
	head, operations, err := s.Engine.Get(ctx, ref)
	if err != nil {
		return err
	}
	paging.Reverse = true
	paging.Marker = cmp.Or(paging.Marker, fmt.Sprint(head.Events)) // the timeline ends where head does
	_, history, earlier, err := s.Engine.History(ctx, ref, paging)
	if err != nil {
		return err
	}
	// The result of an asynchronous call needs the same scope.
	t := timeline{engine: s.Engine, redacted: !c.Caller.Any(auth.Invoke), latest: map[string]*wire.TimelineEntry{}}
	out := wire.ExecutionDetail{
		Execution: executionView(head), ExecutionData: t.data(ctx, operations[0], executionText),
		Redacted: t.redacted, Timeline: []wire.TimelineEntry{}, Earlier: earlier,
	}
	if head.EndMs == 0 {
		out.Waiting = t.waiting(operations, out.Deadline)
	}
	for _, event := range slices.Backward(history) {
		t.add(ctx, event)
	}
	for _, entry := range t.entries {
		out.Timeline = append(out.Timeline, *entry)
	}
	return c.Reply(http.StatusOK, out)
}

// timeline folds a page of events into one entry for each attempt of an operation.
type timeline struct {
	engine   *durable.Engine
	redacted bool
	entries  []*wire.TimelineEntry
	latest   map[string]*wire.TimelineEntry // by the operation's ID
}

func (t *timeline) add(ctx context.Context, e *durablepb.Entry) {
	switch at := dateOf(e.TimeMs); {
	case e.Event == durable.ExecutionPaused, e.Event == durable.ExecutionResumed:
		status := strings.ToLower(strings.TrimPrefix(e.Event, "Execution"))
		t.entries = append(t.entries, &wire.TimelineEntry{Type: "execution", Status: status, Started: at, Note: e.GetPause().GetReason()})
	case e.Error != nil:
		t.entries = append(t.entries, &wire.TimelineEntry{
			Type: "invocation", Name: e.RequestId, Status: "failed", Started: dateOf(e.StartMs), Ended: at,
			ExecutionData: t.data(ctx, &durablepb.Operation{Error: e.Error}, operationText),
		})
	case e.Operation != nil && e.Operation.Type != durable.TypeExecution:
		t.addOperation(ctx, e.Operation, at)
	}
	if e.Interrupted > 0 {
		t.entries = append(t.entries, &wire.TimelineEntry{
			Type: "step", Name: e.InterruptedName, Status: "interrupted", Started: dateOf(e.TimeMs),
			Note: fmt.Sprintf("%d of the steps may run twice; check their effects, and see \"Interrupted steps\" in the guide to durable functions", e.Interrupted),
		})
	}
}

func (t *timeline) addOperation(ctx context.Context, op *durablepb.Operation, at time.Time) {
	next := t.entryOf(op)
	if op.Status != durable.Started {
		next.Ended = at
		next.Attempt = op.Attempt
	}
	if op.Status != durable.Started || op.Type != durable.TypeStep { // a step starts with its previous attempt's outcome
		next.ExecutionData = t.data(ctx, op, operationText)
	}
	if op.Status == durable.Pending && op.Error != nil {
		next.Status = "failed"
	}
	if begun := t.latest[op.Id]; begun != nil && begun.Ended.IsZero() {
		next.Started = begun.Started
		next.Depth = begun.Depth
		*begun = next
		return
	} else if begun != nil || next.Attempt > 1 { // a retry or a resumption
		next.Started = at
	}
	place := len(t.entries)
	if parent := t.latest[op.ParentId]; parent != nil {
		next.Depth = parent.Depth + 1
		place = slices.Index(t.entries, parent) + 1
		for place < len(t.entries) && t.entries[place].Depth > parent.Depth {
			place++
		}
	}
	t.entries = slices.Insert(t.entries, place, &next)
	t.latest[op.Id] = &next
}

// entryOf describes an operation, without its payloads. For a step, it names the attempt that has not ended yet.
func (t *timeline) entryOf(op *durablepb.Operation) wire.TimelineEntry {
	e := wire.TimelineEntry{Type: strings.ToLower(op.Type), Name: op.Name, Status: strings.ToLower(op.Status), Started: dateOf(op.StartMs), Until: dateOf(op.DueMs)}
	e.Name = strings.TrimSuffix(e.Name, " create callback id") // which the Python SDK appends
	switch to := op.Target; {
	case op.Type == durable.TypeStep:
		e.Attempt = op.Attempt + 1
	case op.Type == durable.TypeContext:
		e.Name = cmp.Or(op.Name, op.SubType)
	case to.GetExecution() != "":
		e.Note = fmt.Sprintf("execution %s of %s/%s", to.Execution, to.App, to.Function)
	case to != nil:
		e.Note = "function " + to.Name
	case !t.redacted:
		e.Callback = op.CallbackId
	}
	return e
}

func (t *timeline) waiting(operations []*durablepb.Operation, deadline time.Time) (all []wire.TimelineEntry) {
	count := map[string]int{}
	for _, op := range operations {
		if !durable.Waits(op) || count[op.Type] == maxWaiting {
			continue
		}
		count[op.Type]++
		e := t.entryOf(op)
		// The JavaScript SDK gives the user's name to the context around a callback.
		if i := slices.IndexFunc(operations, func(p *durablepb.Operation) bool { return p.Id == op.ParentId }); i >= 0 && e.Name == "" {
			e.Name = operations[i].Name
		}
		if beat := max(op.StartMs, op.HeartbeatMs) + 1000*int64(op.HeartbeatSeconds); op.HeartbeatSeconds > 0 && (op.DueMs == 0 || beat < op.DueMs) {
			e.Until = dateOf(beat)
		}
		if op.Type == durable.TypeWait && !deadline.IsZero() && !e.Until.Before(deadline) {
			e.Note = "but the execution times out first (raise durable.timeout, and resume it on that version)"
		}
		all = append(all, e)
	}
	return all
}

// data reads the first bytes of an operation's payloads. A lost blob does not hide the rest of the history.
func (t *timeline) data(ctx context.Context, op *durablepb.Operation, limit int) (d wire.ExecutionData) {
	text := func(data []byte, err error) string {
		if err != nil {
			return "(unavailable: " + rest.FailureOf(err).Detail + ")"
		} else if len(data) <= limit {
			return string(data)
		}
		d.Truncated = true
		return strings.ToValidUTF8(string(data[:limit]), "") + "…"
	}
	read := func(p *durablepb.Payload) string {
		return text(t.engine.Payload(ctx, &durablepb.Payload{Data: p.GetData(), Blob: p.GetBlob(), Offset: p.GetOffset(), Size: min(p.GetSize(), int64(limit)+1)}))
	}
	if !t.redacted {
		d.Input, d.Result = read(op.Input), read(op.Result)
	}
	why, err := t.engine.Failure(ctx, op.Error)
	d.Error = text([]byte(strings.Join(append([]string{why.String()}, cmp.Or(why, &durable.Failure{}).Stack...), "\n")), err)
	return d
}
