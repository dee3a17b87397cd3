package kafka

import (
	"encoding/base64"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/events/eventspb"
)

// A record that Covey wrote starts with these two headers. The others are its attributes.
const (
	headerID          = "covey-id"
	headerContentType = "covey-content-type"
)

// attrKeyEncoding tells a key that is not UTF-8 from the text that it becomes.
const attrKeyEncoding = "key-encoding"

func recordOf(topic string, m *eventspb.Message) *kgo.Record {
	r := &kgo.Record{Topic: topic, Value: m.GetBody(), Timestamp: time.UnixMilli(m.GetTimeUnixMs()), Headers: []kgo.RecordHeader{
		{Key: headerID, Value: []byte(m.GetId())}, {Key: headerContentType, Value: []byte(m.GetContentType())},
	}}
	if r.Value == nil {
		r.Value = []byte{} // null would delete the key from a compacted topic
	}
	if m.GetKey() != "" {
		r.Key = []byte(m.GetKey())
	}
	for _, name := range slices.Sorted(maps.Keys(m.GetAttributes())) {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: name, Value: []byte(m.GetAttributes()[name])})
	}
	return r
}

// parts holds a task and all that it points to, so that a batch takes one allocation.
type parts struct {
	task     events.Task
	delivery eventspb.Delivery
	lease    eventspb.Lease
	message  eventspb.Message
	kafka    eventspb.KafkaRecord
}

// messageOf is the inverse of recordOf, and also takes the records of other producers.
func (p *parts) messageOf(f *connector.Feed, identity string, r *kgo.Record) *eventspb.Message {
	m := &p.message
	k := &p.kafka
	m.Key = attribute(r.Key).Value
	m.Body = r.Value
	m.TimeUnixMs = r.Timestamp.UnixMilli()
	m.Tombstone = r.Value == nil
	headers := r.Headers
	ours := len(headers) >= 2 && headers[0].Key == headerID && headers[1].Key == headerContentType
	if ours {
		m.Id = attribute(headers[0].Value).Value
		m.ContentType = attribute(headers[1].Value).Value
		headers = headers[2:]
	}
	if m.Id == "" {
		m.Id = connector.EventID(r.Topic, identity, m.TimeUnixMs, int64(r.Partition), r.Offset)
	}
	if !utf8.Valid(r.Key) {
		m.Attributes = map[string]string{attrKeyEncoding: "base64"}
	} else if len(headers) > 0 {
		m.Attributes = make(map[string]string, len(headers))
	}
	for _, h := range headers {
		switch name, a := strings.ToValidUTF8(h.Key, "?"), attribute(h.Value); {
		case ours && events.Portable(name):
			m.Attributes[name] = a.Value
		case ours:
		case strings.EqualFold(name, "content-type"):
			m.ContentType = a.Value
		default:
			events.SetAttribute(m.Attributes, name, a)
		}
	}
	if !ours && len(headers) > 0 {
		if _, structured := connector.Unwrap(m, connector.BindingKafka); structured {
			k.Envelope = r.Value
		}
	}
	if f.Source == nil { // a stream's events do not show where it lives
		k.Partition = r.Partition
		k.Offset = r.Offset
		k.Key = r.Key
		k.LogAppendTime = r.Attrs.TimestampType() == 1
		m.Kafka = k
		for _, h := range r.Headers {
			k.Headers = append(k.Headers, &eventspb.KafkaHeader{Name: strings.ToValidUTF8(h.Key, "?"), Value: h.Value})
		}
	}
	return m
}

// attribute returns bytes as text, in base64 if they are not UTF-8.
func attribute(value []byte) events.Attribute {
	if utf8.Valid(value) {
		return events.Attribute{Type: "String", Value: string(value)}
	}
	return events.Attribute{Type: "Binary", Value: base64.StdEncoding.EncodeToString(value)}
}
