package trigger

import (
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/setting"
)

// postgresKind is a stream that the leader fills from a replication slot.
func postgresKind() Kind {
	return Kind{
		Name:            "postgres",
		Summary:         "inserts, updates and deletes in PostgreSQL tables",
		Example:         "orders",
		NeedsConnection: true,
		Subscribes:      true,
		trigger:         consumerSettings,
		source: func(s *clusterpb.Source) setting.List {
			return append(retention("1h")(s), connectionSetting(s),
				setting.Setting{Name: "tables", Value: &s.Tables, Help: "tables whose changes become events, each as TABLE or SCHEMA.TABLE"})
		},
	}
}
