package scale

import (
	"testing"
	"time"
)

// The policy as a whole is tested against its table of workloads, in test/covey-sim/sweep.

func TestWindowFollowsItsSamples(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name    string
		sample  Observation
		limit   int
		ramping bool
	}{
		{"keeps up", Observation{Running: 16, Read: 16}, 64, true},
		{"is close to its ceiling", Observation{Running: 24, Read: 24}, 96, true},
		{"is idle", Observation{}, 16, true},
		{"always lags a little", Observation{Running: 16, Lag: MaxLag / 2, Runnable: 1}, 16, false},
		{"is working off its unread calls", Observation{Running: 48, Read: 40, Lag: MaxLag / 2}, 50, true},
		{"computes for long beside a free CPU", Observation{Running: 1, Lag: MaxLag, Runnable: 1}, 0, false},
		{"is blocked", Observation{Running: 1, Lag: MaxLag}, 0, false},
		{"is blocked for lack of CPUs", Observation{Running: 16, Lag: MaxLag, Runnable: 4}, 0, true},
		{"keeps the CPUs busy", Observation{Running: 16, Read: 16, Runnable: 4}, 15, true},
		{"keeps the CPUs busy with quick calls", Observation{Running: 16, Read: 16, Finished: 100, Runnable: 4}, 20, true},
		{"has used half of its memory", Observation{Running: 16, Read: 16, Memory: 0.5}, 24, true},
		{"is short of memory", Observation{Running: 2, Read: 2, Memory: 0.8}, 0, false},
	} {
		w, now := Window{ceiling: 100, size: 1}, time.Unix(0, 0)
		w.size = 16
		for range 300 {
			now = now.Add(Interval)
			w.Observe(now, c.sample, CPU{Share: 4, Busy: 1, Each: float64(c.sample.Runnable)})
		}
		if w.Limit() != c.limit || w.Ramping() != c.ramping {
			t.Errorf("an instance that %s may run %d calls, and ramping is %v", c.name, w.Limit(), w.Ramping())
		}
	}
}

// A cold Express app with thousands of waiting calls does this on two CPUs. The simulator has neither
// a JIT compiler nor connections.
func TestWindowStaysOpenForABusyWebServer(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		sample Observation
		limit  int
	}{
		{"reads while its compiler runs", Observation{Running: 2000, Read: 1900, Lag: MaxLag / 2, Runnable: 5}, 1900 + maxStep},
		{"is slow to accept a few connections", Observation{Running: 2000, Read: 1936, Finished: 25, Lag: time.Second, Runnable: 1}, 1998},
		{"reads nothing any more", Observation{Running: 2000, Read: 1936, Lag: time.Second, Runnable: 1}, 0},
	} {
		w, now := Window{ceiling: 4000, size: 1}, time.Unix(0, 0)
		w.size = 2000
		for range 20 {
			now = now.Add(Interval)
			w.Observe(now, c.sample, CPU{Share: 2, Busy: 1, Each: float64(c.sample.Runnable)})
		}
		if w.Limit() != c.limit {
			t.Errorf("a server that %s may run %d calls, want %d", c.name, w.Limit(), c.limit)
		}
	}
}

func TestLaggingEventLoopGetsCompanyAtOnceOnALargeNode(t *testing.T) {
	t.Parallel()
	for cpus, ramping := range map[float64]bool{2: true, 8: false} {
		w := Window{ceiling: 4000, size: 1}
		w.Observe(time.Unix(0, 0), Observation{Running: 100, Finished: 5, Lag: MaxLag, Runnable: 1}, CPU{Share: cpus, Busy: 1, Each: 1})
		if w.Ramping() != ramping {
			t.Errorf("on %v CPUs, ramping is %v", cpus, w.Ramping())
		}
	}
}

func TestWindowReopensWhenALongCallEnds(t *testing.T) {
	t.Parallel()
	for memory, open := range map[float64]bool{0: true, shortOfMemory: false} {
		w := Window{ceiling: 100, size: 1}
		w.Observe(time.Unix(0, 0), Observation{Running: 1, Lag: MaxLag, Runnable: 1, Memory: memory}, CPU{Share: 2, Busy: 1, Each: 1})
		w.Emptied()
		if (w.Limit() > 0) != open {
			t.Errorf("with %v of its memory used, the instance may run %d calls", memory, w.Limit())
		}
	}
}
