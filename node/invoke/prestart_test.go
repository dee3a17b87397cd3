package invoke

import (
	"slices"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/plugins"
)

func TestBusyNodesGetHelpThatNoCallWaitsFor(t *testing.T) {
	t.Parallel()
	w := newFixture(t, nil)
	cpus := w.view().Member(self).CPUs
	// This node has no instance and no free CPU. node-b has a free slot and no free CPU, and node-c is idle.
	w.load = capacity.Load{Busy: 10 * cpus}
	w.sched.SetWarm("node-b", w.view().Function("default", "f").Newest().Hash, true)
	idle := newFixture(t, nil)
	idle.local = func(*plugins.Call) (*plugins.Result, error) {
		t.Error("a call waited for a start")
		return answer("cold"), nil
	}
	cost := capacity.Cost{Call: 100 * time.Millisecond, CPU: 100 * time.Millisecond, Start: time.Second, Weight: 1}
	first := true
	w.remote = func(node state.NodeID, call *plugins.Call) (*plugins.Result, error) {
		load := &capacity.Load{Instances: 1, Free: 1, Busy: cpus, Cost: cost}
		switch {
		case node == "node-c":
			return idle.path.Serve(t.Context(), self, call)
		case !first && !call.Force:
			return &plugins.Result{Load: load}, errOverloaded
		}
		first = false
		return &plugins.Result{Load: load}, nil
	}
	for range 100 {
		if _, err := w.invoke(&plugins.Call{}); err != nil {
			t.Fatal(err)
		}
	}
	if !slices.Contains(idle.warmed, 1) {
		t.Errorf("the idle node started no instance; asked %v", w.asked)
	}
}
