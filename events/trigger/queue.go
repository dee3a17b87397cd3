package trigger

import (
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/internal/setting"
)

// MaxReceives is the highest receive limit that a queue can have.
const MaxReceives = 1000

// queueKind needs no subscription: its one trigger consumes the queue itself.
func queueKind() Kind {
	return Kind{
		Name:    "queue",
		Summary: "messages, each processed by one consumer",
		Example: "orders",
		source:  queueSettings,
		trigger: func(t *clusterpb.Trigger) setting.List { return append(consumerSettings(t), groupSettings(t)...) },
		lambda: func(t resolved, batch []*eventspb.Delivery) ([]byte, error) {
			return format.SQS(each(t, batch, message))
		},
	}
}

func queueSettings(s *clusterpb.Source) setting.List {
	return append(setting.List{
		{Name: "ordered", Value: &s.Ordered, Help: "deliver messages in order even if they have no key"},
		{Name: "deduplicate", Value: &s.Deduplicate, Help: "drop a message of an SQS client if one with the same body arrived in the last ten minutes"},
		{Name: "delay", Value: duration(&s.DelayMs), Max: uint64(events.MaxDelay.Milliseconds()), Help: "how long to delay the delivery of a new message"},
		{
			Name: "visibilityTimeout", Value: duration(&s.VisibilityTimeoutMs), Default: "30s", Max: 12 * setting.Hour,
			Help: "how long a received message stays hidden from other consumers",
		},
		{
			Name: "maxReceives", Value: &s.MaxReceives, Default: "5", Min: 1, Max: MaxReceives,
			Help: "number of times a client can receive a message before it is dead-lettered",
		},
	}, backingSettings(s)...)
}
