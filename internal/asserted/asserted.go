// Package asserted declares the attributes in which Covey describes a call to its function.
//
// A function gets them in one list with the attributes that the call's sender supplies, and may
// trust them. So a sender's attribute that has one of these names arrives under another. It is never dropped.
package asserted

import (
	"maps"
	"strings"
)

// Name is the name of an attribute that Covey asserts. The constants below convert to it, and a sender's strings do not.
type Name string

// These describe an HTTP request. The path and the query are still encoded. A prefix is followed by
// the name of a header or of a path parameter.
const (
	Method          = "http-method"
	Path            = "http-path"
	Query           = "http-query"
	Host            = "http-host"
	Remote          = "http-remote"
	HeaderPrefix    = "http-header-"
	ParameterPrefix = "http-parameter-"
)

// These describe an event, or each event of a raw batch, in order.
const (
	EventID         = "event-id"
	EventKey        = "event-key"
	EventTombstone  = "event-tombstone"
	EventIDs        = "event-ids"        // with commas, so that the function can report partial failures
	EventKeys       = "event-keys"       // a JSON array
	EventTombstones = "event-tombstones" // IDs, with commas
)

const (
	// Trigger names the trigger that has caused the call. A direct call has none.
	Trigger = prefix + "trigger"
	// Streaming is "true" if the call's route forwards a Lambda function's output as it arrives.
	Streaming = prefix + "streaming"
	// SQL names a database of the function's runtime. The call's body holds statements from a caller who may deploy.
	SQL = prefix + "sql"
	// Inspect asks a runtime to describe the function's code. Only a deploy makes such a call.
	Inspect = prefix + "inspect"
	// HandOver asks an instance to pass its data on to its siblings. Only its own node makes such a call.
	HandOver = prefix + "hand-over"
	// Records is "true" if the call's body is a list of eventrecord.Record.
	Records = prefix + "records"
	// FencingToken grows with each exclusive lease.
	FencingToken = "fencing-token"
	// Scheduled is the time of a schedule's run, in RFC 3339.
	Scheduled = "scheduled"
	// NATSSubject is the subject to which a JetStream message was published.
	NATSSubject = "nats-subject"
	// ClientContext is the JSON that a caller of Lambda's API has sent as its client context.
	ClientContext = "lambda-client-context"

	// prefix must start each new name, because senders may already use any other.
	prefix = "covey-"
)

// SenderPrefix precedes a sender's name that would otherwise pass for one of Covey's.
const SenderPrefix = "sender-"

// Reserved reports whether only Covey may use a name. It ignores case, as some JSON decoders do.
func Reserved(name string) bool {
	name = strings.ToLower(strings.ToUpper(name)) // they also take ſ for s
	switch name {
	case EventID, EventKey, EventTombstone, EventIDs, EventKeys, EventTombstones, FencingToken, Scheduled, NATSSubject, ClientContext:
		return true
	}
	return DescribesRequest(name) || strings.HasPrefix(name, prefix)
}

// DescribesRequest reports whether an attribute is a part of an HTTP request.
func DescribesRequest(name string) bool {
	switch name {
	case Method, Path, Query, Host, Remote:
		return true
	}
	return strings.HasPrefix(name, HeaderPrefix) || strings.HasPrefix(name, ParameterPrefix)
}

// Escape returns a copy of a sender's attributes in which the reserved names have [SenderPrefix].
// The copy is not nil. Escaping it again changes nothing, so an event may pass through many sources.
func Escape(attributes map[string]string, reserved func(name string) bool) map[string]string {
	out := make(map[string]string, len(attributes))
	maps.Copy(out, attributes)
	for name, value := range attributes {
		if reserved(name) {
			delete(out, name)
			AddEscaped(out, name, value)
		}
	}
	return out
}

// AddEscaped adds a sender's attribute with [SenderPrefix], which it repeats until the name is free.
func AddEscaped(attributes map[string]string, name, value string) {
	for taken := true; taken; {
		name = SenderPrefix + name
		_, taken = attributes[name]
	}
	attributes[name] = value
}
