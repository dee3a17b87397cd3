package trigger

import (
	"encoding/json"
	"fmt"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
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
