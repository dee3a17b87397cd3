package scale

import (
	"testing"
	"time"
)

// periods plays the same period several times.
func (o *overload) periods(n, arrived, begun int, s sample) {
	for range n {
		o.arrived += arrived
		o.begun += begun
		o.observe(o.since.Add(period), s)
	}
}

// The simulator has no callers who wait for their answers, or give up.
func TestOnlyLastingExcessIsOverload(t *testing.T) {
	t.Parallel()
	warm := sample{ready: 1, running: 10, queued: 800, call: 5 * ms}
	starting := sample{ready: 1, starting: 2, queued: 800, arrivals: 200, call: 100 * ms, callCPU: ms, cpu: CPU{Share: 2}}
	hopeless := starting
	hopeless.callCPU = 20 * ms
	young := hopeless
	young.queued = 100
	for _, c := range []struct {
		name                    string
		periods, arrived, begun int
		sample                  sample
		want                    bool
	}{
		{"twice the capacity", lasting, 200, 100, warm, true},
		{"a burst", lasting - 1, 200, 100, warm, false},
		{"callers wait for their answers", 10, 40, 40, warm, false},
		{"a batch drains", 10, 0, 500, warm, false},
		{"a backlog drains behind a slow start", 10, 1000, 1500, warm, false},
		{"a few callers give up", 10, 105, 100, warm, false},
		{"most callers give up", 10, 500, 100, warm, true},
		{"no call has finished", 10, 500, 1, sample{ready: 1, queued: 800}, false},
		{"instances start that the CPUs could carry", 10, 200, 1, starting, false},
		{"they could not", 10, 200, 1, hopeless, true},
		{"their first calls may be the costly ones", 10, 200, 1, young, false},
	} {
		o := overload{since: time.Unix(0, 0)}
		o.periods(c.periods, c.arrived, c.begun, c.sample)
		if got := o.limit > 0; got != c.want {
			t.Errorf("%s: overloaded is %v", c.name, got)
		}
	}
}

func TestLateCallsKeepTheirTurnUnlessMoreKeepComing(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		growing, arrived int // periods at first, and then calls for each 100 that begin
		want             bool
	}{
		"a spike":                        {1, 200, true},
		"a spike behind a slow start":    {lasting, 50, true},
		"a fixed number of callers":      {1, 100, false},
		"callers who have joined slowly": {lasting, 100, false},
		"a batch beside other calls":     {1, 90, false},
	} {
		o := overload{since: time.Unix(0, 0)}
		o.periods(c.growing, 200, 100, sample{})
		o.periods(1, c.arrived, 100, sample{})
		if o.newestFirst != c.want {
			t.Errorf("%s: passing over the oldest call is %v", name, o.newestFirst)
		}
	}
}
