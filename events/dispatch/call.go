package dispatch

import (
	"cmp"
	"io"
	"strconv"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// These attributes carry an asynchronous call's settings. They are hidden from
// functions, and external callers cannot set them.
const (
	attrQualifier = events.AttrQualifier
	attrKey       = "covey-key"
	attrExecution = "covey-execution"
	attrDelay     = "covey-delay-ms"
	attrOnce      = "covey-once"
	attrInputName = frame.AttributeInputName
	attrWatched   = "covey-watched"
	attrScheduled = "covey-scheduled"
	// attrRoute names the route that has stored the call. A caller cannot forge it, because the name
	// of a header has no colon.
	attrRoute = "covey-route:"
	// The kind and name of an outgoing message's destination.
	attrToKind = "covey-to-kind"
	attrTo     = "covey-to"
	// attrSender names the function that needs the permission to send.
	attrSender = "covey-to-sender"
)

// Submission is a call to be run asynchronously, with its delivery options. The Group and Priority of its Call are its own too.
type Submission struct {
	plugins.Call
	// Dedup is an optional idempotency key, valid for events.DedupWindow.
	Dedup string
	// Replace makes the call take the place of the earlier one with its Dedup, which must be set.
	Replace bool
	// Unique, if set, makes the call a duplicate while another with this key waits or runs.
	Unique string
	// After, if set, holds the call back until that group has no unfinished call.
	After string
	// Scheduled is the value of [asserted.Scheduled], or "".
	Scheduled string
	// OrderKey makes the calls that share it run one at a time, in order. It also routes, unless Key is set.
	OrderKey string
	// Once is for a call that must not run later, such as a migration. It gets one attempt, which
	// must begin within onceMaxAge, and it leaves no dead letter to redrive.
	Once bool
	// Watched means that someone waits for the result, so the default backoff is too long.
	Watched bool
	// Delay postpones the first attempt, by at most events.MaxDelay. It does not count towards maxAge.
	Delay time.Duration
	// InputName is the value of [frame.AttributeInputName], or "".
	InputName string
	// Stream, if set, replaces Body. Size is its length, or -1 if that is unknown.
	Stream io.Reader
	Size   int64
	// From, if set, is the object whose data replaces Body, and To is the object that gets the response.
	// The submitter must have authorized both.
	From, To *eventspb.ObjectName
	// Refused is set if the call has not been accepted because of a fault of its own.
	Refused error
	// Started is set once the call has been accepted, if it has started a durable execution instead of being queued.
	Started *plugins.Result
	// Duplicate is set if the call has not been stored, because it repeats a request or an earlier call has
	// its Dedup or Unique key. RequestID is then that of the call which stands for it.
	Duplicate bool
}

// Message converts the call to a queue message. RequestID must be set.
func (c *Submission) Message(now time.Time) *eventspb.Message {
	attributes := map[string]string{}
	for _, a := range c.Attributes {
		if a.Name != asserted.Trigger {
			attributes[a.Name] = a.Value
		}
	}
	m := &eventspb.Message{
		Id: c.RequestID, ContentType: c.ContentType, Body: c.Body, TimeUnixMs: now.UnixMilli(), Attributes: asserted.Escape(attributes, events.Internal),
		Input: c.From, Output: c.To, Key: c.OrderKey, Group: c.Group, Priority: events.ParsePriority(c.Priority),
	}
	if c.Once {
		m.Attributes[attrOnce] = "true"
	}
	if c.Delay > 0 {
		m.Attributes[attrDelay] = strconv.FormatInt(c.Delay.Milliseconds(), 10)
	}
	if c.Watched {
		m.Attributes[attrWatched] = "true"
	}
	for name, value := range map[string]string{
		attrInputName: c.InputName, attrQualifier: c.Qualifier, attrKey: c.Key, attrExecution: c.Execution, attrRoute: c.Attributes.Get(asserted.Trigger),
		events.AttrTrace: c.Trace, events.AttrCaller: c.Caller, events.AttrDepth: depthText(c.Depth), attrScheduled: c.Scheduled,
	} {
		if value != "" {
			m.Attributes[name] = value
		}
	}
	return m
}

// onceMaxAge outlasts the 40 s for which a new leader holds back the jobs that wait.
const onceMaxAge = time.Minute

// watchedBackoff replaces the default minimum backoff of a watched call. Three attempts then take seconds instead of a minute.
const watchedBackoff = 500 * time.Millisecond

// runsOnce reports whether m is a call with [Submission.Once].
func (b *batch) runsOnce(m *eventspb.Message) bool {
	return b.kind == events.KindAsync && m.GetAttributes()[attrOnce] != ""
}

// retryOf returns the retry policy for m.
func (b *batch) retryOf(m *eventspb.Message) Retry {
	retry := b.rule.Retry
	if b.runsOnce(m) {
		retry.Attempts = 1
		retry.MaxAge = onceMaxAge
		retry.FreeWaits = false
	}
	watched := b.kind == events.KindAsync && Watched(m)
	if watched && retry.MinBackoff == DefaultRetry().MinBackoff {
		retry.MinBackoff = watchedBackoff
	}
	if !b.leased || watched || b.runsOnce(m) {
		retry.Patient = false
		retry.FreeDelays = false
	}
	return retry
}

// mayRetry reports whether a delivery that has failed with o gets another attempt.
func (b *batch) mayRetry(t *eventspb.Delivery, o *outcome) bool {
	return b.retryOf(t.GetMessage()).mayRetry(t, o)
}

// Watched reports whether m is a call with [Submission.Watched].
func Watched(m *eventspb.Message) bool { return m.GetAttributes()[attrWatched] != "" }

// Route returns what decides the version for a delivery of m: [plugins.Call]'s Qualifier, Key and Draw.
func (r *Rule) Route(m *eventspb.Message, attempt uint32) (qualifier, key, draw string) {
	attrs := m.GetAttributes()
	qualifier = cmp.Or(r.Qualifier, attrs[attrQualifier])
	if r.Payload == nil { // an asynchronous call
		qualifier = cmp.Or(attrs[attrQualifier], r.Qualifier)
	}
	return qualifier, cmp.Or(attrs[attrKey], m.GetKey()), m.GetId() + "#" + strconv.Itoa(int(attempt))
}

// callOf returns the call that makes a delivery to the rule's function, without its payload.
func (b *batch) callOf(d *eventspb.Delivery) *plugins.Call {
	rule := b.rule
	m := d.GetMessage()
	call := plugins.NewCall(m.GetId(), rule.App, rule.Function, "", nil)
	attrs := m.GetAttributes()
	call.Event = &plugins.Event{Queue: b.queue, Leased: b.leased}
	call.Qualifier, call.Key, call.Event.Draw = rule.Route(m, d.GetLease().GetAttempt())
	call.Trace = attrs[events.AttrTrace]
	call.Caller = attrs[events.AttrCaller]
	call.Depth = depthOf(m)
	call.Group = m.GetGroup()
	call.Priority = events.PriorityName(m.GetPriority())
	trigger := rule.Trigger
	if rule.Payload == nil { // an asynchronous call
		call.Execution = attrs[attrExecution]
		call.Watched = attrs[attrWatched] != ""
		trigger = cmp.Or(attrs[attrRoute], trigger)
		if name := attrs[attrInputName]; name != "" {
			call.Assert(frame.AttributeInputName, name)
		}
		if at := attrs[attrScheduled]; at != "" {
			call.Assert(asserted.Scheduled, at)
		}
		if after := d.GetAfter(); after != nil {
			n := after.GetCounts()
			call.Assert(frame.AttributeAfter, frame.After{Group: after.GetGroup(), Succeeded: n.GetSucceeded(), Failed: n.GetFailed(), Cancelled: n.GetCancelled()}.String())
		}
	}
	if trigger != "" {
		call.Assert(asserted.Trigger, trigger)
	}
	return &call
}

// payload returns the function's input for some of the batch's messages.
func (b *batch) payload(deliveries []*eventspb.Delivery) (*Payload, error) {
	if b.rule.Payload != nil {
		return b.rule.Payload(b.queue, deliveries)
	}
	m := deliveries[0].GetMessage()
	p := PayloadOf(m)
	p.Vouch(asserted.ClientContext)
	if m.GetAttributes()[attrRoute] != "" {
		for name := range p.Supplied {
			if asserted.DescribesRequest(name) {
				p.Vouch(asserted.Name(name))
			}
		}
	}
	return p, nil
}

// depthOf returns the number of invocations that led to a message. An invalid value
// counts as too deep.
func depthOf(m *eventspb.Message) uint8 {
	text := m.GetAttributes()[events.AttrDepth]
	if text == "" {
		return 0
	}
	n, err := strconv.ParseUint(text, 10, 8)
	if err != nil {
		return plugins.MaxDepth + 1
	}
	return uint8(n)
}

func depthText(depth uint8) string {
	if depth == 0 {
		return ""
	}
	return strconv.Itoa(int(depth))
}
