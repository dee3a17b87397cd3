package executor

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestStatusSuggestsPreloadForASlowPythonImport(t *testing.T) {
	for _, c := range []struct {
		name                             string
		start                            time.Duration
		python, computes, threaded, want bool
	}{
		{name: "slow import", start: time.Second, python: true, computes: true, want: true},
		{name: "quick import", start: 50 * time.Millisecond, python: true, computes: true},
		{name: "start that waits", start: time.Second, python: true},
		{name: "import that starts threads", start: time.Second, python: true, computes: true, threaded: true},
		{name: "other language", start: time.Second, computes: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			onFakes(t, func(cfg *Config, l *fakeLauncher) {
				onFourCPUs(100*time.Millisecond, false)(cfg, l)
				l.initTime = c.start
				l.onLaunch = func(_ context.Context, _ int, f *fakeInstance) error {
					f.set(func() { f.computing, f.threaded = c.computes, c.threaded })
					return nil
				}
			}, func(t *testing.T, r *rig) {
				spec := testSpec(func(s *Spec) { s.Preloadable = true })
				r.crowd(t, spec, 1, nil)
				(*r.pools.Load())[spec.Key].python.Store(c.python)
				r.crowd(t, spec, 100, nil)
				if status := fmt.Sprint(r.Warnings()); strings.Contains(status, "`preload: true`") != c.want {
					t.Errorf("the status says %s", status)
				}
			})
		})
	}
}
