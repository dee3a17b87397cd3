package executor

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/plugins"
)

// withCgroups gives the node 1 GiB. A call uses as many MiB as its body has bytes, for a minute.
func withCgroups(cfg *Config, l *fakeLauncher) {
	cfg.Memory, l.cgroups = 1<<30, true
	l.handler = func(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
		f.set(func() { f.memory = max(f.memory, int64(len(call.Body))<<20) })
		select {
		case <-time.After(time.Minute):
		case <-ctx.Done():
		}
		return echo(ctx, f, call)
	}
}

func longWaits(s *Spec) { s.Timeout, s.Queue = time.Hour, 10_000 }

func TestInstancesAreAdmittedByUse(t *testing.T) {
	for name, c := range map[string]struct {
		overcommit  bool
		mib, lo, hi int
	}{
		"small":         {true, 4, 100, 100},
		"large":         {true, 60, 10, 13},
		"no overcommit": {false, 4, 8, 8},
	} {
		t.Run(name, func(t *testing.T) {
			onFakes(t, func(cfg *Config, l *fakeLauncher) {
				withCgroups(cfg, l)
				cfg.Overcommit = c.overcommit
			}, func(t *testing.T, r *rig) {
				var wg sync.WaitGroup
				wg.Go(func() { r.crowd(t, testSpec(longWaits), 100, make([]byte, c.mib)) })
				time.Sleep(30 * time.Second)
				n, use := r.l.living(), r.Memory()
				if n < c.lo || n > c.hi || use.Used != int64(n*c.mib)<<20 || use.Expected < use.Used || use.Expected > use.Limit {
					t.Errorf("%d instances run, with %+v", n, use)
				}
				wg.Wait()
			})
		})
	}
}

// Each start comes before the previous function's next sample, while that is still charged its whole limit.
func TestFirstCallsInARowEvictNothing(t *testing.T) {
	onFakes(t, func(cfg *Config, l *fakeLauncher) {
		cfg.Memory, l.cgroups = 400<<20, true
		l.handler = func(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
			f.set(func() { f.memory = 4 << 20 })
			return echo(ctx, f, call)
		}
	}, func(t *testing.T, r *rig) {
		const functions = 8
		for i := range functions {
			r.crowd(t, testSpec(func(s *Spec) { s.Function, s.Memory = fmt.Sprint("f", i), 256<<20 }), 1, nil)
		}
		if n := r.l.living(); n != functions {
			t.Errorf("%d of %d functions are still warm", n, functions)
		}
	})
}

// A function has just had its first call, and is still charged its whole limit.
func TestAnOutdatedChargeEvictsNothing(t *testing.T) {
	large := func(name string) *Spec { return testSpec(func(s *Spec) { s.Function, s.Memory = name, 256<<20 }) }
	for name, needMemory := range map[string]func(*testing.T, *rig){
		"for a start in the middle of its sample": func(t *testing.T, r *rig) {
			p := (*r.pools.Load())[large("new").Key]
			p.mu.Lock()
			p.recordLocked(4<<20, 1, time.Now())
			p.mu.Unlock()
			r.crowd(t, large("next"), 1, nil)
		},
		"for a helper": func(_ *testing.T, r *rig) {
			helper := &fakeInstance{l: r.l, gone: make(chan struct{}), memory: 200 << 20}
			time.AfterFunc(time.Second, func() { helper.exit(sandbox.State{}) })
			r.chargeHelper(fakeProcess{helper})
		},
	} {
		t.Run(name, func(t *testing.T) {
			onFakes(t, func(cfg *Config, l *fakeLauncher) { cfg.Memory, l.cgroups = 400<<20, true }, func(t *testing.T, r *rig) {
				r.crowd(t, large("old"), 1, nil)
				time.Sleep(2 * inUseFor)
				r.crowd(t, large("new"), 1, nil)
				needMemory(t, r)
				for _, name := range []string{"old", "new"} {
					if r.Load(large(name).Key).Instances != 1 {
						t.Errorf("the %s function was evicted", name)
					}
				}
			})
		})
	}
}

func TestPressureKillsOnlyInstancesAboveTheirEstimate(t *testing.T) {
	onFakes(t, withCgroups, func(t *testing.T, r *rig) {
		steady := testSpec(longWaits, func(s *Spec) { s.App, s.Memory = "steady", 512<<20 })
		hog := testSpec(longWaits)
		r.crowd(t, hog, 40, []byte{0})
		var wg sync.WaitGroup
		wg.Go(func() { r.crowd(t, steady, 1, make([]byte, 200)) }) // the largest instance
		time.Sleep(time.Second)
		errs := make(chan error, 40)
		for range cap(errs) {
			wg.Go(func() {
				_, err := r.Invoke(t.Context(), hog, &plugins.Call{Body: make([]byte, 120)})
				errs <- err
			})
		}
		time.Sleep(5 * time.Second)
		synctest.Wait()
		if use := r.Memory(); use.Used > use.Limit {
			t.Errorf("the instances still use %+v", use)
		}
		if got := fmt.Sprint(r.Warnings()); !strings.Contains(got, "killed instances of default/hello") {
			t.Errorf("the warnings are %s", got)
		}
		wg.Wait()
		killed := 0
		for range cap(errs) {
			if err := <-errs; err != nil {
				if exit, ok := errors.AsType[*Exit](err); !ok || !exit.Pressure {
					t.Errorf("a call got %v", err)
				}
				killed++
			}
		}
		if killed == 0 || killed == cap(errs) {
			t.Errorf("%d calls were killed", killed)
		}
		r.crowd(t, hog, 40, make([]byte, 120)) // the retries wait for memory instead
		time.Sleep(warningFor)
		if errs := r.Warnings(); len(errs) > 0 {
			t.Errorf("the warnings are still %v", errs)
		}
	})
}

func TestOtherShortagesEvictIdleInstancesAndAreReported(t *testing.T) {
	onFakes(t, func(cfg *Config, l *fakeLauncher) {
		withCgroups(cfg, l)
		l.maxInstances = 3
	}, func(t *testing.T, r *rig) {
		for i := range 5 {
			r.crowd(t, testSpec(longWaits, func(s *Spec) { s.Function = fmt.Sprint("f", i) }), 1, nil)
		}
		if errs := r.Warnings(); len(errs) > 0 {
			t.Errorf("eviction was enough, but the warnings are %v", errs)
		}
		r.crowd(t, testSpec(longWaits), 10, nil)
		if got := fmt.Sprint(r.Warnings()); r.l.living() > 3 || !strings.Contains(got, "ulimit -n") {
			t.Errorf("%d instances run, and the warnings are %s", r.l.living(), got)
		}
	})
}

func TestBusyInstancesOfAnAppShareOneWeight(t *testing.T) {
	onFakes(t, func(cfg *Config, l *fakeLauncher) {
		l.handler = func(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
			for range 200 {
				f.set(func() { f.computing, f.cpu = true, f.cpu+5*time.Millisecond })
				time.Sleep(100 * time.Millisecond)
			}
			return echo(ctx, f, call)
		}
	}, func(t *testing.T, r *rig) {
		var wg sync.WaitGroup
		wg.Go(func() { r.crowd(t, testSpec(func(s *Spec) { s.App = "modest" }), 1, nil) })
		time.Sleep(time.Second)
		wg.Go(func() { r.crowd(t, testSpec(), 24, nil) })
		time.Sleep(15 * time.Second)
		for i, f := range r.l.instances() {
			f.set(func() {
				if i == 0 && f.weight > 1 || i > 0 && f.weight != 16 {
					t.Errorf("instance %d divides its weight by %d", i, f.weight)
				}
			})
		}
		wg.Wait()
	})
}

func TestHelperTakesItsMemoryFromIdleInstances(t *testing.T) {
	onFakes(t, withCgroups, func(t *testing.T, r *rig) {
		r.crowd(t, testSpec(longWaits), 8, make([]byte, 100))
		before := r.l.living()
		helper := &fakeInstance{l: r.l, gone: make(chan struct{}), memory: 400 << 20}
		var charging sync.WaitGroup
		charging.Go(func() { r.chargeHelper(fakeProcess{helper}) })
		time.Sleep(time.Second)
		if after := r.l.living(); before != 8 || after != 4 {
			t.Errorf("%d of %d instances are left, want 4 of 8", after, before)
		}
		if limit, _ := r.memory.ceiling(); limit != 1<<30 || r.Memory().Expected != (4*128+500)<<20 {
			t.Errorf("the limit of all is %d, with %+v", limit, r.Memory())
		}
		helper.exit(sandbox.State{})
		charging.Wait()
	})
}

func TestOverdraftLeavesMemoryForTheDaemon(t *testing.T) {
	t.Parallel()
	for used, want := range map[int64]int64{100: 800, 820: 820, 1050: 850} {
		if got, _ := (&memoryBudget{budget: 800, safe: 850, used: used}).ceiling(); got != want {
			t.Errorf("with charges of %d, the limit is %d, want %d", used, got, want)
		}
	}
}

func TestStartGetsTheWeightOfItsAppsRunnableInstances(t *testing.T) {
	onFakes(t, func(cfg *Config, l *fakeLauncher) {
		l.handler = func(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
			for range 200 {
				f.set(func() { f.computing, f.cpu = f.n <= 4, f.cpu+5*time.Millisecond })
				time.Sleep(100 * time.Millisecond)
			}
			return echo(ctx, f, call)
		}
		l.onLaunch = func(_ context.Context, n int, f *fakeInstance) error {
			time.Sleep(time.Millisecond)
			f.set(func() {
				if n > 24 && f.weight != 4 {
					t.Errorf("beside 4 instances that compute and 20 that wait, a start divides its weight by %d", f.weight)
				}
			})
			return nil
		}
	}, func(t *testing.T, r *rig) {
		var wg sync.WaitGroup
		wg.Go(func() { r.crowd(t, testSpec(), 24, nil) })
		time.Sleep(15 * time.Second)
		r.crowd(t, testSpec(), 1, nil)
		wg.Wait()
		if n := len(r.l.instances()); n != 25 {
			t.Errorf("%d instances started, want 25", n)
		}
	})
}
