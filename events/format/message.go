// Package format turns what happened into the payload that a function gets, and a
// function's reply back into what it means. AWS's shapes are those of its own
// documentation, so that functions written for Lambda read them with AWS's types.
//
// Its inputs are small structs that know nothing of how events are stored. The
// shapes of queues, topics, streams, buckets and tables take several events at
// once; those of a bus, a schedule and a request take one.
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

// Message is one message of a queue, a topic, a bus, a stream or a schedule. Not
// every shape has a place for every field.
type Message struct {
	ID          string
	Source      string // the name of the queue, topic, stream or schedule; on a bus who sent it; in a CloudEvent a URI reference
	Type        string // what happened, such as order.paid
	Subject     string
	Time        time.Time // when it was accepted
	Key         string    // messages with the same key are in order
	Attributes  map[string]string
	ContentType string // of Body; empty means JSON
	Body        []byte
	Position    uint64 // in a stream, or in the order of its key

	Attempt      int       // 1 at the first delivery
	FirstAttempt time.Time // when that was
}

// Origin completes the names of things to the ARNs that AWS's shapes have.
type Origin struct {
	Region  string // such as us-east-1
	Account string // twelve digits, or the app
}

// arn names a thing. Buckets have neither region nor account in theirs.
func (o Origin) arn(service, name string) string {
	if service == "s3" {
		return "arn:aws:s3:::" + name
	}
	return "arn:aws:" + service + ":" + o.Region + ":" + o.Account + ":" + name
}

// CloudEvent returns m as a CloudEvent. The key becomes the extension
// partitionkey. Attributes become extensions under their names without all but
// letters and digits, in lower case; those whose names the specification has for
// itself are left out.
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

// encode is json.Marshal without escapes for HTML, which would make the texts in
// an event longer and harder to read in logs.
func encode(v any) ([]byte, error) {
	var out bytes.Buffer
	enc := json.NewEncoder(&out)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		return nil, fmt.Errorf("encode event: %w", err)
	}
	return bytes.TrimSuffix(out.Bytes(), []byte("\n")), nil
}

// records is the frame that most of AWS's shapes have.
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

// value returns body itself if it is JSON, else as a JSON string; nil for none.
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

// stamp writes times as AWS does, with milliseconds.
func stamp(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }
