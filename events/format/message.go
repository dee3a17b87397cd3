// Package format encodes events as function payloads and parses function responses. It
// follows the formats that AWS documents, so Lambda functions can decode them with
// AWS's own types.
//
// The queue, topic, stream, bucket and table formats hold a batch of events. The bus,
// schedule and HTTP formats hold one.
package format

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/cloudevent"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/asserted"
)

// Message is an event from a queue, topic, bus, stream or schedule. Not every format
// uses every field.
type Message struct {
	ID          string
	Source      string // the source's name; the sender on a bus; a URI reference in a CloudEvent
	Type        string // the event type, such as order.paid
	Subject     string
	Time        time.Time         // when it was accepted
	Key         string            // messages with the same key are ordered
	Group       string            // of a queue's message
	Attributes  map[string]string // as stored, including internal ones
	ContentType string            // empty means JSON
	Body        []byte
	Tombstone   bool   // the value is null, not empty
	Position    uint64 // the stream position or sequence number
	Attempt     int    // 1 on the first delivery
}

// MessageOf converts a delivery. It leaves Source, ContentType and Body to the caller.
func MessageOf(d *eventspb.Delivery) Message {
	m := d.GetMessage()
	return Message{
		ID: m.GetId(), Key: m.GetKey(), Group: m.GetGroup(), Time: time.UnixMilli(m.GetTimeUnixMs()), Attributes: m.GetAttributes(),
		Type: m.GetAttributes()[events.AttrType], Subject: m.GetAttributes()[events.AttrSubject],
		Position: cmp.Or(d.GetPosition(), d.GetLease().GetSeq()), Attempt: int(d.GetLease().GetAttempt()), Tombstone: m.GetTombstone(),
	}
}

// happened returns the time that the sender stated, or else when m was accepted.
func (m Message) happened() time.Time {
	if t, err := time.Parse(time.RFC3339Nano, m.Attributes[events.AttrTime]); err == nil {
		return t
	}
	return m.Time
}

// CloudEvent converts m to a CloudEvent. The key becomes the partitionkey extension.
// Attributes become extensions, with names reduced to lowercase letters and digits.
// Attributes with reserved names are dropped.
func CloudEvent(m Message) cloudevent.Event {
	e := cloudevent.Event{
		ID: cmp.Or(m.Attributes[events.AttrID], m.ID), Source: m.Source, Type: m.Type, Subject: m.Subject, Time: m.happened(),
		DataSchema: m.Attributes[events.AttrSchema], DataContentType: m.ContentType, Data: m.Body, Extensions: map[string]string{},
	}
	for name, a := range events.SenderAttributes(m.Attributes) {
		name = Extension(name)
		if name != "" {
			e.Extensions[name] = a.Value
		}
	}
	if trace := m.Attributes[events.AttrTrace]; trace != "" {
		e.Extensions["traceparent"] = trace
	}
	if m.Key != "" {
		e.Extensions["partitionkey"] = m.Key
	}
	if m.Tombstone {
		e.Extensions["tombstone"] = "true"
	}
	return e
}

// plainID matches the IDs that work as request IDs, and so in paths and lists.
var plainID = regexp.MustCompile(`^[\w-][\w.-]{0,63}$`)

// FromCloudEvent is the inverse of [CloudEvent]. The message has no ID if the event's cannot serve as one.
func FromCloudEvent(e cloudevent.Event) *eventspb.Message {
	all := map[string]string{events.AttrType: e.Type, events.AttrSource: e.Source}
	m := &eventspb.Message{ContentType: cmp.Or(e.DataContentType, "application/json"), Body: e.Data, Attributes: all}
	if plainID.MatchString(e.ID) {
		m.Id = e.ID
	} else {
		all[events.AttrID] = e.ID
	}
	if !e.Time.IsZero() {
		all[events.AttrTime] = e.Time.Format(time.RFC3339Nano)
	}
	if e.DataSchema != "" {
		all[events.AttrSchema] = e.DataSchema
	}
	if e.Subject != "" {
		all[events.AttrSubject] = e.Subject
	}
	for name, value := range e.Extensions {
		switch name {
		case "partitionkey":
			m.Key = value
		case "traceparent":
			all[events.AttrTrace] = value
		default:
			events.SetAttribute(all, name, events.Attribute{Type: "String", Value: value})
		}
	}
	return m
}

// Extension returns the name of a sender's attribute in a CloudEvent, or "" if it can have none.
func Extension(name string) string {
	name = strings.Map(func(r rune) rune {
		switch {
		case 'A' <= r && r <= 'Z':
			return r + 'a' - 'A'
		case 'a' <= r && r <= 'z', '0' <= r && r <= '9':
			return r
		}
		return -1
	}, name)
	switch name {
	case "id", "source", "specversion", "type", "subject", "time", "dataschema", "datacontenttype", "data":
		return ""
	case "partitionkey", "tombstone": // Covey asserts these
		return Extension(asserted.SenderPrefix + name)
	}
	return name
}

// encode is json.Marshal without HTML escaping, which would make events longer and
// harder to read in logs.
func encode(v any) ([]byte, error) {
	var out bytes.Buffer
	enc := json.NewEncoder(&out)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		return nil, fmt.Errorf("encode event: %w", err)
	}
	return bytes.TrimSuffix(out.Bytes(), []byte("\n")), nil
}

// records is the envelope that most AWS formats use.
type records[T any] struct {
	Records []T `json:"Records"`
}

func encodeRecords[In, Out any](in []In, record func(In) Out) ([]byte, error) {
	all := records[Out]{Records: make([]Out, len(in))}
	for i, one := range in {
		all.Records[i] = record(one)
	}
	return encode(all)
}

// text returns body as a string, in base64 if it is not UTF-8.
func text(body []byte) (s string, encoded bool) {
	if utf8.Valid(body) {
		return string(body), false
	}
	return base64.StdEncoding.EncodeToString(body), true
}

// value returns body as is if it is JSON, and as a JSON string otherwise. It returns
// nil for an empty body.
func value(body []byte) (json.RawMessage, error) {
	if len(body) == 0 {
		return nil, nil
	}
	if json.Valid(body) {
		return body, nil
	}
	s, _ := text(body)
	return encode(s)
}

func millis(t time.Time) string { return strconv.FormatInt(t.UnixMilli(), 10) }

// timestamp formats t as AWS does, with milliseconds.
func timestamp(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }
