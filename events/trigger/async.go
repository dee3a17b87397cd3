package trigger

import (
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/setting"
)

// asyncKind configures the queue that every function has for asynchronous calls.
func asyncKind() Kind {
	return Kind{
		Name:    "async",
		Summary: "retries and destinations for a function's asynchronous calls",
		Example: "true",
		trigger: asyncSettings,
	}
}

func asyncSettings(t *clusterpb.Trigger) setting.List {
	selected := t.GetAsync() != nil
	t.From = &clusterpb.Trigger_Async{Async: new(clusterpb.AsyncCalls)}
	return append(setting.List{
		{Name: "async", Value: &selected, Help: "apply the settings to the function's asynchronous calls"},
	}, append(deliverySettings(t), groupSettings(t)...)...)
}

// defaultAsync returns the trigger that applies to functions without an async trigger.
func defaultAsync() *clusterpb.Trigger {
	return WithDefaults(&clusterpb.Trigger{From: &clusterpb.Trigger_Async{Async: new(clusterpb.AsyncCalls)}})
}
