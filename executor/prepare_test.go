//go:build linux && (amd64 || arm64)

package executor

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestNodeTakesNoCallsWhileItPrepares(t *testing.T) {
	onFakes(t, func(_ *Config, l *fakeLauncher) { l.compiles = 10 * time.Minute }, func(t *testing.T, r *rig) {
		spec := testSpec(func(s *Spec) { s.StartTimeout = 5 * time.Second })
		for _, want := range []time.Duration{slowPreparation, 0} {
			began := time.Now()
			if err := r.call(t.Context(), spec, "r"); !errors.Is(err, ErrPreparing) || time.Since(began) != want {
				t.Errorf("got %v after %v on the fake clock, want a refusal after %v", err, time.Since(began), want)
			}
		}
		if load := r.Load(spec.Key); !load.Full || load.Starting > 0 || r.Offer(spec).Now > 0 {
			t.Errorf("it offers room for %d events, and the load %+v", r.Offer(spec).Now, load)
		}
		if got := r.Preparations(); len(got) != 1 || got[0] != (Preparation{spec.Key, "fetching"}) {
			t.Errorf("it reports the preparations %v", got)
		}

		time.Sleep(r.l.compiles)
		r.wantLiving(t, 1)
		r.mustCall(t, spec)
		if load := r.Load(spec.Key); len(r.Failing())+len(r.Preparations()) > 0 || load.Cost.Start > time.Second {
			t.Errorf("failing: %v; preparing: %v; a start takes %v", r.Failing(), r.Preparations(), load.Cost.Start)
		}
	})
}

func TestCheckWaitsForALongPreparation(t *testing.T) {
	onFakes(t, func(_ *Config, l *fakeLauncher) { l.compiles = 20 * time.Minute }, func(t *testing.T, r *rig) {
		if err := r.Check(t.Context(), *testSpec(func(s *Spec) { s.Provisional = true }), 0); err != nil {
			t.Error(err)
		}
	})
}

func TestPreparationThatFailsOrNeverEndsIsReported(t *testing.T) {
	for want, change := range map[string]func(*fakeLauncher){
		errInjected.Error():          func(l *fakeLauncher) { l.holdErr = errInjected },
		"still fetching after 45m0s": func(l *fakeLauncher) { l.compiles = 24 * time.Hour },
	} {
		t.Run(want, func(t *testing.T) {
			onFakes(t, func(_ *Config, l *fakeLauncher) { change(l) }, func(t *testing.T, r *rig) {
				if err := r.call(t.Context(), testSpec(), "r"); errors.Is(err, ErrPreparing) {
					time.Sleep(LongestPreparation)
				}
				want = "cannot prepare the code: " + want
				if f := r.Failing(); len(f) != 1 || !f[0].Unprepared || f[0].Reason != want {
					t.Errorf("failing: %+v, want %q", f, want)
				}
				if w := r.Warnings(); len(w) != 1 || !strings.Contains(w[0].Error(), want) {
					t.Errorf("warnings: %v, want %q", w, want)
				}
			})
		})
	}
}

func TestStartThatDownloadsIsNotIdle(t *testing.T) {
	onFakes(t, func(_ *Config, l *fakeLauncher) {
		l.initTime = 30 * time.Second
		l.onLaunch = func(_ context.Context, _ int, f *fakeInstance) error {
			f.owner.noteLookup("example.com")
			f.owner.noteLookup("cdn.hf.co")
			for at := time.Duration(0); at < l.initTime; at += 100 * time.Millisecond {
				time.AfterFunc(at, func() { f.set(func() { f.memory += 200 << 10 }) })
			}
			return nil
		}
	}, func(t *testing.T, r *rig) {
		spec := testSpec(func(s *Spec) { s.StartTimeout = 10 * time.Second })
		if err := r.Check(t.Context(), *spec, 0); err != nil {
			t.Fatal(err)
		}
		if got := r.Started(spec).Download; got != "it connects to hf.co" {
			t.Errorf("the evidence of a download is %q", got)
		}
	})
}

func TestCacheIsMeasuredWithinTheHomeDirectory(t *testing.T) {
	t.Parallel()
	home := t.TempDir()
	dir := filepath.Join(home, ".cache", "hub")
	err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(filepath.Join(dir, "weights"), make([]byte, 1000), 0o600), os.Symlink("/usr", filepath.Join(dir, "out")))
	if err != nil {
		t.Fatal(err)
	}
	if got := cacheBytes(home); got != 1000+int64(len("/usr")) {
		t.Errorf("got %d bytes", got)
	}
}
