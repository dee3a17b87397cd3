package executor

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/plugins"
)

// quiet is a live version with the default idle TTL.
func quiet(s *Spec) { s.Live, s.IdleTTL = true, 0 }

func (r *rig) mustCall(t *testing.T, spec *Spec) {
	t.Helper()
	if err := r.call(t.Context(), spec, "r"); err != nil {
		t.Fatal(err)
	}
}

func (r *rig) wantLiving(t *testing.T, want int) {
	t.Helper()
	synctest.Wait()
	if got := r.l.living(); got != want {
		t.Fatalf("%d instances are running, want %d", got, want)
	}
}

func TestLastInstanceAfterAnIdleHalfHour(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		start  time.Duration
		change func(*Spec)
		cpu    map[int]time.Duration // by minute
		want   int
	}{
		{name: "slow to start", start: time.Second, change: quiet, want: 1},
		{name: "quick to start", start: 5 * time.Millisecond, change: quiet},
		{name: "quick but provisioned", change: func(s *Spec) { quiet(s); s.Min = 1 }, want: 1},
		{name: "explicit TTL", start: time.Second, change: func(s *Spec) { s.Live = true }},
		{name: "not live", start: time.Second, change: func(s *Spec) { s.IdleTTL = 0 }},
		{name: "bursts", start: time.Second, change: quiet, cpu: map[int]time.Duration{0: time.Minute, 9: 2 * time.Second, 21: 2 * time.Second}, want: 1},
		{name: "computes", start: time.Second, change: quiet, cpu: map[int]time.Duration{7: 30 * time.Second}},
		{name: "computes later", start: time.Second, change: quiet, cpu: map[int]time.Duration{22: 30 * time.Second}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var billed atomic.Int32
			onFakes(t, func(cfg *Config, l *fakeLauncher) {
				l.initTime, cfg.Meter = c.start, func(plugins.Usage) { billed.Add(1) }
			}, func(t *testing.T, r *rig) {
				r.mustCall(t, testSpec(c.change))
				f := r.l.instances()[0]
				for minute := range 30 {
					if minute < 10 {
						r.wantLiving(t, 1)
					}
					f.set(func() { f.cpu += c.cpu[minute] })
					time.Sleep(time.Minute)
				}
				r.wantLiving(t, c.want)
				if starts := len(r.l.instances()); starts != 1 || billed.Load() != 1 {
					t.Errorf("%d starts and %d records of usage for one call", starts, billed.Load())
				}
			})
		})
	}
}

func TestKeptMemoryIsBoundedAndGivenUpFirst(t *testing.T) {
	onFakes(t, func(cfg *Config, l *fakeLauncher) { cfg.Memory, l.initTime = 1<<30, time.Second }, func(t *testing.T, r *rig) {
		for i := range 4 {
			for range 10 + i {
				r.mustCall(t, named(fmt.Sprint("kept", i), quiet))
			}
		}
		time.Sleep(11 * time.Minute)
		r.wantLiving(t, 2)
		if got := r.keeper.bytes.Load(); got != 256<<20 {
			t.Errorf("%d bytes count as kept", got)
		}
		for i := range 7 {
			r.mustCall(t, named(fmt.Sprint("new", i), quiet))
		}
		for name, want := range map[string]int{"kept2": 0, "kept3": 1} {
			if got := r.Load(named(name).Key).Instances; got != want {
				t.Errorf("%s has %d instances, want %d", name, got, want)
			}
		}
	})
}

func TestReplacedVersionKeepsAtMostOneInstance(t *testing.T) {
	onFakes(t, func(_ *Config, l *fakeLauncher) { l.initTime = time.Second }, func(t *testing.T, r *rig) {
		called, uncalled := named("called", quiet), named("uncalled", quiet)
		called.Min, uncalled.Min = 3, 1
		r.Reconcile([]Spec{*called, *uncalled})
		time.Sleep(time.Minute)
		r.mustCall(t, called)
		replaced := func(s *Spec) { s.Replaced, s.IdleTTL = true, 0 }
		r.Reconcile([]Spec{*named("called", replaced), *named("uncalled", replaced)})
		time.Sleep(2 * replacedTTL)
		r.wantLiving(t, 1)
		time.Sleep(defaultIdleTTL)
		r.wantLiving(t, 0)
	})
}
