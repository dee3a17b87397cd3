package executor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/executor/keepalive"
	"github.com/covey-dev/covey/plugins"
)

// realistic makes instances take a second to start, and calls 200 ms.
func realistic(cfg *Config, l *fakeLauncher) {
	cfg.CPUs, l.initTime, l.handler = 2, time.Second, slow(200*time.Millisecond)
}

// remembered is a quiet version of which the node should prewarm n instances.
func remembered(name string, n int) Spec { return *named(name, quiet, func(s *Spec) { s.Warm = n }) }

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

func TestInstancesOfABurstStayForMoreThanADay(t *testing.T) {
	onFakes(t, realistic, func(t *testing.T, r *rig) {
		r.l.handler = slow(10 * time.Second)
		r.crowd(t, testSpec(quiet), 6, nil)
		time.Sleep(2 * time.Minute)
		r.wantLiving(t, 6)
		if s := r.Scaling(testSpec().Key); s.Kept != 6 || !strings.Contains(s.Warmth, "a start takes 1s") {
			t.Errorf("got %+v", s)
		}
		for _, p := range *r.pools.Load() { // a day of maintenance would take seconds
			p.mu.Lock()
			p.reapLocked(time.Now().Add(24 * time.Hour))
			afterADay := p.core.Counts().Ready
			p.reapLocked(time.Now().Add(keepalive.LongTTL))
			if afterADay != 6 || p.core.Counts().Ready != 0 {
				t.Errorf("%d instances after a day, and %d an hour later", afterADay, p.core.Counts().Ready)
			}
			p.mu.Unlock()
		}
	})
}

func TestKeptInstancesAreEvictedFirst(t *testing.T) {
	onFakes(t, func(cfg *Config, l *fakeLauncher) { cfg.Memory, l.initTime = 1<<30, time.Second }, func(t *testing.T, r *rig) {
		for i := range 4 {
			for range 10 + i {
				r.mustCall(t, named(fmt.Sprint("kept", i), quiet))
			}
		}
		time.Sleep(11 * time.Minute)
		if got := r.keptBytes(); got != 512<<20 {
			t.Errorf("%d bytes count as kept", got)
		}
		for i := range 7 {
			r.mustCall(t, named(fmt.Sprint("new", i), quiet))
		}
		for name, want := range map[string]int{"kept2": 0, "kept3": 1, "new0": 1} {
			if got := r.Load(named(name).Key).Instances; got != want {
				t.Errorf("%s has %d instances, want %d", name, got, want)
			}
		}
	})
}

func TestPageIsReportedOnceWithTheInstancesThatItNeeded(t *testing.T) {
	onFakes(t, realistic, func(t *testing.T, r *rig) {
		r.mustCall(t, testSpec(quiet))
		r.crowd(t, testSpec(quiet), 12, nil)
		first, second := r.TakeDemand()[0], r.TakeDemand()[0]
		if first.Calls != 13 || first.Need != 12 || first.Keep != keepalive.LongTTL || first.Estimate.Start != time.Second {
			t.Errorf("the first report is %+v", first)
		}
		if second.Calls+second.Need != 0 || r.InUse()[0].Need != 12 {
			t.Errorf("the second is %+v, and in use are %+v", second, r.InUse())
		}
	})
}

func TestNeedStaysNearTheInstancesThatServed(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		calls     int
		gap, call time.Duration
		computing bool
		most      int
	}{
		"a spike behind slow starts": {calls: 600, gap: 5 * ms, call: 100 * ms, most: 25},
		"a page of short calls":      {calls: 12, call: 2 * ms, most: 3},
		"a page that computes":       {calls: 30, call: 200 * ms, computing: true, most: 8},
		"a huge burst":               {calls: 500, call: 50 * ms, most: 64},
	} {
		t.Run(name, func(t *testing.T) {
			onFakes(t, onFourCPUs(c.call, c.computing), func(t *testing.T, r *rig) {
				r.l.initTime = time.Second
				spec := testSpec(quiet, func(s *Spec) { s.Queue = 10_000 })
				r.mustCall(t, spec)
				var wg sync.WaitGroup
				for range c.calls {
					wg.Go(func() { r.crowd(t, spec, 1, nil) })
					time.Sleep(c.gap)
				}
				wg.Wait()
				if need := r.TakeDemand()[0].Need; need > c.most {
					t.Errorf("%d instances would be prewarmed, and %d have served", need, r.l.living())
				}
			})
		})
	}
}

func TestStartThatHangsIsPrewarmedOnce(t *testing.T) {
	onFakes(t, realistic, func(t *testing.T, r *rig) {
		r.l.initTime = time.Hour
		r.Reconcile([]Spec{remembered("hangs", 40)})
		time.Sleep(time.Minute)
		if starts := len(r.l.instances()); starts != 1 {
			t.Errorf("%d starts", starts)
		}
	})
}

func TestScarceMemoryGoesToTheMostUsedFunctions(t *testing.T) {
	onFakes(t, func(cfg *Config, l *fakeLauncher) { realistic(cfg, l); cfg.Memory = 8 * 128 << 20 }, func(t *testing.T, r *rig) {
		specs := make([]Spec, 30)
		for i := range specs {
			specs[i] = remembered(fmt.Sprint("f", i), 1)
			specs[i].Estimate.CallsPerHour = uint64(1000 / (i + 1))
		}
		r.Reconcile(specs)
		time.Sleep(time.Minute)
		for _, spec := range specs[:5] {
			if r.Load(spec.Key).Instances == 0 {
				t.Errorf("%s is cold", spec.Function)
			}
		}
	})
}

func TestPrewarmingUsesOnlyFreeMemoryAndEvictsNothing(t *testing.T) {
	onFakes(t, func(cfg *Config, l *fakeLauncher) { realistic(cfg, l); cfg.Memory = 8 * 128 << 20 }, func(t *testing.T, r *rig) {
		r.mustCall(t, named("called", quiet))
		busy, rare := remembered("busy", 100), remembered("rare", 1)
		busy.Estimate.CallsPerHour, rare.Estimate.CallsPerHour = 100, 30
		r.Reconcile([]Spec{*named("called", quiet), busy, rare})
		time.Sleep(time.Hour)
		for name, want := range map[string]int{"called": 1, "busy": 5, "rare": 1} {
			if got := r.Load(named(name).Key).Instances; got != want {
				t.Errorf("%s has %d instances, want %d", name, got, want)
			}
		}
		if starts := len(r.l.instances()); starts != 7 {
			t.Errorf("%d starts", starts)
		}
	})
}

// A call waits for the instance that is being prewarmed. That start may not evict, but the call's own may.
func TestCallOutlastsAPrewarmThatFindsNoRoom(t *testing.T) {
	withDisk := func(s *Spec) { quiet(s); s.Scratch = 1 << 20 }
	for name, roomForOne := range map[string]func(*fakeLauncher){
		"descriptors": func(l *fakeLauncher) { l.maxInstances = 1 },
		"scratch":     func(l *fakeLauncher) { l.maxDisks = 1 },
	} {
		t.Run(name, func(t *testing.T) {
			onFakes(t, func(cfg *Config, l *fakeLauncher) {
				realistic(cfg, l)
				roomForOne(l)
			}, func(t *testing.T, r *rig) {
				idle, wanted := named("idle", withDisk), named("wanted", withDisk)
				wanted.Warm = 1
				r.mustCall(t, idle)
				r.l.compiles = time.Second
				r.Reconcile([]Spec{*idle, *wanted})
				time.Sleep(r.l.compiles / 2)
				r.mustCall(t, wanted)
				r.wantLiving(t, 1)
			})
		})
	}
}

func TestPrewarmingWaitsForAnIdleCPU(t *testing.T) {
	onFakes(t, func(cfg *Config, l *fakeLauncher) {
		cfg.CPUs = 1
		l.handler = func(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
			f.set(func() { f.computing = true })
			return slow(20*time.Second)(ctx, f, call)
		}
	}, func(t *testing.T, r *rig) {
		go r.crowd(t, named("busy", quiet), 1, nil)
		time.Sleep(time.Second)
		r.Reconcile([]Spec{*named("busy", quiet), remembered("cold", 2)})
		time.Sleep(15 * time.Second)
		r.wantLiving(t, 1)
		time.Sleep(15 * time.Second)
		r.wantLiving(t, 3)
	})
}

func TestPrewarmingRespectsTheMaximumAndGivesUpAfterAFailedStart(t *testing.T) {
	onFakes(t, realistic, func(t *testing.T, r *rig) {
		capped := remembered("capped", 5)
		capped.Max = 2
		r.Reconcile([]Spec{capped})
		time.Sleep(time.Minute)
		synctest.Wait() // orders the earlier starts before the write
		r.l.onLaunch = func(context.Context, int, *fakeInstance) error { return errInjected }
		r.Reconcile([]Spec{capped, remembered("broken", 5)})
		time.Sleep(10 * time.Minute)
		if starts := len(r.l.instances()); starts != 3 {
			t.Errorf("%d starts, want two and one that failed", starts)
		}
	})
}

func TestVersionThatComputesWhileIdleIsPrewarmedOnlyOnce(t *testing.T) {
	onFakes(t, realistic, func(t *testing.T, r *rig) {
		r.Reconcile([]Spec{remembered("spins", 4)})
		for range 5 * 60 {
			time.Sleep(time.Second)
			for _, f := range r.l.instances() {
				f.set(func() { f.cpu += time.Second / 2 })
			}
		}
		r.wantLiving(t, 1)
		if d := r.TakeDemand()[0]; !d.Costly || d.Keep != keepalive.DefaultTTL || len(r.l.instances()) != 4 {
			t.Errorf("%d starts, and the report is %+v", len(r.l.instances()), d)
		}
	})
}

func TestPrewarmedInstancesCostTheirAppNothing(t *testing.T) {
	var metered atomic.Int64
	onFakes(t, func(cfg *Config, l *fakeLauncher) {
		realistic(cfg, l)
		l.silent, l.health = true, defaultHealth()
		l.onLaunch = func(_ context.Context, _ int, f *fakeInstance) error {
			f.set(func() { f.cpu = time.Second })
			return nil
		}
		cfg.MeterCPU = func(_ Key, used time.Duration) { metered.Add(int64(used)) }
	}, func(t *testing.T, r *rig) {
		r.Reconcile([]Spec{remembered("web", 1)})
		time.Sleep(time.Minute)
		f := r.l.instances()[0]
		f.set(func() { f.cpu += time.Second })
		time.Sleep(time.Minute)
		if got := time.Duration(metered.Load()); got != 0 {
			t.Errorf("metered %v", got)
		}
	})
}

func TestKeptInstancesYieldToOtherPrograms(t *testing.T) {
	var full atomic.Bool
	onFakes(t, func(cfg *Config, l *fakeLauncher) { realistic(cfg, l); cfg.MachineFull = full.Load }, func(t *testing.T, r *rig) {
		r.Reconcile([]Spec{remembered("kept", 5), *named("used", quiet)})
		time.Sleep(time.Minute)
		r.mustCall(t, named("used", quiet))
		full.Store(true)
		time.Sleep(time.Minute)
		r.wantLiving(t, 1)
		full.Store(false)
		time.Sleep(time.Minute)
		r.wantLiving(t, 6)
	})
}

func TestStartThatEndedTheDaemonIsNotRepeatedUntilACall(t *testing.T) {
	var journal string
	onFakes(t, func(cfg *Config, l *fakeLauncher) {
		realistic(cfg, l)
		journal = filepath.Join(cfg.DataDir, "prewarming")
		if err := errors.Join(os.Mkdir(journal, 0o700), os.WriteFile(filepath.Join(journal, "default@harmful"), nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}, func(t *testing.T, r *rig) {
		harmful := remembered("harmful", 3)
		r.Reconcile([]Spec{harmful, remembered("other", 1)})
		time.Sleep(time.Second / 2)
		if files, _ := os.ReadDir(journal); len(files) != 1 || files[0].Name() != "default@other" {
			t.Errorf("during a start, the journal has %v", files)
		}
		time.Sleep(time.Minute)
		r.wantLiving(t, 1)
		if w := r.Warnings(); len(w) != 1 || !strings.Contains(w[0].Error(), "default/harmful") {
			t.Errorf("the warnings are %v", w)
		}
		r.mustCall(t, &harmful)
		time.Sleep(time.Minute)
		r.wantLiving(t, 4)
		if files, _ := os.ReadDir(journal); len(files)+len(r.Warnings()) != 0 {
			t.Errorf("left are %v and %v", files, r.Warnings())
		}
	})
}

func TestTakeOverReportsItsProgress(t *testing.T) {
	onFakes(t, func(cfg *Config, l *fakeLauncher) { realistic(cfg, l); cfg.Memory = 4 * 128 << 20 }, func(t *testing.T, r *rig) {
		if got := r.TakeOver(testSpec(quiet), 10); got != Starting {
			t.Errorf("at first: %v", got)
		}
		time.Sleep(10 * time.Second)
		r.wantLiving(t, 4)
		if got, other := r.TakeOver(testSpec(quiet), 10), r.TakeOver(named("other", quiet), 1); got != TakenOver || other != Declined {
			t.Errorf("once the memory is full: %v, and %v for another version", got, other)
		}
	})
}

func TestReplacedVersionKeepsNoInstance(t *testing.T) {
	onFakes(t, func(_ *Config, l *fakeLauncher) { l.initTime = time.Second }, func(t *testing.T, r *rig) {
		called, uncalled := named("called", quiet), named("uncalled", quiet)
		called.Min, uncalled.Min = 3, 1
		r.Reconcile([]Spec{*called, *uncalled})
		time.Sleep(time.Minute)
		r.mustCall(t, called)
		replaced := func(s *Spec) { s.Replaced, s.IdleTTL = true, 0 }
		r.Reconcile([]Spec{*named("called", replaced), *named("uncalled", replaced)})
		time.Sleep(2 * keepalive.ReplacedTTL)
		r.wantLiving(t, 0)
		r.mustCall(t, named("called", replaced)) // by its number
		time.Sleep(2 * keepalive.ReplacedTTL)
		r.wantLiving(t, 0)
	})
}
