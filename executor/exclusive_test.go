package executor

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/plugins"
)

// Each case has a neighbour in the same instance, which starts 20 s later and takes 25 s.
func TestExclusiveCallEndsOnlyOnceItsHandlerHasStopped(t *testing.T) {
	const neighbourDone = 45 * time.Second
	slow := func(d time.Duration) handler {
		return func(ctx context.Context, _ *fakeInstance, _ *plugins.Call) (*plugins.Result, error) {
			<-ctx.Done()
			time.Sleep(d)
			return nil, ctx.Err()
		}
	}
	stream := func(_ context.Context, f *fakeInstance, _ *plugins.Call) (*plugins.Result, error) {
		return &plugins.Result{Stream: &fakeStream{Reader: io.MultiReader(), settled: f.gone}}, nil
	}
	for _, c := range []struct {
		name, runtime string
		handler       handler
		cancel, want  time.Duration
		killed        bool // the neighbour
	}{
		{name: "it obeys a cancellation", handler: slow(time.Second / 2), cancel: 21 * time.Second, want: 21500 * time.Millisecond},
		{name: "it ignores a cancellation", handler: hang, cancel: 21 * time.Second, want: 22 * time.Second, killed: true},
		{name: "its stream ignores a cancellation", handler: stream, cancel: 21 * time.Second, want: 22 * time.Second, killed: true},
		{name: "a web server cannot tell", runtime: runtimeinfo.HTTP, handler: slow(time.Millisecond), cancel: 21 * time.Second, want: 22 * time.Second, killed: true},
		{name: "it returns after its timeout", handler: slow(2 * time.Second), cancel: time.Hour, want: 32 * time.Second},
		{name: "it ignores its timeout", handler: hang, cancel: time.Hour, want: neighbourDone},
		{name: "it is cancelled after its timeout", handler: hang, cancel: 35 * time.Second, want: 36 * time.Second, killed: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			onFakes(t, withHandler(func(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
				if call.Delivery().Exclusive {
					return c.handler(ctx, f, call)
				}
				select {
				case <-time.After(25 * time.Second):
					return echo(ctx, f, call)
				case <-f.gone:
					return hang(ctx, f, call)
				}
			}), func(t *testing.T, r *rig) {
				spec := testSpec(func(s *Spec) { s.Concurrency = 2 })
				if c.runtime != "" {
					spec.Runtime = c.runtime
				}
				neighbour := make(chan error, 1)
				time.AfterFunc(20*time.Second, func() { neighbour <- r.call(t.Context(), spec, "neighbour") })
				ctx, cancel := context.WithCancel(t.Context())
				defer time.AfterFunc(c.cancel, cancel).Stop()
				began, req := time.Now(), request("ordered")
				req.Event = &plugins.Event{Queue: "orders", Exclusive: true}
				resp, err := r.Invoke(ctx, spec, req)
				if err == nil {
					<-ctx.Done()
				}
				resp.Release()
				if took := time.Since(began); took != c.want {
					t.Errorf("it ended after %v with %v, want %v", took, err, c.want)
				}
				if err := <-neighbour; (err != nil) != c.killed {
					t.Errorf("its neighbour got %v", err)
				}
				synctest.Wait()
			})
		})
	}
}

func TestOnlyACancelledJobGetsItsStopTimeout(t *testing.T) {
	const stopTimeout = 20 * time.Second
	disconnect := func(ctx context.Context, _ *fakeInstance, _ *plugins.Call) (*plugins.Result, error) {
		<-ctx.Done()
		time.Sleep(time.Millisecond)
		return nil, ctx.Err()
	}
	for runtime, h := range map[string]handler{runtimeinfo.Go: hang, runtimeinfo.HTTP: disconnect} {
		for cause, want := range map[error]time.Duration{plugins.ErrCanceled: stopTimeout, context.Canceled: cancelGrace} {
			t.Run(runtime+"/"+cause.Error(), func(t *testing.T) {
				onFakes(t, func(_ *Config, l *fakeLauncher) {
					l.handler = h
					l.onLaunch = func(_ context.Context, _ int, f *fakeInstance) error { f.drains = false; return nil }
				}, func(t *testing.T, r *rig) {
					ctx, cancel := context.WithCancelCause(t.Context())
					time.AfterFunc(time.Second, func() { cancel(cause) })
					cancelled, req := time.Now().Add(time.Second), request("job")
					req.Event = &plugins.Event{Queue: "orders", Exclusive: true}
					_, err := r.Invoke(ctx, testSpec(func(s *Spec) { s.Runtime, s.StopTimeout = runtime, stopTimeout }), req)
					if took := time.Since(cancelled); took != want || r.l.living() != 0 {
						t.Errorf("it ended after %v with %v and %d instances, want %v", took, err, r.l.living(), want)
					}
				})
			})
		}
	}
}
