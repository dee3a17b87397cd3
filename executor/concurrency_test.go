package executor

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/plugins"
)

func automatic(s *Spec) { s.Concurrency, s.Queue = 0, 10_000 }

// byRequestID hangs or crashes if the request id says so. Other calls take five seconds.
func byRequestID(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
	switch call.RequestID {
	case "crash":
		f.exit(stateOf(2))
		fallthrough
	case "hang":
		return hang(ctx, f, call)
	}
	time.Sleep(5 * time.Second)
	return echo(ctx, f, call)
}

// crowd makes n concurrent calls, which must succeed. It returns the most calls that any
// instance has run at a time.
func (r *rig) crowd(t *testing.T, spec *Spec, n int, body []byte) (most int) {
	t.Helper()
	var wg sync.WaitGroup
	for range n {
		wg.Go(func() {
			if _, err := r.Invoke(t.Context(), spec, &plugins.Call{Body: body}); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	for _, f := range r.l.instances() {
		most = max(most, f.peakConcurrency())
	}
	return most
}

func TestAutomaticConcurrencyFollowsTheCostOfCalls(t *testing.T) {
	for _, c := range []struct {
		name          string
		cpu, wait     time.Duration
		memory        int64
		payload, want int
	}{
		{name: "light", memory: 1 << 10, want: 100},
		{name: "some CPU and a long wait", cpu: 8 * time.Millisecond, wait: 144 * time.Millisecond, want: 10},
		{name: "some CPU", cpu: 8 * time.Millisecond, want: 4},
		{name: "heavy on CPU", cpu: 20 * time.Millisecond, want: 1},
		{name: "some memory", memory: 16 << 20, want: 3},
		{name: "heavy on memory", memory: 50 << 20, want: 1},
		{name: "large payloads after small ones", payload: 500 << 10, want: 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			onFakes(t, withHandler(func(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
				f.set(func() { f.memory = max(f.memory, int64(f.running)*c.memory) })
				time.Sleep(c.cpu + c.wait + 8*time.Millisecond)
				resp, err := echo(ctx, f, call)
				resp.Stats.CPU = c.cpu
				return resp, err
			}), func(t *testing.T, r *rig) {
				spec := testSpec(automatic, func(s *Spec) { s.Max = 1 })
				r.crowd(t, spec, 1, nil)
				r.crowd(t, spec, 100, make([]byte, c.payload))
				if most := r.crowd(t, spec, 100, make([]byte, c.payload)); most != c.want {
					t.Errorf("an instance ran %d calls at a time, want %d", most, c.want)
				}
			})
		})
	}
}

func TestCallsJoinOthersThatOnlyWait(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*fakeInstance)
		ping   error
		lo, hi int // the most calls that an instance runs at once
	}{
		"waits":                 {change: func(*fakeInstance) {}, lo: maxAutoConcurrency, hi: maxAutoConcurrency},
		"computes":              {change: func(f *fakeInstance) { f.computing = true }, lo: 1, hi: 1},
		"blocks its event loop": {change: func(*fakeInstance) {}, ping: context.DeadlineExceeded, lo: 1, hi: 1},
		"holds memory":          {change: func(f *fakeInstance) { f.memory += 14 << 20 }, lo: 2, hi: 4},
		"holds descriptors":     {change: func(f *fakeInstance) { f.descriptors += 500 }, lo: 4, hi: 8},
	} {
		t.Run(name, func(t *testing.T) {
			b := new(barrier)
			onFakes(t, func(_ *Config, l *fakeLauncher) {
				l.ping = func(context.Context) error { return c.ping }
				l.handler = func(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
					f.set(func() { c.change(f) })
					return b.handle(ctx, f, call)
				}
			}, func(t *testing.T, r *rig) {
				const calls = 300
				b.open = make(chan struct{})
				var wg sync.WaitGroup
				wg.Go(func() { r.crowd(t, testSpec(automatic), calls, nil) })
				time.Sleep(5 * time.Second)
				most, instances := r.crowd(t, nil, 0, nil), r.l.living()
				if b.held() != calls || most < c.lo || most > c.hi || instances > calls/c.lo+1 {
					t.Errorf("%d calls run in %d instances, at most %d in one", b.held(), instances, most)
				}
				close(b.open)
				wg.Wait()
			})
		})
	}
}

func TestComputingCallsDoNotFillTheMemoryWithInstances(t *testing.T) {
	onFakes(t, withHandler(func(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
		for d := 5 * time.Millisecond; d < 2*time.Second; d += d / 4 {
			f.set(func() { f.computing, f.cpu = true, f.cpu+d/100 })
			time.Sleep(d)
		}
		return echo(ctx, f, call)
	}), func(t *testing.T, r *rig) {
		r.l.initTime = 10 * time.Millisecond
		most := maxRunnable * runtime.NumCPU()
		spec := testSpec(func(s *Spec) { s.Queue, s.Memory, s.Timeout = 10_000, 16<<20, time.Hour })
		var wg sync.WaitGroup
		for range 10 * most {
			wg.Go(func() { r.crowd(t, spec, 1, nil) })
			time.Sleep(time.Second / time.Duration(most))
		}
		if n := r.l.living(); n > 3*most {
			t.Errorf("%d instances compute on %d CPUs", n, runtime.NumCPU())
		}
		wg.Wait()
	})
}

func TestTimeoutsOfCallsThatWaitForEachOtherLowerTheConcurrency(t *testing.T) {
	var pools sync.Map // of two connections, by instance
	onFakes(t, withHandler(func(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
		pool, _ := pools.LoadOrStore(f, make(chan struct{}, 2))
		select {
		case pool.(chan struct{}) <- struct{}{}:
		case <-ctx.Done():
			return hang(ctx, f, call)
		}
		time.Sleep(time.Second)
		<-pool.(chan struct{})
		return echo(ctx, f, call)
	}), func(t *testing.T, r *rig) {
		spec := testSpec(automatic, func(s *Spec) { s.Timeout = 5500 * time.Millisecond })
		var wg sync.WaitGroup
		for range 40 {
			wg.Go(func() { _ = r.call(t.Context(), spec, "may time out") })
		}
		wg.Wait()
		for range 3 {
			r.crowd(t, spec, 40, nil)
		}
		time.Sleep(10 * isolateFor)
		if n := (*r.pools.Load())[spec.Key].ceiling.Load(); n != 0 {
			t.Errorf("the ceiling is still %d", n)
		}
	})
}

func TestTimeoutsOfLoneCallsLeaveTheConcurrencyAlone(t *testing.T) {
	onFakes(t, func(_ *Config, l *fakeLauncher) {
		l.workers = 10 // so that the instance survives timeouts
		l.handler = func(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
			if call.RequestID == "hang" {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return byRequestID(ctx, f, call)
		}
	}, func(t *testing.T, r *rig) {
		spec := testSpec(automatic)
		for range 2 {
			if err := r.call(t.Context(), spec, "hang"); !errors.Is(err, plugins.ErrTimeout) {
				t.Fatalf("got %v", err)
			}
			synctest.Wait()
		}
		if most := r.crowd(t, spec, 10, nil); most == 1 {
			t.Error("calls no longer share an instance")
		}
	})
}

func TestWaitingForACPUIsNoReasonToShare(t *testing.T) {
	onFakes(t, withHandler(func(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
		f.set(func() { f.computing, f.cpu = true, f.cpu+200*time.Millisecond })
		return byRequestID(ctx, f, call)
	}), func(t *testing.T, r *rig) {
		r.crowd(t, testSpec(automatic), 1, nil)
		if most := r.crowd(t, testSpec(automatic), 10, nil); most != 1 {
			t.Errorf("an instance ran %d calls at a time", most)
		}
	})
}

func TestInstancesOfASpikeStopEarly(t *testing.T) {
	onFakes(t, withHandler(byRequestID), func(t *testing.T, r *rig) {
		spec := testSpec()
		r.crowd(t, spec, 20, nil)
		time.Sleep(spec.IdleTTL / 5)
		if n := r.l.living(); n != 1 {
			t.Errorf("%d instances are left", n)
		}
	})
}

func TestHungCallRetiresASharedInstance(t *testing.T) {
	for name, want := range map[string]error{"timeout": plugins.ErrTimeout, "cancellation": context.Canceled} {
		t.Run(name, func(t *testing.T) {
			onFakes(t, withHandler(byRequestID), func(t *testing.T, r *rig) {
				spec := testSpec(automatic, func(s *Spec) { s.Max = 1 })
				r.crowd(t, spec, 1, nil)
				neighbour := make(chan error, 1)
				go func() { neighbour <- r.call(t.Context(), spec, "neighbour") }()
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				req, began := request("hang"), time.Now()
				if name == "timeout" {
					req.Deadline = began.Add(time.Second)
				} else {
					time.AfterFunc(time.Second, cancel)
				}
				if _, err := r.Invoke(ctx, spec, req); !errors.Is(err, want) || time.Since(began) != time.Second {
					t.Errorf("the hung call got %v after %v", err, time.Since(began))
				}
				time.Sleep(2 * cancelGrace)
				if resp, err := r.Invoke(t.Context(), spec, request("next")); err != nil || !resp.Cold {
					t.Errorf("the next call got %+v, %v, want a new instance", resp, err)
				}
				if err := <-neighbour; err != nil {
					t.Errorf("the neighbour got %v", err)
				}
				if n := r.l.living(); n != 1 {
					t.Errorf("%d instances are alive, want only the new one", n)
				}
			})
		})
	}
}

func TestCrashesIsolateCallsWithoutBackoff(t *testing.T) {
	onFakes(t, withHandler(byRequestID), func(t *testing.T, r *rig) {
		spec := testSpec(automatic)
		r.crowd(t, spec, 1, nil)
		for range 10 * freeFailures {
			if err := r.call(t.Context(), spec, "crash"); !isExit(err) {
				t.Fatalf("got %v, want an exit", err)
			}
		}
		if most := r.crowd(t, spec, 10, nil); most != 1 {
			t.Errorf("after a crash an instance ran %d calls at a time", most)
		}
		time.Sleep(isolateFor)
		if most := r.crowd(t, spec, 10, nil); most != 10 {
			t.Errorf("later an instance ran %d calls at a time, want 10", most)
		}
	})
}

func TestQuickHandlerScalesOnlyWithTheCPUs(t *testing.T) {
	onFakes(t, func(cfg *Config, l *fakeLauncher) {
		cfg.Scale = func(in capacity.ScaleInput) bool { return !in.Overloaded }
		l.handler = func(_ context.Context, _ *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
			time.Sleep(time.Millisecond + time.Duration(len(call.Body))*time.Second)
			resp := new(plugins.Result)
			resp.Stats.Run = quickCall / 10
			return resp, nil
		}
	}, func(t *testing.T, r *rig) {
		spec, cpus := testSpec(func(s *Spec) { s.Queue, s.Memory = 10_000, 16<<20 }), runtime.NumCPU()
		r.crowd(t, spec, 1, nil)
		var wg sync.WaitGroup
		for range 8 * cpus {
			wg.Go(func() { r.crowd(t, spec, 1, nil) })
			synctest.Wait()
		}
		wg.Wait()
		if n := r.l.living(); n != 2*cpus {
			t.Errorf("%d instances on %d CPUs", n, cpus)
		}
		r.crowd(t, spec, 8*cpus, []byte("slow"))
		if n := r.l.living(); n != 8*cpus {
			t.Errorf("%d instances for %d calls that turned out to be slow", n, 8*cpus)
		}
	})
}

func TestQueueBehindUnusuallyLongCallsGetsInstances(t *testing.T) {
	for name, cpu := range map[string]time.Duration{"usually waits": 0, "usually computes": 2 * quickCall} {
		t.Run(name, func(t *testing.T) {
			onFakes(t, func(cfg *Config, l *fakeLauncher) {
				cfg.Scale = func(in capacity.ScaleInput) bool { return !in.Overloaded && in.Lost > in.Cold }
				l.handler = func(_ context.Context, _ *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
					time.Sleep(2*quickCall + time.Duration(len(call.Body))*time.Minute)
					resp := new(plugins.Result)
					resp.Stats.CPU = cpu
					return resp, nil
				}
			}, func(t *testing.T, r *rig) {
				spec, calls := testSpec(func(s *Spec) { s.Queue, s.Memory, s.Timeout = 10_000, 16<<20, time.Hour }), runtime.NumCPU()+2
				r.crowd(t, spec, 1, nil)
				var wg sync.WaitGroup
				for range calls {
					wg.Go(func() { r.crowd(t, spec, 1, []byte("very slow")) })
					time.Sleep(2 * standingQueue)
				}
				if n := r.l.living(); n != calls {
					t.Errorf("%d instances for %d long calls", n, calls)
				}
				wg.Wait()
			})
		})
	}
}

func TestShortDeadlinesCannotMultiplyInstances(t *testing.T) {
	for id, want := range map[string]int{"returns": 1, "hang": 2} {
		t.Run(id, func(t *testing.T) {
			onFakes(t, nil, func(t *testing.T, r *rig) {
				b := newBarrier()
				r.l.handler = func(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
					if call.RequestID == "hang" {
						return hang(ctx, f, call)
					}
					if resp, err := b.handle(ctx, f, call); err == nil {
						return resp, nil
					}
					return nil, &plugins.FunctionError{Type: "Canceled"}
				}
				spec := testSpec(func(s *Spec) { s.Max, s.Concurrency = 1, 8 })
				var wg sync.WaitGroup
				for range 5 {
					wg.Go(func() { r.crowd(t, spec, 1, nil) })
					synctest.Wait()
					req := request(id)
					req.Deadline = time.Now().Add(time.Millisecond)
					if _, err := r.Invoke(t.Context(), spec, req); !errors.Is(err, plugins.ErrTimeout) && !errors.Is(err, plugins.ErrNotStarted) {
						t.Errorf("the short call got %v", err)
					}
					time.Sleep(2 * cancelGrace)
				}
				if n := len(r.l.instances()); n != want {
					t.Errorf("%d instances were started, want %d", n, want)
				}
				close(b.open)
				wg.Wait()
			})
		})
	}
}

func TestLargePayloadWaitsForAnInstanceOfItsOwn(t *testing.T) {
	for name, c := range map[string]struct {
		max            int
		patience, want time.Duration // of the large call, and the wait of the small one behind it
	}{
		"new instance": {2, time.Minute, 0},
		"in turn":      {1, time.Minute, 10 * time.Second},
		"gives up":     {1, time.Millisecond, time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			onFakes(t, withHandler(func(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
				f.set(func() {
					if len(call.Body) > 0 && f.running > 1 {
						t.Error("the large call joined a small one")
					}
				})
				return byRequestID(ctx, f, call)
			}), func(t *testing.T, r *rig) {
				spec := testSpec(automatic, func(s *Spec) { s.Max = c.max })
				r.crowd(t, spec, 1, nil)
				var wg sync.WaitGroup
				wg.Go(func() { r.crowd(t, spec, 1, nil) })
				synctest.Wait()
				began := time.Now()
				wg.Go(func() {
					_, _ = r.Invoke(t.Context(), spec, &plugins.Call{Body: make([]byte, 6<<20), Deadline: began.Add(c.patience)})
				})
				synctest.Wait()
				r.crowd(t, spec, 1, nil)
				if waited := time.Since(began) - 5*time.Second; waited != c.want {
					t.Errorf("the next small call waited %v, want %v", waited, c.want)
				}
				wg.Wait()
			})
		})
	}
}

func TestSerialHandlersShareOnlyWhenTold(t *testing.T) {
	for name, c := range map[string]struct{ setting, want int }{
		"by default":       {setting: 0, want: 1},
		"with concurrency": {setting: 8, want: 8},
	} {
		t.Run(name, func(t *testing.T) {
			onFakes(t, withHandler(func(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
				time.Sleep(time.Second)
				return echo(ctx, f, call)
			}), func(t *testing.T, r *rig) {
				r.l.serial = true
				spec := testSpec(func(s *Spec) { s.Concurrency = c.setting })
				for range 3 {
					if most := r.crowd(t, spec, 16, nil); most != c.want {
						t.Errorf("an instance ran %d calls at a time, want %d", most, c.want)
					}
				}
			})
		})
	}
}
