package trigger

import (
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/setting"
)

// outboxKind is a table whose rows the leader moves into the queues of tasks. It has no triggers, because each row names its task.
func outboxKind() Kind {
	return Kind{
		Name:            string(state.OutboxSource),
		Summary:         "the calls that an app submits inside its PostgreSQL transactions",
		Example:         "main",
		NeedsConnection: true,
		source: func(s *clusterpb.Source) setting.List {
			return setting.List{connectionSetting(s), {Name: "tasks", Value: &s.Tasks, Help: "tasks and functions that its rows may call"}}
		},
	}
}
