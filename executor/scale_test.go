package executor

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/plugins"
)

func TestCPUDemandTracksUtilisation(t *testing.T) {
	t.Parallel()
	var c cpuFraction
	if c.millis() != 0 {
		t.Errorf("an unknown version counts for %d", c.millis())
	}
	c.observe(0, time.Second, 1) // no CPU time reported
	c.observe(time.Second, time.Second, 1)
	if c.millis() != milliCPU {
		t.Errorf("one that computes all the time counts for %d", c.millis())
	}
	for range 100 {
		c.observe(100*time.Millisecond, time.Second, 1)
	}
	if p := c.millis(); p < 95 || p > 110 {
		t.Errorf("one that mostly waits counts for %d, want about 100", p)
	}
	// Four calls per CPU take four times as long, but their demand is unchanged.
	for range 100 {
		c.observe(250*time.Millisecond, time.Second, 4)
	}
	if p := c.millis(); p < 990 {
		t.Errorf("in a crowd it counts for %d, want about %d", p, milliCPU)
	}
}

func TestBusyCountsAllVersionsAndIsZeroAgain(t *testing.T) {
	var b *barrier
	onFakes(t, func(_ *Config, l *fakeLauncher) { b = newBarrier(); l.handler = b.handle }, func(t *testing.T, r *rig) {
		spec := testSpec(func(s *Spec) { s.Concurrency = 8 })
		calls := []<-chan error{r.start(t.Context(), spec, "first")}
		p := (*r.pools.Load())[spec.Key]
		p.mu.Lock()
		p.cpuFraction = cpuFraction{mean: milliCPU, known: true}
		p.mu.Unlock()
		for range 3 {
			calls = append(calls, r.start(t.Context(), spec, "more"))
		}
		other := *spec
		other.Version = 2
		if got := r.Load(other.Key).Busy; got != 3 {
			t.Errorf("%d processors are wanted, want those of three calls", got)
		}
		if got, want := r.cpuDemand.loadFactor(), 3/float64(runtime.NumCPU()); got != want {
			t.Errorf("crowd is %v, want %v", got, want)
		}
		time.Sleep(1100 * time.Millisecond)
		calls = append(calls, r.start(t.Context(), spec, "late"))
		if got := r.Load(other.Key).Busy; got != 1 {
			t.Errorf("%d processors are wanted, but only one call is not overdue", got)
		}
		close(b.open)
		for _, c := range calls {
			if err := <-c; err != nil {
				t.Error(err)
			}
		}
		synctest.Wait()
		time.Sleep(2 * startBurst)
		if n := r.cpuDemand.calls.Load() + r.cpuDemand.starts.Load(); n != 0 {
			t.Errorf("%d thousandths are wanted after all calls", n)
		}
	})
}

func TestEndlessRequestDoesNotKeepADeletedWebApp(t *testing.T) {
	onFakes(t, func(_ *Config, l *fakeLauncher) { l.handler = slow(3 * maxRetirement) }, func(t *testing.T, r *rig) {
		spec := testSpec(func(s *Spec) { s.Runtime, s.Handler, s.Timeout = plugins.RuntimeHTTP, "server", 4*maxRetirement })
		for _, revived := range []bool{true, false} {
			done := r.start(t.Context(), spec, "endless")
			if r.Reconcile(nil); revived {
				r.Reconcile([]Spec{*spec})
			}
			if err := <-done; (err == nil) != revived {
				t.Errorf("revived %v: the call ended with %v", revived, err)
			}
		}
	})
}
