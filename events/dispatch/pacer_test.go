package dispatch

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/plugins"
)

// limited makes f take at most *room calls at once, each for took. It returns the running calls.
func (b *fixture) limited(room *atomic.Int32, took time.Duration) *atomic.Int32 {
	return b.limitedBy(room, func() time.Duration { return took })
}

func (b *fixture) limitedBy(room *atomic.Int32, took func() time.Duration) *atomic.Int32 {
	running := new(atomic.Int32)
	b.invoke = func(ctx context.Context, _ *plugins.Call) (*plugins.Result, error) {
		b.mu.Lock()
		full := running.Load() >= room.Load()
		if !full {
			running.Add(1)
		}
		b.mu.Unlock()
		if full {
			return nil, &SaturatedError{Room: func() int { return max(int(room.Load()-running.Load()), 0) }}
		}
		defer running.Add(-1)
		select {
		case <-time.After(took()):
		case <-ctx.Done():
		}
		return &plugins.Result{}, nil
	}
	return running
}

func TestBacklogWaitsForASaturatedFunction(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		var room atomic.Int32
		room.Store(2)
		b.limited(&room, time.Second)
		for i := range 100 {
			b.call(t, fmt.Sprint("r", i), nil)
		}
		time.Sleep(52 * time.Second) // longer than busyTimeout
		synctest.Wait()
		for i := range 100 {
			if r := b.result(t, fmt.Sprint("r", i)); r.Status != StatusSucceeded || r.Attempts != 1 {
				t.Fatalf("result %+v", r)
			}
		}
		if most := 300 + int(52*time.Second/growEvery); b.invoked() > most {
			t.Errorf("%d calls for 100 events, want at most %d", b.invoked(), most)
		}
	})
}

func TestBacklogScalesOutBeforeACallHasFinished(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		var room atomic.Int32
		running := b.limited(&room, time.Minute)
		for i := range 300 {
			b.call(t, fmt.Sprint("r", i), nil)
		}
		time.Sleep(time.Second)
		room.Store(300)
		time.Sleep(time.Second) // the calls must first be leased
		synctest.Wait()
		if n := running.Load(); n != 300 {
			t.Errorf("%d calls are running, want 300", n)
		}
	})
}

func TestDrainReleasesEventsOfASaturatedFunction(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.limited(new(atomic.Int32), 0)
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
				var room atomic.Int32
				room.Store(50)
				running := b.limited(&room, 10*time.Second)
				for i := range 200 {
					b.call(t, fmt.Sprint("r", i), nil)
				}
				time.Sleep(lookAhead) // the surplus of the ramp goes back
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
				var room atomic.Int32
				room.Store(1)
				var took atomic.Int64
				took.Store(int64(10 * time.Millisecond))
				running := b.limitedBy(&room, func() time.Duration { return time.Duration(took.Load()) })
				for i := range 300 {
					b.call(t, fmt.Sprint("r", i), nil)
				}
				time.Sleep(time.Second + time.Millisecond)
				synctest.Wait()
				if held := b.held(asyncF); (held > 1) != leasesAhead {
					t.Errorf("the node holds %d quick calls", held)
				}
				took.Store(int64(time.Minute))
				time.Sleep(lookAhead + 3*growEvery)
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
