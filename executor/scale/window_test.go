package scale

import (
	"testing"
	"time"
)

// The policy as a whole is tested against its table of workloads, in cmd/covey-sim/sweep.

func TestWindowFollowsItsSamples(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name    string
		sample  Instance
		limit   int
		ramping bool
	}{
		{"keeps up", Instance{Running: 16}, 64, true},
		{"is close to its ceiling", Instance{Running: 24}, 96, true},
		{"is idle", Instance{}, 16, true},
		{"always lags a little", Instance{Running: 16, Lag: MaxLag / 2, Runnable: 1}, 16, false},
		{"is blocked", Instance{Running: 1, Lag: MaxLag}, 0, false},
		{"is blocked for lack of CPUs", Instance{Running: 16, Lag: MaxLag, Runnable: 4}, 0, true},
		{"keeps the CPUs busy", Instance{Running: 16, Runnable: 4}, 15, true},
		{"keeps the CPUs busy with quick calls", Instance{Running: 16, Finished: 100, Runnable: 4}, 20, true},
		{"has used half of its memory", Instance{Running: 16, Memory: 0.5}, 24, true},
		{"is short of memory", Instance{Running: 2, Memory: 0.8}, 0, false},
	} {
		w, now := NewWindow(100), time.Unix(0, 0)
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
