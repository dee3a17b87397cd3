package trigger

import (
	"cmp"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/internal/setting"
)

// kafkaKind consumes straight from a connection's server.
func kafkaKind() Kind {
	return Kind{
		Name:            "kafka",
		Summary:         "records of a Kafka topic, in order per partition",
		Example:         "broker/clicks",
		NeedsConnection: true,
		trigger: func(t *clusterpb.Trigger) setting.List {
			from := cmp.Or(t.GetKafka(), new(clusterpb.Remote))
			t.From = &clusterpb.Trigger_Kafka{Kafka: from}
			return remoteSettings(t, "kafka", "topic", from)
		},
		lambda: func(t resolved, batch []*eventspb.Delivery) ([]byte, error) {
			return format.Kafka(t.GetKafka().GetConnection(), t.sourceName(), batch)
		},
		lambdaID: format.KafkaID,
	}
}
