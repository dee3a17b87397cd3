package trigger

import (
	"cmp"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/internal/setting"
)

// jetstreamKind consumes straight from a connection's server.
func jetstreamKind() Kind {
	return Kind{
		Name:            "jetstream",
		Summary:         "messages of a NATS JetStream stream",
		Example:         "nats/ORDERS",
		NeedsConnection: true,
		asserts:         asserted.NATSSubject,
		trigger: func(t *clusterpb.Trigger) setting.List {
			from := cmp.Or(t.GetJetstream(), new(clusterpb.Remote))
			t.From = &clusterpb.Trigger_Jetstream{Jetstream: from}
			return remoteSettings(t, "jetstream", "stream", from)
		},
		lambda: func(t resolved, batch []*eventspb.Delivery) ([]byte, error) {
			return format.SQS(each(t, batch, message))
		},
	}
}
