package executor

import (
	"errors"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/plugins"
)

func TestOnlyTheOwnerOrTheMachineLimitsMemory(t *testing.T) {
	t.Parallel()
	const mib, gib = 1 << 20, 1 << 30
	for _, c := range []struct {
		name       string
		overcommit bool
		max        int64
		want       memoryLimits
	}{
		{"the owner's limit", true, 0, memoryLimits{256 * mib, 256 * mib}},
		{"no limit", true, math.MaxInt64, memoryLimits{12 * gib, 2 * gib}},
		{"the app's limit", true, gib, memoryLimits{gib, gib}},
		{"a node without a guard", false, math.MaxInt64, memoryLimits{256 * mib, 256 * mib}},
	} {
		e := &Executor{cfg: Config{Memory: 16 * gib, Overcommit: c.overcommit}}
		spec := &Spec{Memory: 256 * mib, MaxMemory: c.max}
		if got := e.limitsOf(spec); got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
		if first := e.estimate(spec, 0, 0); first != spec.Memory {
			t.Errorf("%s: the first estimate is %d", c.name, first)
		}
		if later := e.estimate(spec, 400*mib, 100); later < min(400*mib, c.want.limit) || later > min(600*mib, c.want.limit) {
			t.Errorf("%s: after a peak of 400 MiB, the estimate is %d", c.name, later)
		}
	}
}

func watchedRequest() *plugins.Call {
	call := request("r")
	call.Watched = true
	call.Deadline = time.Time{}
	return call
}

func withMapTimeout(s *Spec) {
	s.Timeout = 30 * time.Second
	s.WatchedTimeout = 15 * time.Minute
}

func TestOnlyAMapsCallOutlastsTheDefaultTimeout(t *testing.T) {
	onFakes(t, withHandler(hang), func(t *testing.T, r *rig) {
		spec := testSpec(withMapTimeout)
		began := time.Now()
		_, err := r.Invoke(t.Context(), spec, watchedRequest())
		if took := time.Since(began).Round(time.Minute); !errors.Is(err, plugins.ErrTimeout) || !strings.Contains(err.Error(), "job: true") || took != spec.WatchedTimeout {
			t.Errorf("after %v: %v", took, err)
		}
		began = time.Now()
		err = r.call(t.Context(), spec, "r")
		if took := time.Since(began).Round(time.Second); !errors.Is(err, plugins.ErrTimeout) || took != spec.Timeout+cancelGrace {
			t.Errorf("another call ended after %v: %v", took, err)
		}
	})
}

func TestMapsCallEndsBeforeItsShareIsGivenAway(t *testing.T) {
	var lost atomic.Bool
	onFakes(t, func(cfg *Config, l *fakeLauncher) {
		withHandler(hang)(cfg, l)
		cfg.Share = func(_, _ string) (int, error) {
			if lost.Load() {
				return 0, plugins.ErrNotStarted
			}
			return 1, nil
		}
	}, func(t *testing.T, r *rig) {
		spec := testSpec(withMapTimeout, func(s *Spec) { s.Capped = true })
		const held = 5 * time.Minute
		defer time.AfterFunc(held, func() { lost.Store(true) }).Stop()
		began := time.Now()
		_, err := r.Invoke(t.Context(), spec, watchedRequest())
		if took := time.Since(began); err == nil || !strings.Contains(err.Error(), "maxConcurrency") || took < held || took > held+spec.Timeout {
			t.Errorf("after %v: %v", took, err)
		}
	})
}
