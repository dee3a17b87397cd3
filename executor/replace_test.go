package executor

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// failHealthCheck marks the instances as their supervisors would.
func failHealthCheck(instances ...*instance) {
	for _, in := range instances {
		(&fileWatch{in: in}).setUnhealthy(true)
	}
}

// provision returns a version's pool, once it has n instances, which is its maximum.
func (r *rig) provision(n int) (*Spec, *pool) {
	spec := testSpec(func(s *Spec) { s.Min, s.Max = n, n })
	r.Reconcile([]Spec{*spec})
	time.Sleep(time.Minute)
	return spec, (*r.pools.Load())[spec.Key]
}

// failStarts makes starts fail while down is set.
func failStarts(down *atomic.Bool) func(*Config, *fakeLauncher) {
	return func(_ *Config, l *fakeLauncher) {
		l.onLaunch = func(context.Context, int, *fakeInstance) error {
			if down.Load() {
				return errInjected
			}
			return nil
		}
	}
}

func TestUnhealthyInstanceIsAvoidedAndReplaced(t *testing.T) {
	onFakes(t, nil, func(t *testing.T, r *rig) {
		spec, p := r.provision(2)
		served := func() string {
			resp, err := r.Invoke(t.Context(), spec, request("r"))
			if err != nil {
				t.Fatal(err)
			}
			return resp.Instance
		}
		preferred := served()
		sick := slices.DeleteFunc(p.inService(), func(in *instance) bool { return in.id != preferred })[0]
		failHealthCheck(sick)
		if served() == sick.id {
			t.Error("the unhealthy instance got a call beside an idle one")
		}
		time.Sleep(time.Minute)
		if now := p.inService(); len(now) != 2 || slices.Contains(now, sick) || len(r.l.instances()) != 3 {
			t.Errorf("%d instances are in service after %d starts", len(now), len(r.l.instances()))
		}
	})
}

func TestOutageThatFailsEveryHealthCheckCausesFewStarts(t *testing.T) {
	var down atomic.Bool
	onFakes(t, failStarts(&down), func(t *testing.T, r *rig) {
		spec, p := r.provision(8)
		down.Store(true)
		failHealthCheck(p.inService()...)
		for range 60 {
			time.Sleep(time.Minute)
			if err := r.call(t.Context(), spec, "r"); err != nil {
				t.Fatal(err)
			}
		}
		if tried := len(r.l.instances()) - 8; tried < 2 || tried > 11 || r.l.living() != 8 {
			t.Errorf("%d replacements were tried in an hour, and %d instances live", tried, r.l.living())
		}
	})
}

func TestRestartKeepsTheOldInstancesIfANewOneFails(t *testing.T) {
	var down atomic.Bool
	onFakes(t, failStarts(&down), func(t *testing.T, r *rig) {
		spec, _ := r.provision(5)
		down.Store(true)
		if n, err := r.Restart(t.Context(), spec.App, spec.Function); n != 0 || !errors.Is(err, errInjected) || r.l.living() != 5 {
			t.Errorf("replaced %d with %v, and %d live", n, err, r.l.living())
		}
	})
}

func TestRestartFailsNoCall(t *testing.T) {
	onFakes(t, withHandler(byRequestID), func(t *testing.T, r *rig) {
		spec, p := r.provision(5)
		old := p.inService()
		var calls sync.WaitGroup
		calls.Go(func() { r.crowd(t, spec, 7, nil) })
		time.Sleep(time.Second)
		if n, err := r.Restart(t.Context(), spec.App, spec.Function); n != 5 || err != nil {
			t.Errorf("replaced %d: %v", n, err)
		}
		if now := p.inService(); len(now) != 5 || slices.ContainsFunc(now, func(in *instance) bool { return slices.Contains(old, in) }) {
			t.Errorf("%d instances are in service, want five new ones", len(now))
		}
		calls.Wait()
	})
}

func TestConcurrentRestartsShareTheirReplacements(t *testing.T) {
	slowly := func(_ *Config, l *fakeLauncher) {
		l.onLaunch = func(context.Context, int, *fakeInstance) error {
			time.Sleep(time.Second)
			return nil
		}
	}
	onFakes(t, slowly, func(t *testing.T, r *rig) {
		spec, _ := r.provision(1)
		var restarts sync.WaitGroup
		for range 5 {
			restarts.Go(func() {
				if _, err := r.Restart(t.Context(), spec.App, spec.Function); err != nil {
					t.Error(err)
				}
			})
		}
		restarts.Wait()
		if started := len(r.l.instances()); started != 2 {
			t.Errorf("%d instances have started, want 2", started)
		}
	})
}
