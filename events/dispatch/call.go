package dispatch

import (
	"maps"
	"strconv"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/node/invoke"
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

// Call is an asynchronous call before it is accepted.
type Call struct {
	invoke.Request
	// Callback is a URL that gets the outcome; may be empty.
	Callback string
	// Dedup makes a repetition within events.DedupWindow lead to the first call; may be
	// empty.
	Dedup string
}

// Message is what waits in the function's queue. The request needs an id.
func (c *Call) Message(now time.Time) *eventspb.Message {
	m := &eventspb.Message{
		Id: c.ID, ContentType: c.ContentType, Body: c.Body, TimeUnixMs: now.UnixMilli(), Attributes: maps.Clone(c.Attributes),
	}
	if m.Attributes == nil {
		m.Attributes = map[string]string{}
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

// requestOf is the invocation that a message asks for.
func requestOf(m *eventspb.Message) *invoke.Request {
	req := &invoke.Request{
		ID: m.GetId(), Body: m.GetBody(), ContentType: m.GetContentType(),
		Qualifier: m.GetAttributes()[attrQualifier], Trace: m.GetAttributes()[events.AttrTrace],
		Caller: m.GetAttributes()[events.AttrCaller], Key: m.GetAttributes()[attrKey], Depth: depthOf(m),
	}
	if req.Key == "" {
		req.Key = m.GetKey()
	}
	for name, value := range m.GetAttributes() {
		switch name {
		case attrQualifier, attrKey, attrCallback, events.AttrTrace, events.AttrCaller, events.AttrDepth:
			continue
		}
		if req.Attributes == nil {
			req.Attributes = map[string]string{}
		}
		req.Attributes[name] = value
	}
	return req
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
		return invoke.MaxDepth + 1
	}
	return uint8(n)
}

func depthText(depth uint8) string {
	if depth == 0 {
		return ""
	}
	return strconv.Itoa(int(depth))
}
