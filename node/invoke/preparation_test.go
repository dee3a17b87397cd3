package invoke

import (
	"errors"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/test/testenv"
)

// preparingFixture has nodes that refuse calls until ready returns true for them.
func preparingFixture(t *testing.T, ready func(*fixture, state.NodeID) bool) *fixture {
	w := newFixture(t, nil)
	w.load = capacity.Load{Full: true}
	w.remote = func(node state.NodeID, _ *plugins.Call) (*plugins.Result, error) {
		if ready(w, node) {
			return answer(string(node)), nil
		}
		return &plugins.Result{Load: &capacity.Load{Full: true}}, executor.ErrPreparing
	}
	w.local = func(*plugins.Call) (*plugins.Result, error) { return nil, executor.ErrPreparing }
	return w
}

func TestCallGoesToTheFirstNodeThatHasPreparedItsCode(t *testing.T) {
	t.Parallel()
	for _, refusals := range []int{0, 5 * maxSends} {
		testenv.FakeTime(t, func(t *testing.T) {
			w := preparingFixture(t, func(w *fixture, node state.NodeID) bool { return node == "node-c" && len(w.asked) > refusals })
			resp, err := w.invoke(&plugins.Call{Invoke: frame.Invoke{RequestID: "r"}})
			if err != nil || resp.Node != "node-c" || resp.Attempts != 1 {
				t.Fatalf("got %+v and %v", resp, err)
			}
			if rec, _ := w.path.cfg.Records.Find("r"); len(rec.Attempts) > 4 {
				t.Errorf("the record has %d attempts", len(rec.Attempts))
			}
		})
	}
}

func TestCallSaysThatItHasWaitedForAPreparation(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		w := preparingFixture(t, func(*fixture, state.NodeID) bool { return false })
		_, err := w.invoke(&plugins.Call{})
		if busy, ok := errors.AsType[*plugins.BusyError](err); !ok || !strings.Contains(busy.Reason, "still preparing") {
			t.Errorf("got %v", err)
		}
	})
}

func TestEventWaitsInItsQueueForAPreparation(t *testing.T) {
	t.Parallel()
	w := preparingFixture(t, func(*fixture, state.NodeID) bool { return false })
	if _, _, err := w.path.Deliver(t.Context(), event(), ""); !errors.Is(err, dispatch.ErrSaturated) || len(w.asked) != 3 {
		t.Errorf("asked %v, and got %v", w.asked, err)
	}
}
