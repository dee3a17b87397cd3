//go:build linux && (amd64 || arm64)

package executor

import (
	"context"
	"fmt"
	"io"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/test/testenv"
)

// instantLauncher starts instances that respond immediately, so that a benchmark
// measures only the executor.
type instantLauncher struct{}

func (l *instantLauncher) hold(context.Context, *Spec) (func(), error) { return func() {}, nil }

func (l *instantLauncher) launch(context.Context, *instance) (*launched, error) {
	p := &instantInstance{gone: make(chan struct{})}
	return &launched{process: p, plane: p}, nil
}

func (l *instantLauncher) LimitsMemory() bool { return true }

type instantInstance struct {
	gone chan struct{}
	once sync.Once
}

func (p *instantInstance) Ready(context.Context) error    { return nil }
func (p *instantInstance) Waited() (_, _ time.Duration)   { return 0, 0 }
func (p *instantInstance) ReportsUsage() bool             { return true }
func (p *instantInstance) Drain()                         {}
func (p *instantInstance) Wait()                          {}
func (p *instantInstance) Ping(context.Context) error     { return nil }
func (p *instantInstance) Done() <-chan struct{}          { return p.gone }
func (p *instantInstance) Close() error                   { return nil }
func (p *instantInstance) Pid() int                       { return 1 }
func (p *instantInstance) Kills() int                     { return 0 }
func (p *instantInstance) State() sandbox.State           { return sandbox.State{} }
func (p *instantInstance) Kill()                          { p.once.Do(func() { close(p.gone) }) }
func (p *instantInstance) Memory() (int64, error)         { return 0, nil }
func (p *instantInstance) Usage() sandbox.Usage           { return sandbox.Usage{} }
func (p *instantInstance) Waiting() bool                  { return false }
func (p *instantInstance) Threaded(string) bool           { return false }
func (p *instantInstance) HasChildren() bool              { return false }
func (p *instantInstance) FileMemory() int64              { return 0 }
func (p *instantInstance) Runnable() int                  { return 0 }
func (p *instantInstance) RecentMemory() int64            { return 0 }
func (p *instantInstance) Progress() (int, time.Duration) { return math.MaxInt, 0 }
func (p *instantInstance) Serial() bool                   { return false }
func (p *instantInstance) MaxWorkers() int                { return 0 }
func (p *instantInstance) Workers() int                   { return 0 }
func (p *instantInstance) Expect(int64)                   {}
func (p *instantInstance) DivideWeight(int)               {}

func (p *instantInstance) Claim(context.Context, time.Time) (*plugins.Worker, error) { return nil, nil }

func (p *instantInstance) Invoke(context.Context, *plugins.Call) (*plugins.Result, error) {
	return new(plugins.Result), nil
}

// BenchmarkWarmInvoke measures a warm call: the executor's overhead alone, and end to
// end with the echo example.
func BenchmarkWarmInvoke(b *testing.B) {
	b.Run("fake", func(b *testing.B) {
		cfg := testConfig(b)
		e, err := newExecutor(cfg, &fakeLauncher{}, &instantLauncher{})
		if err != nil {
			b.Fatal(err)
		}
		benchmarkCallers(b, running(b, e), testSpec(), 100)
	})
	b.Run("echo", func(b *testing.B) {
		binary(b, "echo")
		box := newSandbox(b)
		for _, size := range []int{100, 10 << 10, 1 << 20} {
			b.Run(fmt.Sprintf("bytes=%d", size), func(b *testing.B) {
				e := newReal(b, box, nil)
				benchmarkCallers(b, e, realSpec("echo", func(s *Spec) { s.Concurrency = 64 }), size)
			})
		}
	})
}

// running runs an executor for the length of a benchmark.
func running(b *testing.B, e *Executor) *Executor {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- e.Run(ctx) }()
	b.Cleanup(func() { cancel(); <-ended })
	testenv.Poll(b, func() error {
		if phase(e.phase.Load()) != phaseRunning {
			return io.ErrNoProgress
		}
		return nil
	})
	return e
}

func benchmarkCallers(b *testing.B, e *Executor, spec *Spec, size int) {
	for _, callers := range []int{1, 16, 64} {
		b.Run(fmt.Sprintf("callers=%d", callers), func(b *testing.B) {
			req := &plugins.Call{Invoke: frame.Invoke{RequestID: "01JBENCH0000000000000000"}, Body: make([]byte, size)}
			call := func() {
				resp, err := e.Invoke(context.Background(), spec, req)
				if err != nil {
					b.Error(err)
					return
				}
				resp.Release()
			}
			call()
			b.ReportAllocs()
			b.ResetTimer()
			var left atomic.Int64
			left.Store(int64(b.N))
			var wg sync.WaitGroup
			for range callers {
				wg.Go(func() {
					for left.Add(-1) >= 0 {
						call()
					}
				})
			}
			wg.Wait()
		})
	}
}

// BenchmarkColdStart measures a call that has to start its instance.
func BenchmarkColdStart(b *testing.B) {
	binary(b, "echo")
	e := newReal(b, newSandbox(b), nil)
	req := request("r")
	for version := uint64(1); b.Loop(); version++ {
		spec := realSpec("echo")
		spec.Version = version
		resp, err := e.Invoke(context.Background(), spec, req)
		if err != nil {
			b.Fatal(err)
		}
		resp.Release()
		b.StopTimer()
		(*e.pools.Load())[spec.Key].markUnwanted()
		testenv.Poll(b, func() error {
			if n := len(e.Instances()); n > 0 {
				return fmt.Errorf("%d instances are left", n)
			}
			return nil
		})
		b.StartTimer()
	}
}
