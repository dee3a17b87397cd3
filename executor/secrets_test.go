package executor

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/plugins"
)

func TestOldInstanceServesUntilNewSecretsWork(t *testing.T) {
	var failure atomic.Pointer[error]
	failure.Store(new(error))
	onFakes(t, func(cfg *Config, _ *fakeLauncher) {
		cfg.Unseal = func(_ context.Context, spec *Spec) (Secrets, error) {
			return Secrets{Revision: spec.Revision}, *failure.Load()
		}
	}, func(t *testing.T, r *rig) {
		spec := testSpec()
		serve := func(want string) {
			t.Helper()
			r.Reconcile([]Spec{*spec})
			for range 120 {
				if err := r.call(t.Context(), spec, "x"); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Second)
			}
			if got := fmt.Sprint(len(r.l.instances()), " started, ", r.l.living(), " alive"); got != want {
				t.Fatalf("%s, want %s", got, want)
			}
		}
		serve("1 started, 1 alive")
		spec = testSpec(func(s *Spec) { s.Revision = 7 })
		for _, err := range []error{errors.New("no voter"), ErrSecrets} {
			failure.Store(&err)
			serve("1 started, 1 alive")
		}
		failure.Store(new(error))
		serve("2 started, 1 alive")

		failure.Store(new(errors.New("no voter")))
		other := testSpec(func(s *Spec) { s.Version = 2 })
		if err := r.call(t.Context(), other, "x"); !errors.Is(err, plugins.ErrNotStarted) {
			t.Errorf("got %v, want an error after which another node can take the call", err)
		}
	})
}

func TestOldInstanceDoesNotHideFailedStarts(t *testing.T) {
	const broken = 7
	var attempts atomic.Int32
	onFakes(t, func(cfg *Config, _ *fakeLauncher) {
		cfg.Unseal = func(_ context.Context, spec *Spec) (Secrets, error) {
			if spec.Revision == broken {
				attempts.Add(1)
				return Secrets{}, ErrSecrets
			}
			return Secrets{Revision: spec.Revision}, nil
		}
	}, func(t *testing.T, r *rig) {
		serve := func(revision uint64, seconds int) {
			t.Helper()
			spec := testSpec(func(s *Spec) { s.Revision = revision })
			r.Reconcile([]Spec{*spec})
			for range seconds {
				time.Sleep(time.Second)
				synctest.Wait()
				if err := r.call(t.Context(), spec, "x"); err != nil {
					t.Fatal(err)
				}
			}
		}
		serve(1, 1)
		serve(broken, 120)
		if failing := r.Failing(); len(failing) != 1 || attempts.Load() > 20 {
			t.Errorf("after %d attempts, the failures are %v", attempts.Load(), failing)
		}
		serve(broken+1, 3)
		if started := len(r.l.instances()); started != 2 || len(r.Failing()) > 0 {
			t.Errorf("after the fix, %d have started and the failures are %v", started, r.Failing())
		}
	})
}

func TestRenewalOutlastsCallsWithAnOlderSpec(t *testing.T) {
	var revision atomic.Uint64
	onFakes(t, func(cfg *Config, _ *fakeLauncher) {
		cfg.Unseal = func(context.Context, *Spec) (Secrets, error) { return Secrets{Revision: revision.Load()}, nil }
	}, func(t *testing.T, r *rig) {
		all := func(*Spec) bool { return true }
		call := func() {
			t.Helper()
			if err := r.call(t.Context(), testSpec(), "x"); err != nil {
				t.Fatal(err)
			}
		}
		call()
		revision.Store(7)
		if holders := r.RenewSecrets(all, 7); len(holders) != 1 {
			t.Fatalf("at first, the holders are %v", holders)
		}
		call()
		time.Sleep(3 * time.Second)
		if holders := r.RenewSecrets(all, 7); len(holders) > 0 || len(r.l.instances()) != 2 {
			t.Errorf("%d instances have started, and the holders are %v", len(r.l.instances()), holders)
		}
	})
}

func TestValueThatCannotStartIsReportedAtTheMaximum(t *testing.T) {
	const broken = 7
	var revision atomic.Uint64
	onFakes(t, func(cfg *Config, _ *fakeLauncher) {
		cfg.Unseal = func(context.Context, *Spec) (Secrets, error) {
			if revision.Load() == broken {
				return Secrets{Revision: broken}, ErrSecrets
			}
			return Secrets{Revision: revision.Load()}, nil
		}
	}, func(t *testing.T, r *rig) {
		spec := testSpec(func(s *Spec) { s.Max = 1 })
		if err := r.call(t.Context(), spec, "x"); err != nil {
			t.Fatal(err)
		}
		renew := func(to uint64) []Holder {
			all := func(*Spec) bool { return true }
			revision.Store(to)
			r.RenewSecrets(all, to)
			time.Sleep(3 * time.Second)
			synctest.Wait()
			return r.RenewSecrets(all, to)
		}
		if holders := renew(broken); len(holders) != 1 || holders[0].Failure == "" {
			t.Errorf("with a value that cannot start, the holders are %v", holders)
		}
		if holders := renew(broken + 1); len(holders) > 0 || r.l.living() != 1 {
			t.Errorf("with one that can, the holders are %v, and %d instances live", holders, r.l.living())
		}
	})
}

func TestValueThatTheNodeHadNoRoomToTryIsReported(t *testing.T) {
	var revision atomic.Uint64
	spec := testSpec()
	onFakes(t, func(cfg *Config, _ *fakeLauncher) {
		cfg.Memory = spec.Memory
		cfg.Unseal = func(context.Context, *Spec) (Secrets, error) { return Secrets{Revision: revision.Load()}, nil }
	}, func(t *testing.T, r *rig) {
		all := func(*Spec) bool { return true }
		call := func() {
			t.Helper()
			if err := r.call(t.Context(), spec, "x"); err != nil {
				t.Fatal(err)
			}
		}
		warned := func() bool {
			return strings.Contains(fmt.Sprint(r.Warnings()), "before a secret's new value was tried")
		}
		call()
		revision.Store(7)
		r.RenewSecrets(all, 7)
		time.Sleep(10 * time.Second)
		synctest.Wait()
		if holders := r.RenewSecrets(all, 7); len(holders) != 1 || !holders[0].Untried || !warned() {
			t.Errorf("the holders are %v, and the warnings %v", holders, r.Warnings())
		}
		call()
		if warned() || len(r.RenewSecrets(all, 7)) > 0 {
			t.Errorf("after a start with the new value, the warnings are %v", r.Warnings())
		}
	})
}
