package invoke

import (
	"errors"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/scheduler/assign"
	"github.com/covey-dev/covey/test/testenv"
)

func TestClosedNodeRunsNestedCalls(t *testing.T) {
	t.Parallel()
	w := newFixture(t, nil)
	w.stopping = self
	if _, err := w.invoke(&plugins.Call{Invoke: frame.Invoke{Depth: 1}}); err != nil {
		t.Errorf("a nested call: %v", err)
	}
	if _, err := w.invoke(&plugins.Call{Invoke: frame.Invoke{Depth: 1}, Event: &plugins.Event{Queue: "q"}}); !errors.Is(err, plugins.ErrDraining) {
		t.Errorf("an event that a function has sent: %v", err)
	}
}

func TestClosedNodeServesPeersOnlyForItsOwnWork(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name    string
		depth   uint8
		entered int64
		want    error
	}{
		{"a nested call that may have come from here", 1, 1, nil},
		{"a nested call of other work", 1, 0, executor.ErrDraining},
		{"a client's call", 0, 1, executor.ErrDraining},
	} {
		w := newFixture(t, nil)
		w.stopping = self
		w.path.entered.Add(tc.entered)
		defer w.path.entered.Add(-tc.entered)
		call := &plugins.Call{Force: true, Invoke: frame.Invoke{App: "default", Function: "f", Version: 1, Depth: tc.depth, Attempt: 1}}
		if _, err := w.released(w.path.Serve(t.Context(), "node-b", call)); !errors.Is(err, tc.want) {
			t.Errorf("%s: got %v, want %v", tc.name, err, tc.want)
		}
	}
}

func TestCallWaitsOnlyWhileAShareMoves(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name     string
		stopping state.NodeID
		refusal  error
		moves    time.Duration
		served   bool
	}{
		{"the holder stops", "node-b", executor.ErrDraining, 3 * settleTime, true},
		{"the leader never moves it", "node-b", executor.ErrDraining, 2 * maxWait, false},
		{"this node learns of the move late", "", errNotHere, settleTime / 2, true},
		{"the holder has crashed", "", plugins.ErrNotStarted, 2 * settleTime, false},
		{"the holder is busy", "", executor.ErrQueueFull, time.Millisecond, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			testenv.FakeTime(t, func(t *testing.T) {
				w := newFixture(t, &clusterpb.VersionConfig{MaxInstances: 1})
				moveTo := func(node state.NodeID) {
					live := map[state.NodeID]assign.Liveness{node: {LastContact: time.Now()}}
					for _, cmd := range assign.Commands(assign.Plan(w.store.View(), live, time.Now())) {
						w.store.Do(cmd)
					}
				}
				moveTo("node-b")
				w.stopping = tc.stopping
				w.remote = func(state.NodeID, *plugins.Call) (*plugins.Result, error) { return nil, tc.refusal }
				defer time.AfterFunc(tc.moves, func() { moveTo(self) }).Stop()
				_, err := w.invoke(&plugins.Call{})
				if _, busy := errors.AsType[*plugins.BusyError](err); (err == nil) != tc.served || busy == tc.served {
					t.Errorf("got %v after asking %v", err, w.asked)
				}
			})
		})
	}
}
