package trigger

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/events/pattern"
	"github.com/covey-dev/covey/events/schema"
	"github.com/covey-dev/covey/internal/textfile"
)

// busKind corresponds to Amazon EventBridge.
func busKind() Kind {
	return Kind{
		Name:       "bus",
		Summary:    "events that triggers select by pattern",
		Example:    "shop",
		Subscribes: true,
		source:     retention("24h"),
		trigger:    consumerSettings,
		lambda:     eventBridge,
	}
}

func eventBridge(t resolved, batch []*eventspb.Delivery) ([]byte, error) {
	return oneByOne(t, batch, document)
}

// matchPattern reports whether a pattern selects an event. It fails if the answer depends on the fields of a payload that
// was sent as JSON and is not JSON. The event then becomes a dead letter, because a plain "no" would lose it unnoticed.
func matchPattern(p *pattern.Pattern, t resolved, m *eventspb.Message) (bool, error) {
	doc, err := patternDocument(t, m)
	if err != nil {
		return false, err
	}
	if ok, err := p.Match(doc); ok || err != nil {
		return ok, err
	}
	// MayMatch would scan each event that the pattern rejects once more, so look at the payload first.
	malformed := malformedJSON(content(t, &eventspb.Delivery{Message: m}))
	if malformed == nil {
		return false, nil
	}
	if ok, err := p.MayMatch(doc, "detail"); !ok {
		return false, err
	}
	return false, fmt.Errorf("the trigger's pattern cannot read the event's JSON: %w", malformed)
}

// malformedJSON says what is wrong with a payload that was sent as JSON, or returns nil. As for a function, a payload
// without a type is JSON. SQS, SNS, Kinesis and curl give JSON other types, so anything that opens an object counts too.
func malformedJSON(body []byte, contentType string) error {
	if len(body) == 0 || json.Valid(body) && utf8.Valid(body) {
		return nil
	}
	const marksAndSpace = "\xef\xbb\xbf\xff\xfe\x00 \t\r\n"
	start := slices.IndexFunc(body, func(b byte) bool { return strings.IndexByte(marksAndSpace, b) < 0 })
	opensObject := start >= 0 && body[start] == '{'
	if _, isJSON := schema.ContentType(contentType); !isJSON && !opensObject {
		return nil
	}
	if !textfile.IsPlain(body) {
		return errors.New("it has a byte order mark, or is not in UTF-8; send it as plain UTF-8")
	}
	return json.Unmarshal(body, new(json.RawMessage))
}

// patternDocument returns the JSON that patterns are matched against: the event's document, and its key if it has one.
func patternDocument(t resolved, m *eventspb.Message) ([]byte, error) {
	doc, err := document(t, &eventspb.Delivery{Message: m})
	if err != nil || m.GetKey() == "" {
		return doc, err
	}
	key, _ := json.Marshal(m.GetKey()) // a string has no error
	return fmt.Appendf(nil, `{"key":%s,%s`, key, doc[1:]), nil
}

// document returns an event in the EventBridge format, which every kind of source can have.
func document(t resolved, d *eventspb.Delivery) ([]byte, error) {
	sm := message(t, d)
	sm.Source = busSource(t, d.GetMessage())
	if sm.Tombstone {
		sm.Body = []byte("null")
	} else if len(sm.Body) == 0 || !json.Valid(sm.Body) {
		body, _ := sm.Text()
		text, err := json.Marshal(body)
		if err != nil {
			return nil, fmt.Errorf("encode content: %w", err)
		}
		sm.Body = text
	}
	return format.EventBridge(sm)
}

// busSource returns the EventBridge source field for an event.
func busSource(t resolved, m *eventspb.Message) string {
	if s := m.GetAttributes()[events.AttrSource]; s != "" {
		return s
	}
	return "covey." + t.kind.Name + "." + t.sourceName()
}
