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

// document returns the JSON that patterns are matched against. It uses the EventBridge
// format for every kind of source.
func document(t resolved, d *eventspb.Delivery) ([]byte, error) {
	sm := message(t, d)
	sm.Source = busSource(t, d.GetMessage())
	if sm.Tombstone {
		sm.Body = []byte("null")
	} else if len(sm.Body) == 0 || !json.Valid(sm.Body) {
		text, err := json.Marshal(string(sm.Body))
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
