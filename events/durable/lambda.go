package durable

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/covey-dev/covey/events/durable/durablepb"
)

// Page is a part of an execution's operations, in Lambda's JSON.
type Page struct {
	Operations []operation
	NextMarker string `json:",omitempty"`
}

// operation is Lambda's Operation.
type operation struct {
	identity
	Type, Status                 string
	StartTimestamp, EndTimestamp float64 `json:",omitempty"`

	ExecutionDetails, ContextDetails, StepDetails, WaitDetails, CallbackDetails, ChainedInvokeDetails *details `json:",omitempty"`
}

type identity struct {
	ID            string `json:"Id"`
	ParentID      string `json:"ParentId,omitempty"`
	Name, SubType string `json:",omitempty"`
}

// details is the union of the details of all types.
type details struct {
	InputPayload, Result                        *string         `json:",omitempty"`
	Error                                       json.RawMessage `json:",omitempty"`
	Attempt                                     *uint32         `json:",omitempty"`
	ReplayChildren                              bool            `json:",omitempty"`
	CallbackID                                  string          `json:"CallbackId,omitempty"`
	NextAttemptTimestamp, ScheduledEndTimestamp float64         `json:",omitempty"`
}

// Document is an object in one of Lambda's responses.
type Document map[string]any

// set adds a value unless it is zero.
func set[T comparable](d Document, name string, value T) {
	if value != *new(T) {
		d[name] = value
	}
}

// Seconds converts Unix milliseconds to a time in Lambda's responses.
func Seconds(unixMs int64) float64 { return float64(unixMs) / 1000 }

// encoder converts to Lambda's shapes. It reads payloads, and keeps the first error.
type encoder struct {
	engine *Engine
	ctx    context.Context
	// forEvent selects the form of a function's event, whose times are milliseconds.
	forEvent bool
	// bare leaves the payloads out of a history.
	bare bool
	err  error
}

func (e *Engine) encoder(ctx context.Context) *encoder { return &encoder{engine: e, ctx: ctx} }

func (n *encoder) time(unixMs int64) float64 {
	if n.forEvent {
		return float64(unixMs)
	}
	return Seconds(unixMs)
}

func (n *encoder) bytes(p *durablepb.Payload) (data json.RawMessage) {
	if n.err == nil {
		data, n.err = n.engine.Payload(n.ctx, p)
	}
	return data
}

func (n *encoder) text(p *durablepb.Payload) *string {
	if p == nil {
		return nil
	}
	return new(string(n.bytes(p)))
}

// event returns the input of the current invocation.
func (n *encoder) event(s snapshot) ([]byte, error) {
	n.forEvent = true
	room := n.engine.cfg.MaxBody / 8 // JSON takes up to six bytes for one
	first, err := n.page(s, cursor{}, maxPage, room)
	if err != nil {
		return nil, err
	}
	updated := []string{}
	for i, op := range s.operations {
		fromOutside := external(op) && op.EndMs != 0
		notable := i == 0 || op.Status == Ready || fromOutside
		if op.Entry > s.head.Seen && notable && int64(len(updated)*maxName) < room {
			updated = append(updated, op.Id)
		}
	}
	return json.Marshal(Document{
		"DurableExecutionArn": ARN(s.head), "CheckpointToken": token(s.head.Invocation, 0), "InitialExecutionState": first, "UpdatedOperationIds": updated,
	})
}

// cursor selects the operations from an index on that have changed after some entries.
type cursor struct{ index, seen uint32 }

const cursorFormat = "%d.%d"

// page returns up to limit operations in about room bytes. The first operation may exceed room, except in an event.
func (n *encoder) page(s snapshot, from cursor, limit int, room int64) (Page, error) {
	p := Page{Operations: []operation{}}
	closed := map[string]bool{} // the contexts that a replay does not enter
	shown := s.operations
	if from.seen == 0 && s.head.GetInvocation().GetTrial() {
		shown = s.forTrial()
	}
	for i, op := range shown {
		reopened := op.Type == TypeInvoke && op.Status == Ready // the function must make the call again
		hidden := closed[op.ParentId] || reopened
		skipsChildren := hidden || op.EndMs != 0 && !op.ReplayChildren
		if from.seen == 0 && op.Type == TypeContext && skipsChildren {
			closed[op.Id] = true
		}
		if hidden || uint32(i) < from.index || op.Entry <= from.seen {
			continue
		}
		room -= weight(op)
		mayEndHere := n.forEvent || len(p.Operations) > 0 // only an event's page may be empty
		outOfRoom := room < 0 && mayEndHere
		if len(p.Operations) == limit || outOfRoom {
			if !s.ended() { // an ended execution has no token with which to fetch the next page
				p.NextMarker = fmt.Sprintf(cursorFormat, i, from.seen)
			}
			break
		}
		p.Operations = append(p.Operations, n.operation(op))
	}
	return p, n.err
}

func (n *encoder) operation(op *durablepb.Operation) operation {
	out := operation{
		identity: identity{op.Id, op.ParentId, op.Name, op.SubType},
		Type:     op.Type, Status: op.Status, StartTimestamp: n.time(op.StartMs), EndTimestamp: n.time(op.EndMs),
	}
	d := &details{}
	if op.Held == "" && op.Type != TypeExecution {
		d.Result = n.text(op.Result)
		d.Error = n.bytes(op.Error)
	}
	switch op.Type {
	case TypeExecution:
		out.ExecutionDetails = d
		d.InputPayload = n.text(op.Input)
	case TypeContext:
		out.ContextDetails = d
		d.ReplayChildren = op.ReplayChildren
	case TypeStep:
		out.StepDetails = d
		d.Attempt = &op.Attempt
		d.NextAttemptTimestamp = n.time(op.DueMs)
	case TypeWait:
		out.WaitDetails = d
		d.ScheduledEndTimestamp = n.time(op.DueMs)
	case TypeCallback:
		out.CallbackDetails = d
		d.CallbackID = op.CallbackId
	case TypeInvoke:
		out.ChainedInvokeDetails = d
	}
	return out
}

// Summary returns an execution as Lambda lists it.
func Summary(x *durablepb.Execution) Document {
	d := Document{"DurableExecutionArn": ARN(x), "DurableExecutionName": x.Name, "FunctionArn": FunctionARN(x), "Status": x.Status, "StartTimestamp": Seconds(x.StartMs)}
	set(d, "EndTimestamp", Seconds(x.EndMs))
	return d
}

// Describe returns the response of Lambda's GetDurableExecution, with or without the payloads.
func (e *Engine) Describe(ctx context.Context, ref Ref, payloads bool) (Document, error) {
	const dayMs = 24 * 60 * 60 * 1000
	s, err := e.load(ctx, ref)
	if err != nil {
		return nil, err
	}
	n := e.encoder(ctx)
	x := s.head
	root := s.operations[0]
	d := Summary(s.head)
	d["Version"] = strconv.FormatUint(x.Version, 10)
	d["ExecutionDataIncluded"] = payloads
	d["DurableConfig"] = Document{"ExecutionTimeout": (x.TimeoutMs + 999) / 1000, "RetentionPeriodInDays": (x.RetentionMs + dayMs - 1) / dayMs}
	if !s.ended() {
		set(d, "ExpectedExecutionTimeoutTimestamp", Seconds(s.deadline()))
	}
	if t := x.Trace; len(t) >= 55 { // X-Ray's spelling of a traceparent
		d["TraceHeader"] = Document{"XAmznTraceId": fmt.Sprintf("Root=1-%s-%s;Parent=%s;Sampled=%d", t[3:11], t[11:35], t[36:52], t[54]&1)}
	}
	if p := x.Pause; p != nil {
		d["PauseDetails"] = Document{"PauseRequestTimestamp": Seconds(p.RequestMs), "Reason": p.Reason, "ExecutionTimeoutPaused": p.TimeoutPaused}
	}
	if payloads {
		set(d, "InputPayload", n.text(root.Input))
		set(d, "Result", n.text(root.Result))
		if root.Error != nil {
			d["Error"] = n.bytes(root.Error)
		}
	}
	return d, n.err
}

// DescribeHistory returns the response of Lambda's GetDurableExecutionHistory, with or without the payloads.
func (e *Engine) DescribeHistory(ctx context.Context, ref Ref, p Paging, payloads bool) (Document, error) {
	x, entries, next, err := e.History(ctx, ref, p)
	n := e.encoder(ctx)
	all := make([]Document, len(entries))
	n.bare = !payloads
	for i, entry := range entries {
		d := Document{"EventType": entry.Event, "EventId": entry.EventId, "EventTimestamp": Seconds(entry.TimeMs)}
		op := entry.Operation
		if entry.Pause != nil {
			op = &durablepb.Operation{Id: rootID(x), Name: x.Name}
		}
		set(d, "Id", op.GetId())
		set(d, "ParentId", op.GetParentId())
		set(d, "Name", op.GetName())
		set(d, "SubType", op.GetSubType())
		all[i] = d
		d[entry.Event+"Details"] = n.details(x, entry)
	}
	page := Document{"Events": all}
	set(page, "NextMarker", next)
	if err != nil {
		return page, err
	}
	return page, n.err
}

func (n *encoder) details(x *durablepb.Execution, entry *durablepb.Entry) Document {
	d := Document{}
	op := entry.Operation
	pause := entry.Pause
	if pause.GetReason() != "" {
		d["Reason"] = n.wrap(inline([]byte(pause.Reason)))
	}
	switch {
	case entry.Event == InvocationCompleted:
		d["StartTimestamp"] = Seconds(entry.StartMs)
		d["EndTimestamp"] = Seconds(entry.TimeMs)
		d["RequestId"] = entry.RequestId
		if entry.Error != nil {
			d["Error"] = n.wrapError(entry.Error)
		}
	case entry.Event == ExecutionPaused:
		d["PauseRequestTimestamp"] = Seconds(pause.GetRequestMs())
		d["ExecutionTimeoutPaused"] = pause.GetTimeoutPaused()
	case entry.Event == ExecutionResumed:
		d["ResumeRequestTimestamp"] = Seconds(pause.GetRequestMs())
	case op.GetStatus() == Started:
		return n.startDetails(x, op)
	case op.GetType() == TypeExecution && op.Status == TimedOut:
	case op.GetType() == TypeWait && op.Status == Succeeded:
		d["Duration"] = (op.DueMs - op.StartMs) / 1000
	case op.GetStatus() == Succeeded, op.GetStatus() == Pending && op.Error == nil:
		d["Result"] = n.wrap(op.Result)
	default:
		d["Error"] = n.wrapError(op.GetError())
	}
	if op.GetType() == TypeStep {
		retry := Document{"CurrentAttempt": op.Attempt}
		set(retry, "NextAttemptDelaySeconds", max(op.DueMs-entry.TimeMs, 0)/1000)
		d["RetryDetails"] = retry
	}
	return d
}

func (n *encoder) startDetails(x *durablepb.Execution, op *durablepb.Operation) Document {
	d := Document{}
	seconds := max(op.DueMs-op.StartMs, 0) / 1000
	switch t := op.Target; op.Type {
	case TypeExecution:
		d["Input"] = n.wrap(op.Input)
		d["ExecutionTimeout"] = (x.TimeoutMs + 999) / 1000
	case TypeWait:
		d["Duration"] = seconds
		d["ScheduledEndTimestamp"] = Seconds(op.DueMs)
	case TypeCallback:
		d["CallbackId"] = op.CallbackId
		set(d, "Timeout", seconds)
		set(d, "HeartbeatTimeout", op.HeartbeatSeconds)
	case TypeInvoke:
		d["FunctionName"] = t.GetName()
		d["Input"] = n.wrap(op.Input)
		set(d, "TenantId", t.GetTenantId())
		if t.GetVersion() != 0 {
			d["ExecutedVersion"] = strconv.FormatUint(t.Version, 10)
		}
		if t.GetExecution() != "" {
			d["DurableExecutionArn"] = ARN(&durablepb.Execution{App: t.App, Function: t.Function, Version: t.Version, Id: t.Execution, Name: t.Execution})
		}
	}
	return d
}

// wrap returns an input or a result as a history has it.
func (n *encoder) wrap(p *durablepb.Payload) Document {
	if n.bare || p == nil {
		return Document{"Truncated": n.bare}
	}
	return Document{"Truncated": false, "Payload": n.text(p)}
}

func (n *encoder) wrapError(p *durablepb.Payload) Document {
	d := n.wrap(nil)
	if !n.bare && p != nil {
		d["Payload"] = n.bytes(p)
	}
	return d
}
