package invoke

import (
	"errors"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

var fKey = state.FunctionKey{App: "default", Name: "f"}

func (w *fixture) version() *state.Version {
	return w.store.View().Function("default", "f").Newest()
}

func TestCappedFunctionRunsOnlyWhereItHasAShare(t *testing.T) {
	t.Parallel()
	w := newFixture(t, &clusterpb.VersionConfig{MaxConcurrency: 1})
	view := w.store.View()
	holder := view.Reservation(fKey).Shares[0].Node
	for _, m := range view.Members() {
		spec, ok := SpecOn(view, m.ID, w.version())
		if ok != (m.ID == holder) || (ok && (!spec.Capped || spec.Max != 1)) {
			t.Errorf("on %s: %v %+v, the share is on %s", m.ID, ok, spec, holder)
		}
	}
	w.load = capacity.Load{Instances: 1, Free: 1}
	for range 20 {
		if _, err := w.invoke(&plugins.Call{}); err != nil {
			t.Fatal(err)
		}
	}
	for _, asked := range w.asked {
		if !strings.HasPrefix(asked, string(holder)+"/") {
			t.Errorf("a call was sent to %s, the share is on %s", asked, holder)
		}
	}
}

func TestInstancesAreNoMoreThanTheShareFills(t *testing.T) {
	t.Parallel()
	w := newFixture(t, &clusterpb.VersionConfig{MaxConcurrency: 9, Concurrency: 2, MaxInstances: 6})
	spec, ok := SpecOn(w.store.View(), self, w.version())
	if !ok || spec.Max != 2 {
		t.Errorf("a share of 3 with 2 calls an instance has %d instances, max allows 2: %v", spec.Max, ok)
	}
	a := AssignmentOf(w.store.View(), w.version())
	if a.Everywhere || len(a.Shares) != 3 || a.Shares[0].Max != 2 {
		t.Errorf("calls may go to %+v", a)
	}
}

func TestFullSharesAreRefusedAsBusy(t *testing.T) {
	t.Parallel()
	w := newFixture(t, &clusterpb.VersionConfig{MaxConcurrency: 3})
	w.local = func(*plugins.Call) (*plugins.Result, error) { return nil, executor.ErrMaxConcurrency }
	w.remote = func(state.NodeID, *plugins.Call) (*plugins.Result, error) {
		return &plugins.Result{Load: &capacity.Load{Full: true}}, executor.ErrMaxConcurrency
	}
	_, err := w.invoke(&plugins.Call{})
	busy, ok := errors.AsType[*plugins.BusyError](err)
	if !ok || busy.RetryAfter <= 0 || !strings.Contains(busy.Error(), "maxConcurrency") {
		t.Errorf("got %v", err)
	}
	if len(w.asked) != 3 {
		t.Errorf("asked %v, each of three nodes has a share", w.asked)
	}
}

func TestLoadLeavesOutWhatTheShareDoesNotAllow(t *testing.T) {
	t.Parallel()
	w := newFixture(t, &clusterpb.VersionConfig{MaxConcurrency: 6, Concurrency: 8})
	at := w.path.tables.find(w.store.View(), w.version())
	for _, tc := range []struct {
		has  capacity.Load
		free int
		full bool
	}{
		{capacity.Load{Instances: 1, Free: 8}, 2, false},
		{capacity.Load{Instances: 1, Free: 7, InFlight: 1, Entered: 1}, 1, false},
		// Another version of the function has the rest.
		{capacity.Load{Instances: 1, Free: 7, InFlight: 1, Entered: 2, Waiting: 3}, 0, false},
		{capacity.Load{Instances: 1, Free: 7, InFlight: 1, Entered: 2, Waiting: state.DefaultQueue}, 0, true},
	} {
		w.load = tc.has
		if got := w.path.load(at); got.Free != tc.free || got.Full != tc.full || got.Queued != tc.has.Waiting {
			t.Errorf("%+v is told as %+v", tc.has, got)
		}
	}
}

func TestRateBoundsTheCallsThatEnterHere(t *testing.T) {
	t.Parallel()
	w := newFixture(t, &clusterpb.VersionConfig{Rate: &clusterpb.Rate{PerSecond: 1, Burst: 3}})
	w.load = capacity.Load{Instances: 1, Free: 1}
	refused := 0
	var last error
	for range 100 { // far fewer than a second each, and if not, the first three still pass
		if _, err := w.invoke(&plugins.Call{}); err != nil {
			refused, last = refused+1, err
		}
	}
	busy, ok := errors.AsType[*plugins.BusyError](last)
	if !ok || refused == 0 || refused > 97 || !strings.Contains(busy.Reason, "rate limit") || busy.RetryAfter <= 0 {
		t.Errorf("%d of 100 calls were refused, the last with %v", refused, last)
	}
	// Calls admitted by other nodes are not counted again.
	call := &plugins.Call{Invoke: frame.Invoke{RequestID: "r", App: "default", Function: "f", Version: 1, Attempt: 1}}
	if _, err := w.released(w.path.Serve(t.Context(), "node-b", call)); err != nil {
		t.Errorf("a call from another node: %v", err)
	}
}
