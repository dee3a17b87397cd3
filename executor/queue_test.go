package executor

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/plugins"
)

func TestQueueIsBoundedByTime(t *testing.T) {
	const service = 10 * time.Millisecond
	onFakes(t, withHandler(func(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
		time.Sleep(service)
		return echo(ctx, f, call)
	}), func(t *testing.T, r *rig) {
		spec := testSpec(func(s *Spec) { s.Max, s.Queue = 1, 10_000 })
		var wg sync.WaitGroup
		var answered atomic.Int64
		began := time.Now()
		for range 2000 {
			wg.Go(func() {
				if err := r.call(t.Context(), spec, "r"); err == nil {
					answered.Add(1)
				} else if !errors.Is(err, ErrQueueFull) {
					t.Error(err)
				}
			})
		}
		time.Sleep(2 * time.Second)
		err := r.call(t.Context(), spec, "late")
		if !errors.Is(err, ErrQueueFull) || !strings.Contains(err.Error(), "--max-instances") || time.Since(began) != 2*time.Second {
			t.Errorf("a hopeless call got %v at %v, want an immediate refusal", err, time.Since(began))
		}
		wg.Wait()
		limit := scale.Limits{Timeout: spec.Timeout}.QueueWait()
		if n, took := answered.Load(), time.Since(began); n < int64(limit/service) || took > limit+2*maintainEvery {
			t.Errorf("%d calls were answered, and the last result took %v", n, took)
		}
	})
}

func TestWorkersVisitorDoesNotWaitForHalfItsTimeout(t *testing.T) {
	onFakes(t, withHandler(func(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
		time.Sleep(time.Minute)
		return echo(ctx, f, call)
	}), func(t *testing.T, r *rig) {
		spec := testSpec(func(s *Spec) {
			s.Runtime = runtimeinfo.Workerd
			s.Max = 1
			s.Concurrency = 1
			s.Timeout = 15 * time.Minute
		})
		var first sync.WaitGroup
		defer first.Wait()
		first.Go(func() { _ = r.call(t.Context(), spec, "slow") })
		time.Sleep(time.Second)
		if err := r.call(t.Context(), spec, "visitor"); !errors.Is(err, ErrQueueFull) {
			t.Errorf("got %v", err)
		}
	})
}

func TestQueueIsBoundedByBytes(t *testing.T) {
	onFakes(t, func(_ *Config, l *fakeLauncher) { l.initTime = time.Second }, func(t *testing.T, r *rig) {
		spec, body := testSpec(func(s *Spec) { s.Max = 1 }), make([]byte, scale.MaxQueueBytes/32)
		var wg sync.WaitGroup
		wg.Go(func() { r.crowd(t, spec, 32, body) })
		synctest.Wait()
		if err := r.call(t.Context(), spec, "r"); !errors.Is(err, ErrQueueFull) {
			t.Errorf("got %v", err)
		}
		wg.Wait()
		r.crowd(t, spec, 32, body)
	})
}
