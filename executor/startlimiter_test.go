package executor

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/test/testenv"
)

func TestStartLimiterIsFairAcrossFunctions(t *testing.T) {
	var launched []string
	onFakes(t, func(cfg *Config, l *fakeLauncher) {
		cfg.CPUs = 1
		l.initTime = 10 * time.Millisecond
		l.handler = newBarrier().handle // nothing frees a slot
	}, func(t *testing.T, r *rig) {
		var mu sync.Mutex
		r.l.onLaunch = func(_ context.Context, n int, _ *fakeInstance) error {
			mu.Lock()
			defer mu.Unlock()
			for _, in := range r.Instances() {
				if r.l.instances()[n-1].id == in.ID {
					launched = append(launched, in.Key.Function)
				}
			}
			return nil
		}
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		for i := range 50 {
			wg.Go(func() { _ = r.call(ctx, named(fmt.Sprint("many", i%2)), "m") })
		}
		synctest.Wait()
		wg.Go(func() { _ = r.call(ctx, named("single"), "s") })
		time.Sleep(10 * time.Second)
		cancel()
		wg.Wait()
		mu.Lock()
		defer mu.Unlock()
		if at := slices.Index(launched, "single"); at < 0 || at > 2 {
			t.Errorf("the single start was number %d of %d", at+1, len(launched))
		}
	})
}

func TestCancelledStartReleasesItsSlot(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		g := startLimiter{limit: 1}
		key := func(i int) Key { return Key{App: "a", Function: fmt.Sprint(i), Version: 1} }
		if err := g.enter(t.Context(), key(0)); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		for i := range 5 {
			wg.Go(func() {
				if err := g.enter(ctx, key(i)); err == nil {
					g.leave(key(i))
				}
			})
		}
		synctest.Wait()
		cancel()
		g.leave(key(0))
		wg.Wait()
		if g.running != 0 || len(g.queue) != 0 {
			t.Errorf("%d starts run, and %d wait", g.running, len(g.queue))
		}
		if err := g.enter(t.Context(), key(1)); err != nil {
			t.Error(err)
		}
	})
}
