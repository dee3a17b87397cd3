package invoke

import (
	"errors"
	"testing"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

func event() *plugins.Call {
	return &plugins.Call{Invoke: frame.Invoke{RequestID: "e", App: "default", Function: "f"}, Event: &plugins.Event{Queue: "async/default/f"}}
}

func TestWhichOutcomesEjectANode(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name   string
		status frame.Result
		err    error
		ejects bool
	}{
		{name: "function error", err: &plugins.FunctionError{Type: "E"}, ejects: true},
		{name: "status 503", status: frame.Result{Status: 503}, ejects: true},
		{name: "timeout", err: plugins.ErrTimeout, ejects: true},
		{name: "unknown outcome", err: errors.New("lost"), ejects: true},
		{name: "failed start", err: &executor.StartError{Err: &plugins.InitError{}}, ejects: true},
		{name: "status 404", status: frame.Result{Status: 404}},
		{name: "its node stops", err: plugins.ErrInterrupted},
		{name: "full queue", err: executor.ErrQueueFull},
		{name: "memory pressure", err: &plugins.FunctionError{Type: plugins.TypeMemoryPressure}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			w := newFixture(t, nil)
			w.load = capacity.Load{Instances: 1, Free: 1}
			tried := 0
			w.local = func(*plugins.Call) (*plugins.Result, error) {
				tried++
				return &plugins.Result{Result: tc.status}, tc.err
			}
			for range 5 {
				_, _ = w.invoke(&plugins.Call{})
			}
			if ejected := tried < 5; ejected != tc.ejects {
				t.Errorf("this node got %d of 5 calls", tried)
			}
		})
	}
}

func TestDeliverAvoidsANodeAndNamesTheOneThatFailed(t *testing.T) {
	t.Parallel()
	w := newFixture(t, nil)
	w.load = capacity.Load{Instances: 1, Free: 1}
	var ran state.NodeID
	w.remote = func(node state.NodeID, _ *plugins.Call) (*plugins.Result, error) {
		ran = node
		return nil, plugins.ErrTimeout
	}
	if _, node, err := w.path.Deliver(t.Context(), event(), string(self)); !errors.Is(err, plugins.ErrTimeout) || node != string(ran) {
		t.Errorf("asked %v; got node %q and %v", w.asked, node, err)
	}
}

func TestEventsLeaveTheQueueToSynchronousCalls(t *testing.T) {
	t.Parallel()
	w := newFixture(t, nil)
	w.load = capacity.Load{Instances: 2, InFlight: 2, Queued: 1}
	w.local = func(call *plugins.Call) (*plugins.Result, error) {
		if !call.Synchronous() {
			return nil, executor.ErrBacklogged
		}
		return answer("local"), nil
	}
	w.remote = func(_ state.NodeID, call *plugins.Call) (*plugins.Result, error) {
		w.mu.Unlock()
		defer w.mu.Lock()
		return w.path.Serve(t.Context(), self, call) // each peer is as busy as this node
	}
	_, _, err := w.path.Deliver(t.Context(), event(), "")
	places := func() int {
		offer, _ := w.path.Offer(event())
		return offer.Now
	}
	if !errors.Is(err, dispatch.ErrSaturated) || places() != 0 {
		t.Fatalf("the event got %v, want ErrSaturated and no places", err)
	}
	w.load.Free = 3
	if room := places(); room != 3 {
		t.Errorf("room for %d events, want 3", room)
	}
	refusedBy := w.roomOf
	w.store.Deploy("default", "f", nil)
	if room := places(); room != 3 || w.roomOf == refusedBy {
		t.Errorf("after a deploy, %v has room for %d events, want 3 of the new version", w.roomOf, room)
	}
	if rec, ok := w.path.cfg.Records.Find("e"); ok {
		t.Errorf("the waiting event counts as a call: %+v", rec)
	}
	if _, err := w.invoke(&plugins.Call{}); err != nil {
		t.Errorf("the synchronous call got %v", err)
	}
}
