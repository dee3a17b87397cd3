package trigger

import (
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
)

// topicKind corresponds to Amazon SNS.
func topicKind() Kind {
	return Kind{
		Name:       "topic",
		Summary:    "events delivered to every trigger",
		Example:    "sales",
		Subscribes: true,
		source:     retention("5m"),
		trigger:    consumerSettings,
		google: func(t resolved, d *eventspb.Delivery) ([]byte, error) {
			m := message(t, d)
			for name, value := range map[string]string{events.AttrType: m.Type, events.AttrSubject: m.Subject} {
				if value != "" {
					m.Attributes[name] = value
				}
			}
			return format.PubSub(t.GetApp(), t.GetName(), m)
		},
		lambda: func(t resolved, batch []*eventspb.Delivery) ([]byte, error) {
			return format.SNS(origin(t), t.GetName(), each(t, batch, message))
		},
	}
}
