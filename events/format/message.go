// Package format encodes events as function payloads and parses function responses. It
// follows the formats that AWS documents, so Lambda functions can decode them with
// AWS's own types.
//
// The inputs are small structs that are independent of event storage. The queue, topic,
// stream, bucket and table formats hold a batch of events. The bus, schedule and HTTP
// formats hold one.
package format

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/covey-dev/covey/events/cloudevent"
)

// Message is an event from a queue, topic, bus, stream or schedule. Not every format
// uses every field.
type Message struct {
	ID          string
	Source      string // the source's name; the sender on a bus; a URI reference in a CloudEvent
	Type        string // the event type, such as order.paid
	Subject     string
	Time        time.Time // when it was accepted
	Key         string    // messages with the same key are ordered
	Attributes  map[string]string
	ContentType string // empty means JSON
	Body        []byte
	Position    uint64 // the stream position or sequence number

	Attempt      int       // 1 on the first delivery
	FirstAttempt time.Time // the time of the first delivery
}

// Origin supplies the region and account for ARNs.
type Origin struct {
	Region  string // such as us-east-1
	Account string // twelve digits, or the app
}

// arn returns a resource's ARN. Bucket ARNs have no region or account.
func (o Origin) arn(service, name string) string {
	if service == "s3" {
		return "arn:aws:s3:::" + name
	}
	return "arn:aws:" + service + ":" + o.Region + ":" + o.Account + ":" + name
}

// CloudEvent converts m to a CloudEvent. The key becomes the partitionkey extension.
// Attributes become extensions, with names reduced to lowercase letters and digits.
// Attributes with reserved names are dropped.
func CloudEvent(m Message) cloudevent.Event {
	e := cloudevent.Event{
		ID: m.ID, Source: m.Source, Type: m.Type, Subject: m.Subject, Time: m.Time,
		DataContentType: m.ContentType, Data: m.Body, Extensions: map[string]string{},
	}
	for name, value := range m.Attributes {
		if name = extension(name); name != "" {
			e.Extensions[name] = value
		}
	}
	if m.Key != "" {
		e.Extensions["partitionkey"] = m.Key
	}
	return e
}

func extension(name string) string {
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
