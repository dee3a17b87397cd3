package trigger

import (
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
			return format.PubSub(t.GetApp(), t.GetName(), message(t, d))
		},
		lambda: func(t resolved, batch []*eventspb.Delivery) ([]byte, error) {
			return format.SNS(t.GetName(), each(t, batch, message))
		},
	}
}
