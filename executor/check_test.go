package executor

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/executor/keepalive"
)

func provisional(nonce uint64) *Spec {
	return testSpec(func(s *Spec) { s.Provisional, s.Nonce = true, nonce })
}

func committed(version, nonce uint64) *Spec {
	return testSpec(quiet, func(s *Spec) { s.Version, s.Nonce = version, nonce })
}

func (r *rig) mustCheck(t *testing.T, spec *Spec) {
	t.Helper()
	if err := r.Check(t.Context(), *spec, 0); err != nil {
		t.Error(err)
	}
}

func (r *rig) wantCold(t *testing.T, spec *Spec, want bool) {
	t.Helper()
	resp, err := r.Invoke(t.Context(), spec, request("r"))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Release()
	if resp.Cold != want {
		t.Errorf("the call to %s was cold: %v, want %v", spec.Key, resp.Cold, want)
	}
}

// slowStarts makes a start outlast a request to keep instances.
func slowStarts(cfg *Config, l *fakeLauncher) { cfg.StartTimeout, l.initTime = time.Hour, 2*warmTTL }

func TestCheckedInstanceServesItsVersion(t *testing.T) {
	onFakes(t, slowStarts, func(t *testing.T, r *rig) {
		r.mustCheck(t, provisional(7))
		r.Reconcile(nil) // an unrelated change
		time.Sleep(time.Second)
		r.Reconcile([]Spec{*committed(1, 7)})
		time.Sleep(30 * time.Minute)
		r.wantCold(t, committed(1, 7), false)
	})
}

func TestCheckedInstanceStopsWithoutACommit(t *testing.T) {
	onFakes(t, func(cfg *Config, _ *fakeLauncher) {
		cfg.OnWarm = func(key Key, _ bool) { t.Errorf("%s was announced", key) }
	}, func(t *testing.T, r *rig) {
		r.mustCheck(t, provisional(7))
		time.Sleep(warmTTL + time.Second)
		r.wantLiving(t, 0)
		if n := len(*r.pools.Load()); n != 0 {
			t.Errorf("%d pools remain", n)
		}
	})
}

func TestCheckedInstanceNeverServesAnotherDeploy(t *testing.T) {
	onFakes(t, nil, func(t *testing.T, r *rig) {
		r.mustCheck(t, provisional(7))
		r.wantCold(t, committed(1, 8), true)
		time.Sleep(time.Second)
		r.wantLiving(t, 1)
	})
}

func TestConcurrentDeploysAreCheckedApart(t *testing.T) {
	onFakes(t, nil, func(t *testing.T, r *rig) {
		r.mustCheck(t, provisional(7))
		r.mustCheck(t, provisional(8))
		r.wantCold(t, committed(1, 7), false)
		r.wantCold(t, committed(2, 8), false)
	})
}

func TestCheckSurvivesLosingItsNumber(t *testing.T) {
	onFakes(t, slowStarts, func(t *testing.T, r *rig) {
		var check sync.WaitGroup
		check.Go(func() { r.mustCheck(t, provisional(7)) })
		synctest.Wait()
		r.wantCold(t, committed(1, 8), true)
		check.Wait()
	})
}

func TestFailedChecksLeaveNoBackoff(t *testing.T) {
	onFakes(t, func(_ *Config, l *fakeLauncher) {
		l.onLaunch = func(_ context.Context, n int, _ *fakeInstance) error {
			if n <= freeFailures {
				return errInjected
			}
			return nil
		}
	}, func(t *testing.T, r *rig) {
		for nonce := range uint64(freeFailures) {
			if err := r.Check(t.Context(), *provisional(nonce), 0); !errors.Is(err, errInjected) || len(r.Failing()) > 0 {
				t.Fatalf("got %v, and the failures %v", err, r.Failing())
			}
		}
		r.mustCheck(t, provisional(7))
		r.wantCold(t, committed(1, 7), false)
	})
}

func TestCheckOfARollbackWaitsForTheRelease(t *testing.T) {
	onFakes(t, nil, func(t *testing.T, r *rig) {
		r.mustCheck(t, testSpec(func(s *Spec) { s.Replaced = true }))
		time.Sleep(2 * keepalive.ReplacedTTL)
		r.wantCold(t, testSpec(quiet), false)
	})
}

func TestWarmSpareEnds(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		memory int64
		broken bool
		want   int
	}{
		{name: "with all instances", memory: 8 << 30, want: 5},
		{name: "when memory is full", memory: 512 << 20, want: 3},
		{name: "without any memory", memory: 128 << 20},
		{name: "when starts fail", memory: 8 << 30, broken: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			onFakes(t, func(cfg *Config, l *fakeLauncher) {
				cfg.Memory, l.initTime = c.memory, time.Second
				l.onLaunch = func(_ context.Context, n int, _ *fakeInstance) error {
					if c.broken && n > 1 {
						return errInjected
					}
					return nil
				}
			}, func(t *testing.T, r *rig) {
				old, next := committed(1, 7), testSpec(func(s *Spec) { s.Version = 2 })
				r.mustCall(t, old)
				for polls := 0; ; polls++ {
					done, err := r.WarmSpare(next, 5)
					if err != nil || polls == 100 {
						t.Fatalf("not done after %d polls: %v", polls, err)
					} else if done {
						break
					}
					time.Sleep(100 * time.Millisecond)
				}
				if got := r.Load(next.Key).Instances; got != c.want {
					t.Errorf("%d instances are ready, want %d", got, c.want)
				}
				r.wantCold(t, old, false)
			})
		})
	}
}
