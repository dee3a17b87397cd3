package invoke

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/scheduler"
)

// countingPlacer counts the attempts that the scheduler takes for unfinished.
type countingPlacer struct {
	Placer
	sent atomic.Int64
}

func (p *countingPlacer) Sent(d scheduler.Decision) {
	p.sent.Add(1)
	p.Placer.Sent(d)
}

func (p *countingPlacer) Done(d scheduler.Decision, out scheduler.Outcome, now time.Time) {
	p.sent.Add(-1)
	p.Placer.Done(d, out, now)
}

// held counts a result until its release, because a real one holds a buffer or a slot.
func (w *fixture) held(resp *plugins.Result, err error) (*plugins.Result, error) {
	if resp != nil {
		w.results.Add(1)
		resp.OnRelease(func() { w.results.Add(-1) })
	}
	return resp, err
}

// released releases a result when the test ends.
func (w *fixture) released(resp *plugins.Result, err error) (*plugins.Result, error) {
	w.t.Cleanup(resp.Release)
	return resp, err
}

// checkLeftovers fails the test unless every slot, byte count and place is back at zero. A leak there would
// end in lasting refusals.
func (w *fixture) checkLeftovers() {
	p := w.path
	p.connections.mu.Lock()
	defer p.connections.mu.Unlock()
	left := map[string]int64{
		"entered": p.entered.Load(), "awaited": p.awaited.Load(), "connections": int64(len(p.connections.open)),
		"bytes": p.cfg.Budget.Used(), "attempts": w.placer.sent.Load(), "results": w.results.Load(),
	}
	for app, limits := range p.limits.apps.Range {
		left[fmt.Sprint("calls of the app ", app)] = limits.(*appLimits).running.Load()
	}
	maps.DeleteFunc(left, func(_ string, n int64) bool { return n == 0 })
	if len(left) > 0 {
		w.t.Errorf("left over: %v", left)
	}
}

func TestWebSocketCountsUntilItsRelease(t *testing.T) {
	t.Parallel()
	w := newFixture(t, &clusterpb.VersionConfig{Runtime: runtimeinfo.HTTP})
	w.load = capacity.Load{Instances: 1, Free: 1}
	w.local = func(*plugins.Call) (*plugins.Result, error) {
		resp := &plugins.Result{Stream: io.NopCloser(strings.NewReader(""))}
		resp.Status = http.StatusSwitchingProtocols
		return resp, nil
	}
	_, err := w.invoke(&plugins.Call{Proxied: true})
	if open := len(w.path.connections.open); err != nil || w.path.Entered() != 1 || open != 1 {
		t.Errorf("got %v, with %d calls and %d connections", err, w.path.Entered(), open)
	}
}
