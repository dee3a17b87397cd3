package dispatch

import (
	"cmp"
	"strconv"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/plugins"
)

// The attributes that carry an asynchronous call's settings. Functions do not see them,
// and nobody outside can set them.
const (
	attrQualifier = "covey-qualifier"
	attrKey       = "covey-key"
	attrCallback  = "covey-callback"
	// Of messages that are to be sent elsewhere: the kind and name of the destination.
	attrToKind = "covey-to-kind"
	attrTo     = "covey-to"
	// attrHeader starts the name of a header to send.
	attrHeader = "covey-header-"
)

// Submission is a call to be run asynchronously, with its delivery options.
type Submission struct {
	plugins.Call
	// Callback is a URL that gets the outcome; may be empty.
	Callback string
	// Dedup makes a repetition within events.DedupWindow lead to the first call; may be
	// empty.
	Dedup string
}

// Message is what waits in the function's queue. The request needs an id.
func (c *Submission) Message(now time.Time) *eventspb.Message {
	m := &eventspb.Message{
		Id: c.RequestID, ContentType: c.ContentType, Body: c.Body, TimeUnixMs: now.UnixMilli(), Attributes: map[string]string{},
	}
	for _, a := range c.Attributes {
		m.Attributes[a.Name] = a.Value
	}
	for name, value := range map[string]string{
		attrQualifier: c.Qualifier, attrKey: c.Key, attrCallback: c.Callback,
		events.AttrTrace: c.Trace, events.AttrCaller: c.Caller, events.AttrDepth: depthText(c.Depth),
	} {
		if value == "" {
			delete(m.Attributes, name) // the caller may have chosen the name
		} else {
			m.Attributes[name] = value
		}
	}
	return m
}

// callOf returns the call that delivers m to the rule's function.
func callOf(rule *Rule, m *eventspb.Message) *plugins.Call {
	call := plugins.NewCall(m.GetId(), rule.App, rule.Function, m.GetContentType(), m.GetBody())
	attrs := m.GetAttributes()
	call.Qualifier, call.Key = cmp.Or(rule.Qualifier, attrs[attrQualifier]), cmp.Or(attrs[attrKey], m.GetKey())
	call.Trace, call.Caller, call.Depth = attrs[events.AttrTrace], attrs[events.AttrCaller], depthOf(m)
	for name, value := range attrs {
		switch name {
		case attrQualifier, attrKey, attrCallback, events.AttrTrace, events.AttrCaller, events.AttrDepth:
		default:
			call.AddAttribute(name, value)
		}
	}
	return &call
}

// depthOf is how many invocations led to a message. What does not fit a request's depth
// is certainly too deep.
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
