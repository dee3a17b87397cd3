package executor

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/plugins"
)

func shared(s *Spec) { s.Concurrency, s.Queue = 0, 10_000 }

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

func TestCallsJoinOthersThatOnlyWait(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*fakeInstance)
		// The most calls that an instance runs at once, and the calls that run in all.
		lo, hi, running int
	}{
		"waits":                 {change: func(*fakeInstance) {}, lo: 300, hi: 300, running: 300},
		"computes":              {change: func(f *fakeInstance) { f.computing = true }, lo: 16, hi: 20, running: 16},
		"blocks its event loop": {change: func(f *fakeInstance) { f.blocked = true }, lo: 1, hi: 1, running: 300},
		"holds memory":          {change: func(f *fakeInstance) { f.memory += 14 << 20 }, lo: 6, hi: 8, running: 300},
	} {
		t.Run(name, func(t *testing.T) {
			b := new(barrier)
			onFakes(t, func(cfg *Config, l *fakeLauncher) {
				cfg.CPUs = 16
				l.handler = func(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
					f.set(func() { c.change(f) })
					return b.handle(ctx, f, call)
				}
			}, func(t *testing.T, r *rig) {
				const calls = 300
				b.open = make(chan struct{})
				var wg sync.WaitGroup
				wg.Go(func() { r.crowd(t, testSpec(shared), calls, nil) })
				time.Sleep(5 * time.Second)
				most, instances := r.crowd(t, nil, 0, nil), r.l.living()
				if b.held() < c.running || most < c.lo || most > c.hi || instances > c.running*5/4/c.lo {
					t.Errorf("%d calls run in %d instances, at most %d in one", b.held(), instances, most)
				}
				close(b.open)
				wg.Wait()
			})
		})
	}
}

func TestTimeoutsLeaveTheConcurrencyAlone(t *testing.T) {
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
		spec := testSpec(shared)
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

func TestInstancesOfASpikeStopEarlyIfTheyStartQuickly(t *testing.T) {
	onFakes(t, withHandler(byRequestID), func(t *testing.T, r *rig) {
		spec := testSpec(quiet)
		r.crowd(t, spec, 20, nil)
		time.Sleep(2 * time.Minute)
		if n := r.l.living(); n != 1 {
			t.Errorf("%d instances are left", n)
		}
	})
}

func TestHungCallReplacesASharedInstance(t *testing.T) {
	for name, want := range map[string]error{"timeout": plugins.ErrTimeout, "cancellation": context.Canceled} {
		t.Run(name, func(t *testing.T) {
			onFakes(t, withHandler(byRequestID), func(t *testing.T, r *rig) {
				spec := testSpec(shared, func(s *Spec) { s.Max = 1 })
				r.crowd(t, spec, 1, nil)
				ends := spec.Timeout
				if name == "cancellation" {
					ends = time.Second
				}
				neighbour := make(chan error, 1)
				time.AfterFunc(ends-time.Second, func() { neighbour <- r.call(t.Context(), spec, "neighbour") })
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				req, began := request("hang"), time.Now()
				if name == "cancellation" {
					req.Event = &plugins.Event{Queue: "orders"}
					time.AfterFunc(time.Second, cancel)
				} else {
					ends += cancelGrace // the handler's time to return
				}
				if _, err := r.Invoke(ctx, spec, req); !errors.Is(err, want) || time.Since(began) != ends {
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

func TestCrashesNeitherBackOffNorMultiplyInstances(t *testing.T) {
	onFakes(t, withHandler(byRequestID), func(t *testing.T, r *rig) {
		spec := testSpec(shared)
		r.crowd(t, spec, 1, nil)
		for range 10 * freeFailures {
			if err := r.call(t.Context(), spec, "crash"); !isExit(err) {
				t.Fatalf("got %v, want an exit", err)
			}
		}
		if most := r.crowd(t, spec, 10, nil); most != 10 {
			t.Errorf("after a crash an instance ran %d calls at a time, want 10", most)
		}
	})
}

func TestShortDeadlinesCannotMultiplyInstances(t *testing.T) {
	for name, concurrency := range map[string]int{"shared": 0, "unshared": 1} {
		t.Run(name, func(t *testing.T) {
			onFakes(t, withHandler(byRequestID), func(t *testing.T, r *rig) {
				startedBy := func(function string, patience time.Duration) int {
					spec := testSpec(func(s *Spec) { s.Function, s.Concurrency = function, concurrency })
					before := len(r.l.instances())
					var callers sync.WaitGroup
					for range 300 {
						callers.Go(func() {
							ctx, cancel := context.WithTimeout(t.Context(), patience)
							defer cancel()
							if err := r.call(ctx, spec, "r"); err != nil && !errors.Is(err, plugins.ErrNotStarted) {
								t.Errorf("a call that had begun got %v", err)
							}
						})
						time.Sleep(70 * time.Millisecond)
					}
					callers.Wait()
					return len(r.l.instances()) - before
				}
				stay := startedBy("stay", time.Hour)
				if leave := startedBy("leave", 50*time.Millisecond); leave > stay {
					t.Errorf("callers who leave started %d instances, and callers who stay %d", leave, stay)
				}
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
				spec := testSpec(shared, func(s *Spec) { s.Max = c.max })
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

func TestBlockedInstanceGetsNoCalls(t *testing.T) {
	onFakes(t, withHandler(func(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
		var blocked bool
		f.set(func() { f.blocked = f.blocked || call.RequestID == "block"; blocked = f.blocked })
		if blocked {
			return hang(ctx, f, call)
		}
		return byRequestID(ctx, f, call)
	}), func(t *testing.T, r *rig) {
		spec := testSpec(shared)
		r.crowd(t, spec, 100, nil)
		culprit, victim := r.start(t.Context(), spec, "block"), r.start(t.Context(), spec, "victim")
		time.Sleep(200 * time.Millisecond)
		r.crowd(t, spec, 100, nil)
		if n := r.l.living(); n != 2 {
			t.Errorf("%d instances, want one beside the blocked one", n)
		}
		for _, err := range []error{<-culprit, <-victim} {
			if !errors.Is(err, plugins.ErrTimeout) || !strings.Contains(err.Error(), "2 calls shared") {
				t.Errorf("a call in the blocked instance got %v", err)
			}
		}
	})
}

func TestOutOfMemoryNamesSharingOnlyIfCallsShared(t *testing.T) {
	onFakes(t, withHandler(hang), func(t *testing.T, r *rig) {
		for i, calls := range []int{1, 3} {
			var results []<-chan error
			for range calls {
				results = append(results, r.start(t.Context(), testSpec(shared), "r"))
			}
			time.Sleep(time.Second)
			r.l.instances()[i].exit(sandbox.State{OOM: true})
			for _, result := range results {
				if err := <-result; !isExit(err) || strings.Contains(err.Error(), "3 calls shared") != (calls == 3) {
					t.Errorf("one of %d calls got %v", calls, err)
				}
			}
		}
	})
}

func TestInstanceThatCallsItselfCanBeKilled(t *testing.T) {
	onFakes(t, nil, func(t *testing.T, r *rig) {
		spec := testSpec(shared)
		r.l.handler = func(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
			if call.RequestID == "outer" {
				f.hostCalls.Go(func() { _ = r.call(t.Context(), spec, "inner") })
			}
			return hang(ctx, f, call)
		}
		if err := r.call(t.Context(), spec, "outer"); !errors.Is(err, plugins.ErrTimeout) {
			t.Errorf("got %v", err)
		}
		time.Sleep(time.Minute)
		if left := r.Instances(); len(left) > 0 {
			t.Fatalf("instances are left: %+v", left)
		}
	})
}
