package invoke

import (
	"context"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/plugins"
)

func TestCallersOfARouteNeverShareAnExecution(t *testing.T) {
	t.Parallel()
	w := newFixture(t, &clusterpb.VersionConfig{Durable: true})
	names := map[string]bool{}
	w.path.cfg.Durable = func(_ context.Context, _ *state.Version, call *plugins.Call) (*plugins.Result, error) {
		names[call.Execution] = true
		return answer("started"), nil
	}
	call := plugins.NewCall("the-same-id", "default", "f", "", nil)
	for _, call.Execution = range []string{"", "", "webhook"} {
		if _, err := w.path.InvokeRoute(t.Context(), &call, Route{View: w.view()}); err != nil {
			t.Fatal(err)
		}
	}
	if len(names) != 3 || names[""] || !names["webhook"] {
		t.Errorf("the executions are %v", names)
	}
}

func TestRouteAndVersionComeFromOneRelease(t *testing.T) {
	t.Parallel()
	w := newFixture(t, nil)
	route := Route{View: w.view()}
	w.store.Deploy("default", "f", nil)
	call := plugins.NewCall("", "default", "f", "", nil)
	if resp, err := w.released(w.path.InvokeRoute(t.Context(), &call, route)); err != nil || resp.Version != 1 {
		t.Errorf("got %+v, %v", resp, err)
	}
}
