package executor

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/covey-dev/covey/plugins"
)

func TestRenewedCallTimesOutOnceItStopsMakingProgress(t *testing.T) {
	onFakes(t, func(_ *Config, l *fakeLauncher) {
		l.handler = func(ctx context.Context, f *fakeInstance, _ *plugins.Call) (*plugins.Result, error) {
			select {
			case <-ctx.Done():
				return nil, ctx.Err()
			case <-f.gone:
				return nil, plugins.ErrClosed
			}
		}
	}, func(t *testing.T, r *rig) {
		spec := testSpec(func(s *Spec) { s.Timeout, s.Extension = 10*time.Second, time.Minute })
		for renewals, want := range map[int]time.Duration{0: 10 * time.Second, 3: 37 * time.Second, 7: 70 * time.Second} {
			call := plugins.NewCall("", spec.App, spec.Function, "", nil)
			for i := range renewals {
				time.AfterFunc(time.Duration(i+1)*9*time.Second, func() { r.Renew(call.RequestID) })
			}
			began := time.Now()
			_, err := r.Invoke(t.Context(), spec, &call)
			if took := time.Since(began).Round(time.Second); !errors.Is(err, plugins.ErrTimeout) || took != want {
				t.Errorf("after %d renewals, got %v after %v, want a timeout after %v", renewals, err, took, want)
			}
		}
	})
}
