package trigger

import (
	"cmp"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/setting"
)

// kafkaKind consumes straight from a connection's server.
func kafkaKind() Kind {
	return Kind{
		Name:    "kafka",
		Summary: "records of a Kafka topic, in order per partition",
		Example: "broker/clicks",
		trigger: func(t *clusterpb.Trigger) setting.List {
			from := cmp.Or(t.GetKafka(), new(clusterpb.Remote))
			t.From = &clusterpb.Trigger_Kafka{Kafka: from}
			return remoteSettings(t, "kafka", "topic", from)
		},
	}
}
