package scale

import (
	"cmp"
	"math"
	"slices"
	"testing"
	"time"
)

// traffic is calls at even gaps, which compute and then wait. One in 50 computes for heavy, if that is set.
type traffic struct {
	gap, cpu, heavy, wait time.Duration
	length                time.Duration // 30 s by default
	burst, instances      int
	stalled               time.Duration // each call's wait for a CPU
}

// play runs the calls on event loops, in turn. It returns the time at the end.
func (c traffic) play(w *Work) time.Time {
	type event struct {
		at, ran  time.Duration // ran is 0 for an arrival
		instance int
	}
	var events []event
	free := make([]time.Duration, max(c.instances, 1))
	burst := max(c.burst, 1)
	for i := range burst * int(cmp.Or(c.length, 30*time.Second)/c.gap) {
		at, instance, cpu := time.Duration(i/burst)*c.gap, i%len(free), c.cpu
		if i%50 == 0 {
			cpu = max(cpu, c.heavy)
		}
		free[instance] = max(free[instance], at) + c.stalled + cpu
		events = append(events, event{at, 0, instance}, event{free[instance] + c.wait, cpu, instance})
	}
	slices.SortStableFunc(events, func(a, b event) int { return cmp.Compare(a.at, b.at) })
	tallies := make([]Tally, len(free))
	var now time.Time
	for _, e := range events {
		now = time.Unix(0, int64(e.at))
		tally := &tallies[e.instance]
		if e.ran == 0 {
			w.Arrive(now, true)
			tally.Begin(now)
			continue
		}
		tally.End(now)
		w.Add(now, tally.Read(now, e.ran, c.stalled), 2)
	}
	return now
}

func TestHeadroom(t *testing.T) {
	t.Parallel()
	eventLoop := Observation{Running: 2, Lag: ms, Runnable: 1}
	rendering := traffic{gap: 25 * ms, cpu: 20 * ms}
	for _, c := range []struct {
		name string
		seen Observation
		traffic
		cpus float64
		want int
	}{
		{"rendering", eventLoop, rendering, 2, 2},
		{"rendering on a large node", eventLoop, traffic{gap: 5 * ms, cpu: 20 * ms, instances: 8}, 64, 7},
		{"rendering on one CPU", eventLoop, rendering, 1, 1},
		{"a trickle", eventLoop, traffic{gap: time.Second, cpu: 20 * ms}, 2, 1},
		{"quick calls that need more than a CPU", eventLoop, traffic{gap: ms, cpu: 3 * ms / 2, instances: 2}, 8, 2},
		{"the same while the JIT compiler warms up", eventLoop, traffic{gap: ms, cpu: 3 * ms / 2, instances: 2, length: 9 * time.Second}, 8, 1},
		{"a light load", eventLoop, traffic{gap: 50 * ms, cpu: 5 * ms}, 2, 1},
		{"the same on a contended CPU", eventLoop, traffic{gap: 50 * ms, cpu: 5 * ms, stalled: 10 * ms}, 2, 2},
		{"calls that wait", eventLoop, traffic{gap: 2 * ms, cpu: ms / 2, wait: 100 * ms}, 8, 1},
		{"calls that wait, with pauses for garbage", eventLoop, traffic{gap: 2 * ms, cpu: ms / 4, heavy: 40 * ms, wait: 10 * ms}, 8, 1},
		{"bursts that wait", eventLoop, traffic{gap: time.Second, burst: 30, cpu: ms / 4, wait: 50 * ms}, 8, 1},
		{"rare bursts", eventLoop, traffic{gap: 10 * time.Second, burst: 30, cpu: ms, wait: 50 * ms}, 8, 1},
		{"a few long calls", eventLoop, traffic{gap: 16 * ms, cpu: 2 * ms, heavy: 300 * ms, instances: 3}, 2, 3},
		{"threads", Observation{Running: 2, Runnable: 2}, rendering, 2, 1},
		{"threads under an interpreter's lock", Observation{Running: 2, Runnable: 1}, rendering, 2, 2},
	} {
		var w Work
		for range proof {
			w.Observe(c.seen)
		}
		now := c.play(&w)
		if got, _ := w.headroom(now, c.cpus); got != c.want {
			t.Errorf("%s: %d instances, want %d", c.name, got, c.want)
		}
		if got, _ := w.headroom(now.Add(25*time.Second), c.cpus); got != 1 {
			t.Errorf("%s: %d instances after the calls have ended", c.name, got)
		}
	}
}

func TestWeightTellsComputingFromWaiting(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		traffic
		low, high float64
	}{
		"compute":                   {traffic{gap: 50 * ms, cpu: 20 * ms}, 1, 1},
		"compute behind each other": {traffic{gap: 200 * ms, burst: 5, cpu: 20 * ms}, 1, 1},
		"wait":                      {traffic{gap: 5 * ms, cpu: ms, wait: 100 * ms}, 0.009, 0.02},
	} {
		var w Work
		w.Observe(Observation{Running: 2, Lag: ms, Runnable: 1})
		c.play(&w)
		if got := w.Cost(); got.Weight < c.low || got.Weight > c.high || (got.CPU-c.cpu).Abs() > c.cpu/10 {
			t.Errorf("calls that %s cost %+v", name, got)
		}
	}
}

func TestOverdueCallCountsAsMany(t *testing.T) {
	t.Parallel()
	now := time.Unix(1, 0)
	ahead := func(calls int, age time.Duration) float64 {
		var tally Tally
		for range calls {
			tally.Begin(now.Add(-age))
		}
		return tally.Ahead(now, 10*ms)
	}
	if order := []float64{ahead(0, 0), ahead(1, 9*ms), ahead(1, ms), ahead(2, 9*ms), ahead(1, 100*ms)}; !slices.IsSorted(order) {
		t.Errorf("instances rank as %v", order)
	}
}

func TestStalledDatabaseAddsNoInstances(t *testing.T) {
	t.Parallel()
	var w Work
	var tally Tally
	w.Observe(Observation{Running: 2, Lag: ms, Runnable: 1})
	now := traffic{gap: 25 * ms, cpu: 5 * ms}.play(&w)
	tally.Begin(now)
	for range 30 {
		now = now.Add(time.Second)
		w.Add(now, tally.Read(now, 0, 0), 2)
	}
	tally.End(now)
	for i := range 1000 {
		tally.Begin(now.Add(20 * ms))
		now = now.Add(25 * ms)
		tally.End(now)
		w.Add(now, tally.Read(now, 5*ms, 0), 2)
		if n, _ := w.headroom(now, 8); n != 1 {
			t.Fatalf("%d instances, %d calls after the stall", n, i)
		}
	}
}

func TestDemandIncludesCPUTimeThatNoCallExplains(t *testing.T) {
	t.Parallel()
	for name, calls := range map[string]int{"one call on many threads": 1, "WebSockets": 0} {
		var w Work
		var tally Tally
		now := time.Unix(0, 0)
		if calls > 0 {
			tally.Begin(now)
		}
		for range 60 {
			now = now.Add(ReadInterval)
			w.Add(now, tally.Read(now, 6*ReadInterval, 0), 8)
		}
		w.complete(new(sample), now, calls)
		if got := w.Demand(calls, CPU{}); math.Round(got) != 6 {
			t.Errorf("%s: a demand of %.1f CPUs, want 6", name, got)
		}
	}
}
