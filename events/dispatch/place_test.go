package dispatch

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/prefetch"
	"github.com/covey-dev/covey/plugins"
)

func TestBacklogWaitsForASaturatedFunction(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.limited(2, time.Second)
		for i := range 100 {
			b.call(t, fmt.Sprint("r", i), nil)
		}
		time.Sleep(52 * time.Second) // longer than longWait
		synctest.Wait()
		for i := range 100 {
			if r := b.result(t, fmt.Sprint("r", i)); r.Status != StatusSucceeded || r.Attempts != 1 {
				t.Fatalf("result %+v", r)
			}
		}
		if b.invoked() != 100 {
			t.Errorf("%d calls for 100 events", b.invoked())
		}
	})
}

func TestBacklogScalesOutBeforeACallHasFinished(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		running := b.limited(0, time.Minute)
		for i := range 300 {
			b.call(t, fmt.Sprint("r", i), nil)
		}
		time.Sleep(time.Second)
		b.pool.resize(300)
		time.Sleep(time.Second) // the calls must first be leased
		synctest.Wait()
		if n := running.Load(); n != 300 {
			t.Errorf("%d calls are running, want 300", n)
		}
	})
}

func TestNodeLeasesNothingThatItMustGiveBack(t *testing.T) {
	for _, took := range []time.Duration{time.Millisecond, 50 * time.Millisecond, 10 * time.Second} {
		t.Run(took.String(), func(t *testing.T) {
			run(t, func(t *testing.T, b *fixture) {
				b.limited(7, took)
				var released atomic.Int32
				b.fakeBroker.mu.Lock()
				b.fail = func(txn *eventspb.Txn) error {
					if txn.GetSettles()[0].GetVerdict() == eventspb.Verdict_VERDICT_RELEASE {
						released.Add(1)
					}
					return nil
				}
				b.fakeBroker.mu.Unlock()
				for i := range 300 {
					b.call(t, fmt.Sprint("r", i), nil)
				}
				time.Sleep(44*took + time.Second)
				if left := len(b.left(asyncF)); left > 0 || released.Load() > 0 || b.invoked() != 300 {
					t.Errorf("%d events are left, after %d calls and %d releases", left, b.invoked(), released.Load())
				}
			})
		})
	}
}

func TestForwardedCallsKeepTheirNodeBusy(t *testing.T) {
	for _, took := range []time.Duration{10 * time.Millisecond, time.Second} {
		t.Run(took.String(), func(t *testing.T) {
			run(t, func(t *testing.T, b *fixture) {
				b.pool.change(func() { b.pool.remote = true })
				b.limited(4, took)
				for i := range 200 {
					b.call(t, fmt.Sprint("r", i), nil)
				}
				time.Sleep(200 / 4 * took * 3 / 2)
				if left := len(b.left(asyncF)); left > 0 {
					t.Errorf("%d of 200 events are left", left)
				}
			})
		})
	}
}

func TestTwoQueuesOfOneFunctionShareItsPlaces(t *testing.T) {
	for _, took := range []time.Duration{10 * time.Millisecond, time.Second} {
		t.Run(took.String(), func(t *testing.T) {
			run(t, func(t *testing.T, b *fixture) {
				const other = "async/default/g"
				b.rules[other] = b.rule
				b.limited(2, took)
				for i := range 400 {
					b.call(t, fmt.Sprint("r", i), nil)
				}
				time.Sleep(50 * took)
				for i := range 10 {
					m := &eventspb.Message{Id: fmt.Sprint("other", i), TimeUnixMs: time.Now().UnixMilli()}
					if _, err := b.Append(t.Context(), &eventspb.Append{Queue: other, Message: events.Encode(m)}); err != nil {
						t.Fatal(err)
					}
				}
				time.Sleep(100 * took)
				if left, first := len(b.left(other)), len(b.left(asyncF)); left > 0 || first == 0 {
					t.Errorf("the second queue has %d events left, and the first %d", left, first)
				}
			})
		})
	}
}

// outside processes so many batches of an engine outside the cluster at once, and returns how many are done.
func (b *fixture) outside(t *testing.T, batches int) int {
	var wg sync.WaitGroup
	var done atomic.Int32
	for i := range batches {
		wg.Go(func() {
			d := &eventspb.Delivery{Lease: &eventspb.Lease{Queue: asyncF, Attempt: 1}, Message: &eventspb.Message{Id: fmt.Sprint(i)}}
			for range 100 {
				verdicts, err := b.d.Process(t.Context(), &events.Work{Queue: asyncF, Tasks: []*events.Task{{Delivery: d, Revoked: context.Background()}}})
				if err != nil || verdicts[0].GetVerdict() != eventspb.Verdict_VERDICT_RELEASE {
					if verdicts[0].GetVerdict() == eventspb.Verdict_VERDICT_DONE {
						done.Add(1)
					}
					return
				}
			}
		})
	}
	wg.Wait()
	return int(done.Load())
}

func TestEventsOfAnOutsideEngineWaitForAPlace(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.limited(5, 100*time.Millisecond)
		began := time.Now()
		if done := b.outside(t, 100); done != 100 || time.Since(began) > 2*time.Second+2*minRefusalBackoff {
			t.Errorf("%d of 100 calls are done after %v on the fake clock", done, time.Since(began))
		}
	})
}

func TestEventsOfAnOutsideEngineDoNotFloodAPool(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		const timeout, query = 5 * time.Second, 200 * time.Millisecond
		b.d.cfg.CPUs = 2
		b.d.cfg.WindowTimeout = func(string) time.Duration { return timeout }
		connections := make(chan struct{}, 8)
		b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) {
			began := time.Now()
			select {
			case connections <- struct{}{}:
			case <-time.After(timeout):
				return nil, plugins.ErrTimeout
			}
			time.Sleep(query)
			<-connections
			return &plugins.Result{Steps: []plugins.Step{{Name: plugins.StepRun, Took: time.Since(began)}}}, nil
		}
		began := time.Now()
		if done := b.outside(t, 800); done != 800 || time.Since(began) > 800/8*query*5/4 {
			t.Errorf("%d of 800 calls are done after %v on the fake clock", done, time.Since(began))
		}
	})
}

func TestDrainReleasesEventsOfASaturatedFunction(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.limited(0, 0)
		b.call(t, "r", nil)
		synctest.Wait()
		b.d.Drain()
		synctest.Wait()
		b.fakeBroker.mu.Lock()
		defer b.fakeBroker.mu.Unlock()
		if e := b.queues[asyncF][0]; e.leased || e.GetAttempt() != 1 || e.GetReason() != "" {
			t.Errorf("leased %v: %v", e.leased, e.Stored)
		}
	})
}

func TestRetryAvoidsTheNodeThatFailed(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) { return nil, plugins.ErrTimeout }
		b.call(t, "r", nil)
		time.Sleep(time.Hour)
		synctest.Wait()
		if want := []string{"", "1", "2"}; !slices.Equal(b.avoided, want) {
			t.Errorf("avoided %q, want %q", b.avoided, want)
		}
	})
}

func TestKillsForMemoryUseUpNoAttempt(t *testing.T) {
	for kills, attempts := range map[int]uint32{pressureRetries: 1, pressureRetries + 1: 2} {
		t.Run(fmt.Sprint(kills, " kills"), func(t *testing.T) {
			run(t, func(t *testing.T, b *fixture) {
				b.rule.Job = true
				b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) {
					if b.invoked() > kills {
						return &plugins.Result{}, nil
					}
					return &plugins.Result{FunctionError: &plugins.FunctionError{Type: plugins.TypeMemoryPressure}}, nil
				}
				b.call(t, "r", nil)
				time.Sleep(time.Hour)
				synctest.Wait()
				if r := b.result(t, "r"); r.Status != StatusSucceeded || r.Attempts != attempts {
					t.Errorf("result %+v, want a success in attempt %d", r, attempts)
				}
			})
		})
	}
}

func TestKillForMemoryDoesNotRepeatACallWithOneAttempt(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.rule.Retry.Attempts = 1
		b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) {
			return &plugins.Result{FunctionError: &plugins.FunctionError{Type: plugins.TypeMemoryPressure}}, nil
		}
		b.call(t, "r", nil)
		time.Sleep(time.Hour)
		synctest.Wait()
		if r := b.result(t, "r"); r.Status != StatusFailed || b.invoked() != 1 {
			t.Errorf("result %+v after %d calls, want a failure after one", r, b.invoked())
		}
	})
}

func TestNodeHoldsOnlyWhatItCanStartSoon(t *testing.T) {
	for _, job := range []bool{false, true} {
		t.Run(fmt.Sprint("job ", job), func(t *testing.T) {
			run(t, func(t *testing.T, b *fixture) {
				b.rule.Job = job
				running := b.limited(50, 10*time.Second)
				for i := range 200 {
					b.call(t, fmt.Sprint("r", i), nil)
				}
				time.Sleep(prefetch.LookAhead)
				synctest.Wait()
				if held := b.held(asyncF); running.Load() != 50 || held != 50 {
					t.Errorf("the node holds %d calls and runs %d", held, running.Load())
				}
				time.Sleep(time.Minute)
				synctest.Wait()
				for i := range 200 {
					if r := b.result(t, fmt.Sprint("r", i)); r.Status != StatusSucceeded || r.Attempts != 1 {
						t.Fatalf("result %+v", r)
					}
				}
			})
		})
	}
}

func TestWhatQuickCallsHaveLeasedAheadGoesBackBehindALongOne(t *testing.T) {
	for attempts, leasesAhead := range map[int]bool{1: false, 3: true} {
		t.Run(fmt.Sprint(attempts, " attempts"), func(t *testing.T) {
			run(t, func(t *testing.T, b *fixture) {
				b.rule.Retry.Attempts = attempts
				var took atomic.Int64
				took.Store(int64(10 * time.Millisecond))
				running := b.limitedBy(1, func() time.Duration { return time.Duration(took.Load()) })
				for i := range 300 {
					b.call(t, fmt.Sprint("r", i), nil)
				}
				time.Sleep(time.Second + time.Millisecond)
				synctest.Wait()
				if held := b.held(asyncF); (held > 1) != leasesAhead {
					t.Errorf("the node holds %d quick calls", held)
				}
				took.Store(int64(time.Minute))
				time.Sleep(prefetch.LookAhead + prefetch.Patience + 2*prefetch.AskEvery)
				asked := b.invoked()
				for range 100 {
					synctest.Wait()
					if held := b.held(asyncF); held != 1 || running.Load() != 1 || b.invoked() != asked {
						t.Fatalf("the node holds %d calls, runs %d, and has tried %d more", held, running.Load(), b.invoked()-asked)
					}
					time.Sleep(130 * time.Millisecond)
				}
			})
		})
	}
}

func TestOnlyAttemptDoesNotWaitOnTheNodeForABusyFunction(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.rule.Retry.Attempts = 1
		b.pool.resize(8)
		b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) {
			return nil, &plugins.BusyError{RetryAfter: time.Second}
		}
		for i := range 300 {
			b.call(t, fmt.Sprint("r", i), nil)
		}
		time.Sleep(10 * time.Second)
		synctest.Wait()
		if held := b.held(asyncF); held > 0 || b.invoked() > 50 {
			t.Errorf("the node holds %d calls, and has tried %d", held, b.invoked())
		}
	})
}

func TestCrowdedCallUsesUpNoAttempt(t *testing.T) {
	const crowded = 5
	for attempts, want := range map[int]struct {
		calls     int
		succeeded bool
	}{1: {1, false}, 2: {crowded + 1, true}} {
		t.Run(fmt.Sprint(attempts, " attempts"), func(t *testing.T) {
			run(t, func(t *testing.T, b *fixture) {
				b.rule.Retry.Attempts = attempts
				b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) {
					if b.invoked() > crowded {
						return &plugins.Result{}, nil
					}
					return &plugins.Result{FunctionError: &plugins.FunctionError{Type: plugins.TypeCrowded}}, nil
				}
				b.call(t, "r", nil)
				time.Sleep(time.Minute)
				synctest.Wait()
				r := b.result(t, "r")
				if b.invoked() != want.calls || (r.Status == StatusSucceeded) != want.succeeded || r.Attempts != 1 {
					t.Errorf("result %+v after %d calls", r, b.invoked())
				}
			})
		})
	}
}
