package executor

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/executor/sandbox"
)

// withDatabase gives every instance the file shop.db while exists is set.
func withDatabase(exists *atomic.Bool) func(*Config, *fakeLauncher) {
	return func(_ *Config, l *fakeLauncher) {
		l.written = func(q sandbox.WrittenQuery) sandbox.Written {
			if !exists.Load() || slices.Contains(q.Temporary, "shop.db") {
				return sandbox.Written{}
			}
			return sandbox.Written{Database: "/app/shop.db", DatabaseName: "shop.db"}
		}
	}
}

func TestAnIdleInstanceWithADatabaseStaysUntilItIsReplaced(t *testing.T) {
	var exists atomic.Bool
	onFakes(t, withDatabase(&exists), func(t *testing.T, r *rig) {
		brief := func(s *Spec) { s.IdleTTL = 2 * time.Second }
		shop, cache := named("shop", brief), named("cache", brief, func(s *Spec) { s.Temporary = []string{"shop.db"} })
		job := named("job", brief, func(s *Spec) { s.Job = true })
		for _, spec := range []*Spec{shop, cache, job} {
			if err := r.call(t.Context(), spec, "r"); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(1500 * time.Millisecond) // after the first search, and the instances expire before the second
		exists.Store(true)
		time.Sleep(time.Minute)
		if r.Load(shop.Key).Instances != 1 || r.l.living() != 1 {
			t.Errorf("shop has %+v, and %d instances are left", r.Load(shop.Key), r.l.living())
		}
		if found, waived := r.Database(shop.Key, nil), r.Database(shop.Key, []string{"shop.db"}); found != "shop.db" || waived != "" {
			t.Errorf("found %q, and with a waiver %q", found, waived)
		}
		replaced := *shop
		replaced.Replaced = true
		r.Reconcile([]Spec{replaced})
		time.Sleep(time.Minute)
		r.wantLiving(t, 0)
	})
}

func TestAnInstanceWithADatabaseIsTheLastToMakeRoom(t *testing.T) {
	var exists atomic.Bool
	exists.Store(true)
	onFakes(t, withDatabase(&exists), func(t *testing.T, r *rig) {
		shop, cache := named("shop"), named("cache", func(s *Spec) { s.Temporary = []string{"shop.db"} })
		for _, spec := range []*Spec{shop, cache, cache, cache} {
			if err := r.call(t.Context(), spec, "r"); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * inUseFor)
		}
		if in := r.evictOne(false, evictMemory, anyVersion); in == nil || in.p.key != cache.Key {
			t.Fatal("the instance without data was not the first to stop")
		}
		if r.evictOne(true, evictMemory, anyVersion) != nil {
			t.Error("the data was given up for a further instance of a running function")
		}
		if r.evictOne(false, evictMemory, anyVersion) == nil {
			t.Error("a function without any instance gets no room")
		}
	})
}
