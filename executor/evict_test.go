package executor

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/executor/sandbox"
)

// lingers is for a function whose instances do not exit when they are asked to.
func lingers(s *Spec) { s.Digest, s.StopTimeout = "lingers", time.Minute }

func withScratch(s *Spec) { s.Scratch = 1 << 20 }

// withLingering applies change, and honours lingers.
func withLingering(change func(*Config, *fakeLauncher)) func(*Config, *fakeLauncher) {
	return func(cfg *Config, l *fakeLauncher) {
		change(cfg, l)
		l.onLaunch = func(_ context.Context, _ int, f *fakeInstance) error {
			f.drains = f.owner.spec.Digest != "lingers"
			return nil
		}
	}
}

// fate returns whether the instance was asked to stop, and whether it was killed before it had exited.
func (f *fakeInstance) fate() (asked, killed bool) {
	f.set(func() { asked, killed = f.drained, f.state.Signal != 0 })
	return asked, killed
}

func TestEvictedInstanceFinishesItsBackgroundWork(t *testing.T) {
	for name, roomForOne := range map[string]func(*Config, *fakeLauncher){
		"memory":      roomFor(1),
		"descriptors": func(_ *Config, l *fakeLauncher) { l.maxInstances = 1 },
		"scratch":     func(_ *Config, l *fakeLauncher) { l.maxDisks = 1 },
	} {
		t.Run(name, func(t *testing.T) {
			onFakes(t, withLingering(roomForOne), func(t *testing.T, r *rig) {
				r.mustCall(t, named("working", lingers, withScratch))
				f := r.l.instances()[0]
				time.AfterFunc(3*time.Second, func() { f.exit(sandbox.State{}) })
				r.mustCall(t, named("other", withScratch))
				if asked, killed := f.fate(); !asked || killed {
					t.Errorf("asked to stop: %v, killed: %v", asked, killed)
				}
			})
		})
	}
}

func TestInstanceThatYieldsItsMemoryIsAskedToStop(t *testing.T) {
	onFakes(t, func(cfg *Config, l *fakeLauncher) {
		roomFor(1)(cfg, l)
		l.handler = slow(2 * time.Second)
	}, func(t *testing.T, r *rig) {
		var wg sync.WaitGroup
		defer wg.Wait()
		r.flood(t, &wg, named("many", longWaits), 20, func(error) {})
		if err := r.callWaiting(t.Context(), named("single"), "s"); err != nil {
			t.Fatal(err)
		}
		if asked, killed := r.l.instances()[0].fate(); !asked || killed {
			t.Errorf("asked to stop: %v, killed: %v", asked, killed)
		}
	})
}

// A shutdown hook begins only with the stop, however long the instance has been idle. The clock is the test's own.
func TestEvictedInstanceGetsItsWholeStopTimeout(t *testing.T) {
	onFakes(t, withLingering(roomFor(1)), func(t *testing.T, r *rig) {
		spec := named("stubborn", lingers)
		r.mustCall(t, spec)
		time.Sleep(2 * spec.StopTimeout)
		began := time.Now()
		r.mustCall(t, named("other", longWaits))
		if took := time.Since(began); took != spec.StopTimeout {
			t.Errorf("it got %v to exit, want %v", took, spec.StopTimeout)
		}
		r.wantLogged(t, spec, "raise stopTimeout")
	})
}

func TestSlowExitDoesNotHoldUpAnotherFunction(t *testing.T) {
	onFakes(t, withLingering(roomFor(3)), func(t *testing.T, r *rig) {
		r.l.initTime = time.Millisecond
		r.mustCall(t, named("stubborn", lingers))
		r.l.initTime = time.Second
		r.mustCall(t, named("second"))
		r.mustCall(t, named("third"))
		r.mustCall(t, named("other"))
		if asked, killed := r.l.instances()[0].fate(); !asked || killed {
			t.Errorf("asked to stop: %v, killed: %v", asked, killed)
		}
		r.wantLiving(t, 3)
	})
}

func TestSlowExitEvictsNoOwnerOfData(t *testing.T) {
	onFakes(t, withLingering(roomFor(2)), func(t *testing.T, r *rig) {
		r.mustCall(t, named("stubborn", lingers))
		r.mustCall(t, named("owner", ownsData, withoutMinimum))
		r.mustCall(t, named("other", longWaits))
		if asked, _ := r.l.instances()[1].fate(); asked {
			t.Error("the owner was evicted")
		}
	})
}

func TestWaitForScratchSpaceIsNoFailedStart(t *testing.T) {
	onFakes(t, withLingering(func(_ *Config, l *fakeLauncher) { l.maxDisks = 1 }), func(t *testing.T, r *rig) {
		r.mustCall(t, named("stubborn", lingers, withScratch))
		if err := r.call(t.Context(), named("other", longWaits, withScratch), "r"); !errors.Is(err, errNoScratch) {
			t.Errorf("the call got %v", err)
		}
	})
}

// growBeside leaves four idle instances of 160 MiB on the node of withCgroups. It then has a call grow to so many MiB,
// and runs check a second later.
func (r *rig) growBeside(t *testing.T, mib int64, check func(idle []*fakeInstance)) {
	t.Helper()
	growing := named("growing", longWaits, func(s *Spec) { s.Memory = 512 << 20 })
	r.crowd(t, growing, 1, nil)
	for _, name := range []string{"a", "b", "c", "d"} {
		r.crowd(t, named(name, lingers, longWaits, func(s *Spec) { s.Memory, s.StopTimeout = 192<<20, time.Hour }), 1, make([]byte, 160))
	}
	r.wantLiving(t, 5)
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { r.crowd(t, growing, 1, make([]byte, mib)) })
	time.Sleep(time.Second)
	check(r.l.instances()[1:])
}

func TestGrowingInstanceEvictsOneAtATime(t *testing.T) {
	onFakes(t, withLingering(withCgroups), func(t *testing.T, r *rig) {
		r.growBeside(t, 250, func(idle []*fakeInstance) {
			asked := slices.DeleteFunc(idle, func(f *fakeInstance) bool { asked, _ := f.fate(); return !asked })
			if len(asked) != 1 {
				t.Errorf("%d instances were asked to stop", len(asked))
			}
			r.wantLiving(t, 5)
		})
	})
}

func TestIdleInstancesAreKilledBeforeTheNodeRunsOutOfMemory(t *testing.T) {
	onFakes(t, withLingering(withCgroups), func(t *testing.T, r *rig) {
		r.growBeside(t, 380, func(idle []*fakeInstance) {
			if use := r.Memory(); use.Used > use.Limit/10*8 {
				t.Errorf("the instances still use %+v", use)
			}
			for _, f := range idle {
				if _, killed := f.fate(); killed {
					r.wantLogged(t, f.owner.spec, "any background work is lost")
				}
			}
		})
	})
}
