package executor

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/plugins"
)

// onFourCPUs runs calls that take the given time, computing or waiting.
func onFourCPUs(took time.Duration, computing bool) func(*Config, *fakeLauncher) {
	return func(cfg *Config, l *fakeLauncher) {
		cfg.CPUs, l.initTime = 4, 50*time.Millisecond
		l.handler = func(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
			f.set(func() { f.computing = computing })
			return slow(took)(ctx, f, call)
		}
		l.onLaunch = func(_ context.Context, _ int, f *fakeInstance) error {
			f.set(func() { f.computing = true })
			return nil
		}
	}
}

func TestOnlyCallsThatWaitGetMoreInstancesThanCPUs(t *testing.T) {
	for computing, want := range map[bool][2]int{true: {4, 5}, false: {20, 20}} {
		t.Run(fmt.Sprint("computing ", computing), func(t *testing.T) {
			onFakes(t, onFourCPUs(2*time.Second, computing), func(t *testing.T, r *rig) {
				r.crowd(t, testSpec(), 20, nil)
				if n := r.l.living(); n < want[0] || n > want[1] {
					t.Errorf("%d instances, want %v", n, want)
				}
			})
		})
	}
}

func TestWorkerThatLagsGetsFewInstances(t *testing.T) {
	lagging := withHandler(func(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
		f.set(func() { f.lag = time.Second })
		defer f.set(func() { f.lag = 0 })
		return slow(2*time.Second)(ctx, f, call)
	})
	for runtime, want := range map[string][2]int{runtimeinfo.Workerd: {2, 3}, runtimeinfo.HTTP: {4, 20}} {
		t.Run(runtime, func(t *testing.T) {
			onFakes(t, func(cfg *Config, l *fakeLauncher) { lagging(cfg, l); cfg.CPUs = 2 }, func(t *testing.T, r *rig) {
				r.crowd(t, testSpec(shared, func(s *Spec) { s.Runtime, s.Concurrency, s.Timeout = runtime, 4000, time.Minute }), 20, nil)
				if n := r.l.living(); n < want[0] || n > want[1] {
					t.Errorf("%d instances, want %v", n, want)
				}
			})
		})
	}
}

func TestOnlyStartsThatWaitExceedTheCPUs(t *testing.T) {
	for computing, want := range map[bool]int{true: 4, false: 20} {
		t.Run(fmt.Sprint("computing ", computing), func(t *testing.T) {
			onFakes(t, onFourCPUs(time.Second, false), func(t *testing.T, r *rig) {
				if r.l.initTime = 5 * time.Second; !computing {
					r.l.onLaunch = nil
				}
				r.Reconcile([]Spec{*testSpec(func(s *Spec) { s.Min = 20 })})
				time.Sleep(4 * time.Second)
				if n := r.l.living(); n != want {
					t.Errorf("%d instances start at once, want %d", n, want)
				}
			})
		})
	}
}

func TestBusyAppLeavesAnotherItsShare(t *testing.T) {
	onFakes(t, onFourCPUs(2*time.Second, true), func(t *testing.T, r *rig) {
		spec, other := testSpec(func(s *Spec) { s.Min = 1 }), testSpec(func(s *Spec) { s.App = "other" })
		r.Reconcile([]Spec{*spec})
		var wg sync.WaitGroup
		wg.Go(func() { r.crowd(t, other, 20, nil) })
		time.Sleep(time.Second)
		if busy := r.Load(spec.Key).Busy; busy < 4 {
			t.Errorf("the node reports %d busy CPUs", busy)
		}
		r.crowd(t, spec, 6, nil)
		if n := r.Load(spec.Key).Instances; n < 2 || n > 3 {
			t.Errorf("%d instances for half of four CPUs", n)
		}
		wg.Wait()
		if n := r.demand.Load(); n != 0 {
			t.Errorf("%d thousandths of a CPU are wanted after all calls", n)
		}
	})
}

func TestQueueBehindUnusuallyLongCallsGetsInstances(t *testing.T) {
	onFakes(t, onFourCPUs(time.Millisecond, false), func(t *testing.T, r *rig) {
		r.crowd(t, testSpec(), 1, nil)
		r.crowd(t, testSpec(), 8, nil)
		if n := r.l.living(); n != 1 {
			t.Errorf("%d instances for a queue of a few milliseconds", n)
		}
		onFourCPUs(5*time.Second, false)(new(Config), r.l)
		r.crowd(t, testSpec(), 20, nil)
		if n := r.l.living(); n != 20 {
			t.Errorf("%d instances for 20 long calls", n)
		}
	})
}

func TestLastingOverloadIsRefusedEarly(t *testing.T) {
	const service, calls = 10 * time.Millisecond, 6000
	onFakes(t, onFourCPUs(service, true), func(t *testing.T, r *rig) {
		spec := testSpec(func(s *Spec) { s.Max, s.Queue = 1, 10_000 })
		var wg sync.WaitGroup
		var good, refusedAtOnce atomic.Int32
		for range calls {
			wg.Go(func() {
				began := time.Now()
				if err := r.call(t.Context(), spec, "r"); err == nil && time.Since(began) < time.Second/2 {
					good.Add(1)
				} else if errors.Is(err, ErrQueueFull) && time.Since(began) == 0 {
					refusedAtOnce.Add(1)
				}
			})
			time.Sleep(service / 2)
		}
		if wg.Wait(); good.Load() < calls*4/10 || refusedAtOnce.Load() < calls*4/10 {
			t.Errorf("at twice the capacity, %d of %d calls were good and %d refused at once", good.Load(), calls, refusedAtOnce.Load())
		}
		if status := fmt.Sprint(r.Warnings()); !strings.Contains(status, "default/hello got more calls") {
			t.Errorf("the status says %s", status)
		}
		time.Sleep(3 * time.Second)
		r.crowd(t, spec, 500, nil) // a burst may wait again
	})
}

func TestOverloadIsRefusedAlthoughTimeoutsKeepTheQueueFromGrowing(t *testing.T) {
	const service, calls = 10 * time.Millisecond, 6000
	// With the shorter one, each call begins just before its caller leaves.
	for _, timeout := range []time.Duration{700 * time.Millisecond, time.Second} {
		t.Run(timeout.String(), func(t *testing.T) {
			onFakes(t, onFourCPUs(service, true), func(t *testing.T, r *rig) {
				spec := testSpec(func(s *Spec) { s.Max, s.Queue = 1, 10_000 })
				var wg sync.WaitGroup
				var answered atomic.Int32
				for range calls {
					wg.Go(func() {
						ctx, cancel := context.WithTimeout(t.Context(), timeout)
						defer cancel()
						if err := r.call(ctx, spec, "r"); !errors.Is(err, context.DeadlineExceeded) {
							answered.Add(1)
						}
					})
					time.Sleep(service / 2)
				}
				wg.Wait()
				if answered.Load() < calls*8/10 {
					t.Errorf("at twice the capacity, %d of %d calls were answered or refused within %v", answered.Load(), calls, timeout)
				}
			})
		})
	}
}

func TestCallersWhoWaitForTheirAnswersAreNotRefused(t *testing.T) {
	onFakes(t, onFourCPUs(200*time.Millisecond, true), func(t *testing.T, r *rig) {
		var wg sync.WaitGroup
		for range 64 {
			wg.Go(func() {
				for range 10 {
					r.crowd(t, testSpec(), 1, nil)
				}
			})
		}
		wg.Wait()
	})
}

func TestFixedCallersAreServedInTurn(t *testing.T) {
	onFakes(t, onFourCPUs(200*time.Millisecond, true), func(t *testing.T, r *rig) {
		var wg sync.WaitGroup
		var calls, late atomic.Int32
		end := time.Now().Add(40 * time.Second)
		for range 24 { // a turn takes 1.2 s
			wg.Go(func() {
				for began := time.Now(); began.Before(end); began = time.Now() {
					r.crowd(t, testSpec(), 1, nil)
					calls.Add(1)
					if time.Since(began) > 3*time.Second {
						late.Add(1)
					}
				}
			})
		}
		wg.Wait()
		if late.Load() > calls.Load()/20 {
			t.Errorf("%d of %d calls took over 3 s on the fake clock", late.Load(), calls.Load())
		}
	})
}

func TestBurstIsServedBesideASteadyLoad(t *testing.T) {
	onFakes(t, onFourCPUs(200*time.Millisecond, true), func(t *testing.T, r *rig) {
		var wg sync.WaitGroup
		wg.Go(func() { r.crowd(t, testSpec(), 100, nil) })
		for range 300 {
			time.Sleep(60 * time.Millisecond)
			wg.Go(func() { r.crowd(t, testSpec(), 1, nil) })
		}
		wg.Wait()
	})
}

func TestFixedCallersGetFewSpareEventLoops(t *testing.T) {
	onFakes(t, func(cfg *Config, l *fakeLauncher) {
		eventLoops(200*time.Millisecond)(cfg, l)
		cfg.CPUs = 32
	}, func(t *testing.T, r *rig) {
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() {
				for range 100 {
					r.crowd(t, testSpec(shared), 1, nil)
				}
			})
		}
		wg.Wait()
		if n := r.l.living(); n > 13 {
			t.Errorf("%d instances for 8 callers", n)
		}
	})
}

func TestStatusSuggestsSharingOnlyForCallsThatWait(t *testing.T) {
	for _, computing := range []bool{false, true} {
		t.Run(fmt.Sprint("computing ", computing), func(t *testing.T) {
			onFakes(t, onFourCPUs(100*time.Millisecond, computing), func(t *testing.T, r *rig) {
				r.crowd(t, testSpec(func(s *Spec) { s.Shareable = true }), 100, nil)
				if status := fmt.Sprint(r.Warnings()); strings.Contains(status, "`concurrency: ") == computing {
					t.Errorf("the status says %s", status)
				}
			})
		})
	}
}

func TestEndlessRequestDoesNotKeepADeletedWebApp(t *testing.T) {
	onFakes(t, func(_ *Config, l *fakeLauncher) { l.handler = slow(3 * maxDrain) }, func(t *testing.T, r *rig) {
		spec := testSpec(func(s *Spec) { s.Runtime, s.Handler, s.Timeout = runtimeinfo.HTTP, "server", 4*maxDrain })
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

func TestWithoutAQueueCallsThatWaitStillGetInstances(t *testing.T) {
	onFakes(t, onFourCPUs(time.Second, false), func(t *testing.T, r *rig) {
		var wg sync.WaitGroup
		for range 1000 {
			wg.Go(func() { r.crowd(t, testSpec(func(s *Spec) { s.Queue, s.Concurrency = 0, 64 }), 1, nil) })
			time.Sleep(5 * time.Millisecond)
		}
		wg.Wait()
	})
}

func TestShortCallPassesLongOnesThatHoldEveryCPU(t *testing.T) {
	for _, concurrency := range []int{1, 1000} {
		t.Run(fmt.Sprint("concurrency ", concurrency), func(t *testing.T) {
			onFakes(t, onFourCPUs(20*time.Second, true), func(t *testing.T, r *rig) {
				spec, long := testSpec(func(s *Spec) { s.Concurrency = concurrency }), r.l.handler
				r.l.handler = func(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
					if call.RequestID == "short" {
						return echo(ctx, f, call)
					}
					return long(ctx, f, call)
				}
				var wg sync.WaitGroup
				wg.Go(func() { r.crowd(t, spec, 4, nil) })
				time.Sleep(time.Second)
				if err := r.call(t.Context(), spec, "short"); err != nil {
					t.Error(err)
				}
				wg.Wait()
			})
		})
	}
}

func TestCallsAreNotRefusedWhileSlowStartsCatchUp(t *testing.T) {
	onFakes(t, onFourCPUs(time.Second, false), func(t *testing.T, r *rig) {
		r.l.initTime = 1500 * time.Millisecond
		var wg sync.WaitGroup
		for range 400 {
			wg.Go(func() { r.crowd(t, testSpec(), 1, nil) })
			time.Sleep(time.Second / 15)
		}
		wg.Wait()
	})
}

func TestFirstSpikeWaitsForStartsThatTakeEveryCPU(t *testing.T) {
	onFakes(t, func(cfg *Config, l *fakeLauncher) {
		cfg.CPUs, l.initTime = 2, 2*time.Second
		l.onLaunch = func(_ context.Context, _ int, f *fakeInstance) error {
			f.set(func() { f.computing = true })
			time.AfterFunc(l.initTime, func() { f.set(func() { f.computing = false }) })
			return nil
		}
		l.handler = slow(100 * time.Millisecond)
	}, func(t *testing.T, r *rig) {
		r.steady(t, testSpec(func(s *Spec) { s.Queue = 10_000 }), 5*time.Millisecond, 12*time.Second)
	})
}

// eventLoops runs calls that compute for the given time, one at a time in each instance.
func eventLoops(took time.Duration) func(*Config, *fakeLauncher) {
	return func(cfg *Config, l *fakeLauncher) {
		cfg.CPUs = 4
		var turns sync.Map
		l.handler = func(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
			f.set(func() { f.computing, f.loop = true, true })
			turn, _ := turns.LoadOrStore(f, make(chan struct{}, 1))
			turn.(chan struct{}) <- struct{}{}
			defer func() { <-turn.(chan struct{}) }()
			return slow(took)(ctx, f, call)
		}
	}
}

// steady makes calls at random times with the given mean gap, and returns their mean duration.
func (r *rig) steady(t *testing.T, spec *Spec, gap, length time.Duration) time.Duration {
	random := rand.New(rand.NewPCG(1, 1))
	var wg sync.WaitGroup
	var total atomic.Int64
	for range length / gap {
		wg.Go(func() {
			began := time.Now()
			r.crowd(t, spec, 1, nil)
			total.Add(int64(time.Since(began)))
		})
		time.Sleep(time.Duration(random.ExpFloat64() * float64(gap)))
	}
	wg.Wait()
	return time.Duration(total.Load()) / (length / gap)
}

func TestEventLoopKeepsHeadroomUntilItsLoadFalls(t *testing.T) {
	const call = 20 * time.Millisecond
	onFakes(t, eventLoops(call), func(t *testing.T, r *rig) {
		spec := testSpec(shared, quiet)
		r.steady(t, spec, call*4/3, 15*time.Second)
		mean := r.steady(t, spec, call*4/3, 15*time.Second)
		if s := r.Scaling(spec.Key); mean > call*5/4 || s.Running < 0.5 || s.Running > 1 {
			t.Errorf("on %d instances, calls take %v on the fake clock; %+v", r.l.living(), mean, s)
		}
		r.steady(t, spec, time.Second, 3*time.Minute)
		if n := r.l.living(); n != 1 {
			t.Errorf("%d instances serve a trickle", n)
		}
	})
}

func TestScalingNamesTheLimit(t *testing.T) {
	onFakes(t, eventLoops(20*time.Millisecond), func(t *testing.T, r *rig) {
		spec := testSpec(shared, func(s *Spec) { s.Max = 1 })
		r.steady(t, spec, 25*time.Millisecond, 10*time.Second)
		if got := r.Scaling(spec.Key).Reason; got != scale.AtMaximum {
			t.Errorf("the reason is %q", got)
		}
	})
}

func TestCPUTimeOfAWebAppIsMeteredOnce(t *testing.T) {
	const call, calls = 20 * time.Millisecond, 50
	var metered atomic.Int64
	onFakes(t, func(cfg *Config, l *fakeLauncher) {
		eventLoops(call)(cfg, l)
		l.silent = true
		cfg.Meter = func(u plugins.Usage) { metered.Add(int64(u.CPU)) }
		cfg.MeterCPU = func(_ Key, used time.Duration) { metered.Add(int64(used)) }
	}, func(t *testing.T, r *rig) {
		r.crowd(t, testSpec(shared), calls, nil)
		time.Sleep(2 * maxSampleInterval)
		if got := time.Duration(metered.Load()); got != calls*call {
			t.Errorf("metered %v, want %v", got, calls*call)
		}
	})
}

func TestSingleCallerCausesNoRestarts(t *testing.T) {
	onFakes(t, eventLoops(50*time.Millisecond), func(t *testing.T, r *rig) {
		spec := testSpec(shared)
		r.steady(t, spec, 70*time.Millisecond, 20*time.Second)
		before := len(r.l.instances())
		for range 4000 {
			r.crowd(t, spec, 1, nil)
		}
		if after := len(r.l.instances()); before < 2 || after > before {
			t.Errorf("%d instances had started before, and %d after", before, after)
		}
	})
}
