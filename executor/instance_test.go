package executor

import (
	"context"
	"testing"
	"time"

	"github.com/covey-dev/covey/plugins"
)

func neverAnswer(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestHealthCheckKillsOnlyUnhealthyInstances(t *testing.T) {
	cases := []struct {
		name   string
		ping   func(context.Context) error
		living int
	}{
		{"healthy", func(context.Context) error { return nil }, 1},
		{"error", func(context.Context) error { return errInjected }, 0},
		{"no answer", neverAnswer, 0},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			onFakes(t, func(_ *Config, l *fakeLauncher) { l.health, l.ping = defaultHealth(), c.ping }, func(t *testing.T, r *rig) {
				if err := r.call(t.Context(), testSpec(), "r"); err != nil {
					t.Fatal(err)
				}
				time.Sleep(26 * time.Second) // sleeps in fake time
				if n := r.l.living(); n != c.living {
					t.Errorf("%d instances are alive, want %d", n, c.living)
				}
			})
		})
	}
}

func TestHealthCheckSparesABusyInstance(t *testing.T) {
	onFakes(t, func(_ *Config, l *fakeLauncher) {
		l.health, l.ping = defaultHealth(), neverAnswer
		l.handler = func(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
			time.Sleep(29 * time.Second) // sleeps in fake time
			return echo(ctx, f, call)
		}
	}, func(t *testing.T, r *rig) {
		if err := r.call(t.Context(), testSpec(), "r"); err != nil {
			t.Error(err)
		}
	})
}
