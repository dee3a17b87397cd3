package executor

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/plugins"
)

func ownsData(s *Spec) {
	s.Runtime = runtimeinfo.Workerd
	s.SingleVersion = true
	s.Concurrency = 100
	s.Timeout = 15 * time.Minute
	s.StopTimeout = 30 * time.Second
	s.Min = 1
}

// owners fakes engines whose handover takes a time. Calls take ten minutes.
func owners(handover time.Duration, replaced *atomic.Bool) func(*Config, *fakeLauncher) {
	return func(cfg *Config, l *fakeLauncher) {
		cfg.IsLive = func(Key) bool { return !replaced.Load() }
		l.handler = func(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
			if call.Attributes.Get(asserted.HandOver) != "" {
				return slow(handover)(ctx, f, call)
			}
			return slow(10*time.Minute)(ctx, f, call)
		}
	}
}

// longCall begins a call, and returns its outcome.
func (r *rig) longCall(t *testing.T, spec *Spec) <-chan error {
	outcome := make(chan error, 1)
	go func() { outcome <- r.call(t.Context(), spec, "long") }()
	time.Sleep(time.Second)
	synctest.Wait()
	return outcome
}

func TestReplacedOwnerHandsOverWhileItsCallFinishes(t *testing.T) {
	var replaced atomic.Bool
	onFakes(t, owners(5*time.Second, &replaced), func(t *testing.T, r *rig) {
		spec := testSpec(ownsData)
		outcome := r.longCall(t, spec)
		replaced.Store(true)
		if got := r.HandOver(spec.App, spec.Function); len(got) != 1 {
			t.Errorf("before the handover, the owners are %v", got)
		}
		time.Sleep(6 * time.Second)
		if got := r.HandOver(spec.App, spec.Function); len(got) != 0 {
			t.Errorf("after the handover, the owners are %v", got)
		}
		if err := r.call(t.Context(), spec, "late"); !errors.Is(err, plugins.ErrNotStarted) {
			t.Errorf("a late call got %v", err)
		}
		if err := <-outcome; err != nil {
			t.Errorf("the running call got %v", err)
		}
		time.Sleep(time.Minute)
		if started := len(r.l.instances()); started != 1 || r.l.living() != 0 {
			t.Errorf("%d instances have started, and %d are left", started, r.l.living())
		}
	})
}

func TestOwnerThatKeepsItsDataIsKilled(t *testing.T) {
	var replaced atomic.Bool
	onFakes(t, owners(time.Hour, &replaced), func(t *testing.T, r *rig) {
		spec := testSpec(ownsData)
		outcome := r.longCall(t, spec)
		replaced.Store(true)
		time.Sleep(spec.StopTimeout + time.Second)
		if r.l.living() != 0 || <-outcome == nil {
			t.Error("the instance is still running")
		}
	})
}

func TestRestartOfAnOwnerWaitsForTheHandover(t *testing.T) {
	onFakes(t, owners(5*time.Second, new(atomic.Bool)), func(t *testing.T, r *rig) {
		spec := testSpec(ownsData)
		outcome := r.longCall(t, spec)
		began := time.Now()
		_, err := r.Restart(t.Context(), spec.App, spec.Function)
		if took := time.Since(began); err != nil || took < 5*time.Second || took > 6*time.Second {
			t.Errorf("got %v after %v", err, took)
		}
		if err := <-outcome; err != nil {
			t.Errorf("the running call got %v", err)
		}
	})
}

func withoutMinimum(s *Spec) { s.Min = 0 }

// callEach calls the functions in turn, and leaves their instances idle.
func (r *rig) callEach(t *testing.T, specs ...*Spec) {
	t.Helper()
	for _, spec := range specs {
		if err := r.call(t.Context(), spec, "r"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(20 * time.Second)
	}
}

// roomFor makes a node with memory for so many instances, whose versions are live.
func roomFor(instances int64) func(*Config, *fakeLauncher) {
	return func(cfg *Config, _ *fakeLauncher) {
		cfg.Memory = instances * testSpec().Memory
		cfg.IsLive = func(Key) bool { return true }
	}
}

// wantHandedOver checks that an instance has exited by itself, after it was asked to.
func (f *fakeInstance) wantHandedOver(t *testing.T) {
	t.Helper()
	var drained bool
	f.set(func() { drained = f.drained })
	if !drained {
		t.Error("the owner was not asked to hand its data over")
	}
}

func TestEvictedOwnerHandsOver(t *testing.T) {
	onFakes(t, roomFor(1), func(t *testing.T, r *rig) {
		r.callEach(t, named("owner", ownsData, withoutMinimum), named("other"))
		r.l.instances()[0].wantHandedOver(t)
	})
}

func TestOwnerHandsOverIfItsReplacementNeedsItsMemory(t *testing.T) {
	onFakes(t, roomFor(1), func(t *testing.T, r *rig) {
		spec := testSpec(ownsData, withoutMinimum)
		r.callEach(t, spec)
		if replaced, err := r.Restart(t.Context(), spec.App, spec.Function); replaced != 1 || err != nil {
			t.Fatalf("%d instances were replaced: %v", replaced, err)
		}
		r.l.instances()[0].wantHandedOver(t)
	})
}

func TestOwnerIsEvictedLast(t *testing.T) {
	onFakes(t, roomFor(2), func(t *testing.T, r *rig) {
		owner, popular := named("owner", ownsData, withoutMinimum), named("popular")
		r.l.initTime = time.Millisecond
		r.callEach(t, owner)
		r.l.initTime = time.Second
		r.callEach(t, popular, popular, named("other"), owner)
		if started := len(r.l.instances()); started != 3 {
			t.Errorf("%d instances have started, so the owner had to start again", started)
		}
	})
}

func TestEventThatAHandoverCutsOffIsInterrupted(t *testing.T) {
	var replaced atomic.Bool
	onFakes(t, owners(time.Hour, &replaced), func(t *testing.T, r *rig) {
		time.AfterFunc(time.Second, func() { replaced.Store(true) })
		event := request("event")
		event.Event = &plugins.Event{Queue: "queue/default/jobs"}
		if _, err := r.Invoke(t.Context(), testSpec(ownsData), event); !errors.Is(err, plugins.ErrInterrupted) {
			t.Errorf("got %v", err)
		}
	})
}

func TestEventThatBlocksAnOwnerLosesAnAttempt(t *testing.T) {
	onFakes(t, func(cfg *Config, l *fakeLauncher) {
		owners(time.Hour, new(atomic.Bool))(cfg, l)
		l.health = defaultHealth()
		l.hung = func(context.Context, time.Time) bool { return true }
	}, func(t *testing.T, r *rig) {
		event := request("event")
		event.Event = &plugins.Event{Queue: "queue/default/jobs"}
		if _, err := r.Invoke(t.Context(), testSpec(ownsData), event); !errors.As(err, new(*plugins.ExitError)) {
			t.Errorf("got %v", err)
		}
	})
}

func TestCheckedOwnerStopsUnlessItGoesLive(t *testing.T) {
	var notLive atomic.Bool
	notLive.Store(true)
	onFakes(t, owners(0, &notLive), func(t *testing.T, r *rig) {
		if err := r.Check(t.Context(), *testSpec(ownsData), 0); err != nil {
			t.Fatal(err)
		}
		time.Sleep(warmTTL - time.Second)
		waiting := r.l.living()
		time.Sleep(2 * time.Second)
		if waiting != 1 || r.l.living() != 0 {
			t.Errorf("%d instances waited for the release, and %d are left", waiting, r.l.living())
		}
	})
}

func TestBlockedServerIsReplacedBeforeItsTimeout(t *testing.T) {
	for name, blocked := range map[string]bool{"blocked": true, "slow": false} {
		t.Run(name, func(t *testing.T) {
			onFakes(t, func(_ *Config, l *fakeLauncher) {
				l.handler = slow(10 * time.Minute)
				l.health = defaultHealth()
				l.hung = func(context.Context, time.Time) bool { return blocked }
			}, func(t *testing.T, r *rig) {
				outcome := r.longCall(t, testSpec(ownsData, func(s *Spec) { s.Runtime, s.SingleVersion = runtimeinfo.HTTP, false }))
				time.Sleep(time.Minute)
				if started := len(r.l.instances()); (started == 2) != blocked {
					t.Errorf("%d instances have started", started)
				}
				if err := <-outcome; err != nil {
					t.Errorf("the running call got %v", err)
				}
			})
		})
	}
}

func TestBlockedWorkersDoNotPileUp(t *testing.T) {
	onFakes(t, func(_ *Config, l *fakeLauncher) {
		l.handler = slow(10 * time.Minute)
		l.health = defaultHealth()
		l.hung = func(context.Context, time.Time) bool { return true }
	}, func(t *testing.T, r *rig) {
		spec := testSpec(ownsData, func(s *Spec) { s.SingleVersion = false })
		var outcomes []<-chan error
		for range 5 {
			outcomes = append(outcomes, r.longCall(t, spec))
			time.Sleep(time.Minute)
		}
		if n := r.l.living(); n != 2 {
			t.Errorf("%d instances, want one beside the first blocked one", n)
		}
		for i, outcome := range outcomes {
			if err := <-outcome; (err == nil) != (i == 0) {
				t.Errorf("call %d got %v, and only the first should finish", i, err)
			}
		}
	})
}
