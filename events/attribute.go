package events

import (
	"cmp"
	"encoding/base64"
	"strings"

	"github.com/covey-dev/covey/internal/asserted"
)

// Reserved attributes that preserve what an event's sender stated.
const (
	// AttrTime is when the event happened, in RFC 3339.
	AttrTime = ReservedPrefix + "time"
	// AttrID is a CloudEvent's id, if it is not valid as the message's.
	AttrID = ReservedPrefix + "event-id"
	// AttrSchema is a CloudEvent's dataschema.
	AttrSchema = ReservedPrefix + "schema"
	// AttrResources is an EventBridge event's resources, in JSON.
	AttrResources = ReservedPrefix + "resources"
	// AttrDedup is an SQS message's deduplication ID.
	AttrDedup = ReservedPrefix + "dedup-id"

	typePrefix  = ReservedPrefix + "type."
	valuePrefix = ReservedPrefix + "value."
)

// Attribute is a sender's own attribute.
type Attribute struct {
	// Type is String, Number or Binary, with an optional ".label", as in SQS.
	Type string
	// Value is in base64 if it is binary.
	Value string
}

// Binary reports whether the value is in base64.
func (a Attribute) Binary() bool { return strings.HasPrefix(a.Type, "Binary") }

// Bytes returns the decoded value.
func (a Attribute) Bytes() []byte {
	if !a.Binary() {
		return []byte(a.Value)
	}
	raw, _ := base64.StdEncoding.DecodeString(a.Value) // Covey encoded it
	return raw
}

// Internal reports whether Covey owns the attribute with this name.
func Internal(name string) bool {
	return name == AttrDepth || name == AttrTrace || name == AttrCaller || strings.HasPrefix(name, ReservedPrefix)
}

// SourceOfBuckets is the source of a bucket's events once a trigger has moved them, as on EventBridge.
const SourceOfBuckets = "aws.s3"

// OwnSource reports whether a bus's triggers take an event with this source for one that Covey itself reports.
func OwnSource(source string) bool {
	return source == SourceOfBuckets || strings.HasPrefix(source, "covey.")
}

// Portable reports whether a stored attribute may come back from a server outside the cluster.
// Other clients can write there, so they must not name a caller or steer the delivery.
func Portable(name string) bool {
	switch name {
	case AttrDepth, AttrTrace, AttrTime, AttrID, AttrSchema, AttrResources, AttrDedup:
		return true
	}
	return !Internal(name) || strings.HasPrefix(name, typePrefix) || strings.HasPrefix(name, valuePrefix)
}

// SetAttribute adds a sender's attribute to a message's. It escapes a name that is internal
// or already in use, so senders may choose any name.
func SetAttribute(all map[string]string, name string, a Attribute) {
	if a.Type != "String" {
		all[typePrefix+name] = a.Type
	}
	if _, used := all[name]; used || Internal(name) {
		name = valuePrefix + name
	}
	all[name] = a.Value
}

// SenderName returns the name that the sender gave to a stored attribute.
func SenderName(stored string) string { return strings.TrimPrefix(stored, valuePrefix) }

// SenderAttributes is the inverse of [SetAttribute]. It omits internal attributes.
func SenderAttributes(all map[string]string) map[string]Attribute {
	out := map[string]Attribute{}
	for stored, value := range all {
		name, escaped := strings.CutPrefix(stored, valuePrefix)
		_, shadowed := all[valuePrefix+name] // then the sender's value is the escaped one
		if escaped || !shadowed && !Internal(name) {
			out[name] = Attribute{cmp.Or(all[typePrefix+name], "String"), value}
		}
	}
	return out
}

// VisibleAttributes returns the attributes of a message that its function gets. Those that
// [SetAttribute] has escaped get [asserted.SenderPrefix].
func VisibleAttributes(all map[string]string) map[string]string {
	out := map[string]string{}
	for name, value := range all {
		if !Internal(name) {
			out[name] = value
		}
	}
	for stored, value := range all {
		if name, escaped := strings.CutPrefix(stored, valuePrefix); escaped {
			asserted.AddEscaped(out, name, value)
		}
	}
	return out
}
