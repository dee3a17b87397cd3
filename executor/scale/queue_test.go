package scale

import (
	"testing"
	"time"
)

// The simulator has neither callers who wait nor limits on connections.
func TestQueueThatDoesNotGrowIsOverloadOnlyWithACrowd(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name                    string
		queued, arrived, served int // the last two in each second
		want                    bool
	}{
		{"120 callers wait for their answers", 120, 40, 40, false},
		{"a batch drains", 5000, 0, 500, false},
		{"a backlog drains behind a slow start", 5000, 1000, 1500, false},
		{"all connections are taken", 2500, 2000, 2000, true},
	} {
		var q Queue
		now := time.Unix(0, 0)
		q.Admit(now, 0)
		for range 5 {
			for range c.arrived {
				q.Admit(now, c.queued)
			}
			for range c.served {
				q.Served()
			}
			now, c.queued = now.Add(period), c.queued+c.arrived-c.served
			q.Observe(now, Sample{Ready: 1, Running: 10, Queued: c.queued, Call: 5 * ms, Oldest: 2 * time.Second})
		}
		if q.Overloaded() != c.want {
			t.Errorf("%s: overloaded is %v", c.name, q.Overloaded())
		}
	}
}

func TestLongCallsThatArriveFasterThanWindowsGrowAreNoOverload(t *testing.T) {
	t.Parallel()
	var q Queue
	now := time.Unix(0, 0)
	q.Admit(now, 0)
	for i := 1; i <= 5; i++ {
		q.Served()
		now = now.Add(period)
		q.Observe(now, Sample{Ready: 1, Running: 500 * i, Queued: 500 * i, Oldest: period})
	}
	if q.Overloaded() {
		t.Error("overloaded before any call has finished")
	}
}

func TestStartsExcuseOnlyALoadThatTheCPUsCouldCarry(t *testing.T) {
	t.Parallel()
	for cpu, want := range map[time.Duration]bool{ms: false, 20 * ms: true} {
		var q Queue
		now := time.Unix(0, 0)
		q.Admit(now, 0)
		for i := 1; i <= 8; i++ {
			for range 200 {
				q.Admit(now, 1)
			}
			q.Served()
			now = now.Add(period)
			q.Observe(now, Sample{Ready: i, Starting: 2, Queued: 200 * i, Oldest: period, Call: 100 * ms, CallCPU: cpu, CPU: CPU{Share: 2}})
		}
		if q.Overloaded() != want || q.CatchingUp() == want {
			t.Errorf("calls that compute for %v: overloaded is %v, and catching up %v", cpu, q.Overloaded(), q.CatchingUp())
		}
	}
}

func TestLateCallsKeepTheirTurnUnlessMoreKeepComing(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change int // in the queue's length, each period
		oldest time.Duration
		want   bool
	}{
		"a spike":                    {100, 5 * period, true},
		"a fixed number of callers":  {0, period, false},
		"a batch beside other calls": {-10, 5 * period, false},
	} {
		var q Queue
		now := time.Unix(0, 0)
		q.Admit(now, 0)
		for i := range 5 {
			now = now.Add(period)
			q.Observe(now, Sample{Queued: 100 + i*c.change, Oldest: c.oldest})
		}
		if got := q.PassOver(c.oldest, c.oldest); got != c.want {
			t.Errorf("%s: passing over the oldest call is %v", name, got)
		}
	}
}

func TestCallersWhoGiveUpDoNotHideOverload(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		left   int // in each period
		waited time.Duration
		want   bool
	}{
		"most callers time out":           {400, 2 * period, true},
		"a few callers time out":          {5, 2 * period, false},
		"callers hang up without waiting": {400, Interval, false},
	} {
		var q Queue
		now := time.Unix(0, 0)
		q.Admit(now, 0)
		for range 5 {
			for range 100 {
				q.Served()
			}
			for range c.left {
				q.Left(c.waited)
			}
			now = now.Add(period)
			q.Observe(now, Sample{Ready: 1, Running: 50, Queued: 800, Call: 5 * ms, Oldest: 2 * period})
		}
		if q.Overloaded() != c.want {
			t.Errorf("%s: overloaded is %v", name, q.Overloaded())
		}
	}
}

func TestTimeInsideAnInstanceCountsTowardBeingLate(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		call, oldest time.Duration
		want         bool
	}{{5 * ms, period, false}, {400 * ms, period, true}, {400 * ms, 2 * Target, false}} {
		var q Queue
		now := time.Unix(0, 0)
		q.Admit(now, 0)
		q.Observe(now, Sample{Queued: 100, Call: c.call})
		if got := q.PassOver(2*Target, c.oldest); got != c.want {
			t.Errorf("calls of %v, behind one that has waited %v: passing over is %v", c.call, c.oldest, got)
		}
	}
}
