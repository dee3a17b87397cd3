package sweep

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/test/covey-sim/sim"
	"github.com/covey-dev/covey/test/covey-sim/workload"
)

func simulateBatch(t *testing.T, b workload.Batch, seed uint64) sim.BacklogReport {
	t.Helper()
	cfg := sim.DefaultConfig()
	cfg.Workload = b.Workload(seed)
	cfg.Policy = sim.Policies()[0]
	cfg.Nodes = b.Nodes
	cfg.CPUs = b.CPUs
	cfg.Queue = state.DefaultQueue
	cfg.Warmup = 0
	r, err := sim.Run(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if r.Lost+r.Backlog.Failed > 0 {
		t.Errorf("seed %d: %d calls are lost, and %d have failed", seed, r.Lost, r.Backlog.Failed)
	}
	return r.Backlog
}

func TestBatchFinishesAsFastAsTheCPUsAllow(t *testing.T) {
	t.Parallel()
	for _, b := range workload.Batches() {
		t.Run(b.Name, func(t *testing.T) {
			t.Parallel()
			var slowdowns []float64
			for seed := range uint64(3) {
				r := simulateBatch(t, b, seed)
				slowdown := float64(r.Last) / float64(b.Ideal(seed))
				slowdowns = append(slowdowns, slowdown)
				t.Logf("%.2f times the ideal: %+v", slowdown, r)
				if r.Repeated > b.Calls*3/100 {
					t.Errorf("seed %d: %d of %d calls ran twice", seed, r.Repeated, b.Calls)
				}
			}
			slices.Sort(slowdowns)
			if limit := cmp.Or(b.Limit, 1.2); slowdowns[1] > limit {
				t.Errorf("the batch took %.2f times the ideal, want a median of at most %v", slowdowns, limit)
			}
		})
	}
}

func TestCallsThatOnlyWaitReachThousands(t *testing.T) {
	t.Parallel()
	for _, wait := range []time.Duration{time.Second, 20 * time.Second} {
		b := workload.Batch{Calls: 10_000, Fetch: wait, CPU: 100 * time.Microsecond, Uniform: true, Nodes: 1, CPUs: 2}
		r := simulateBatch(t, b, 0)
		t.Logf("%v: %+v", wait, r)
		if r.Most < 2000 || r.Repeated > 0 {
			t.Errorf("calls that wait %v: %+v", wait, r)
		}
	}
}

func TestQuickEventsGetInstances(t *testing.T) {
	t.Parallel()
	b := workload.Batch{Kind: workload.OneCall, Calls: 30_000, Fetch: 3 * time.Millisecond, CPU: 100 * time.Microsecond, Nodes: 1, CPUs: 2}
	if r := simulateBatch(t, b, 0); r.Last > 5*time.Second {
		t.Errorf("%+v, want the last result within 5 s", r)
	}
}
