//go:build linux && (amd64 || arm64)

package executor

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"time"

	"github.com/covey-dev/covey/executor/logs"
	"github.com/covey-dev/covey/executor/runtimes"
	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/plugintest"
	"github.com/covey-dev/covey/plugins/plugintest/program"
	"github.com/covey-dev/covey/test/testenv"
)

// TestConformance runs the full suite on the real executor.
func TestConformance(t *testing.T) {
	t.Parallel()
	binary(t, "conformance")
	box := newSandbox(t)
	// Grouped, so that the sandbox is closed after the parallel cases.
	t.Run("suite", func(t *testing.T) {
		start := func(t *testing.T, o plugintest.Options) plugintest.Function { return startTarget(t, box, o) }
		plugintest.Run(t, plugintest.Target{Start: start, LargePayloads: true, PollsMemory: !box.LimitsMemory()})
	})
}

// TestHostedConformance runs the suite on a prewarmed runtime process.
func TestHostedConformance(t *testing.T) {
	t.Parallel()
	binary(t, "conformance")
	path, err := examples.build("conformance")
	if err != nil {
		t.Fatal(err)
	}
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = file.Close() })
	hosted := hostedRuntime{
		Runtime: runtimes.Runtime{Name: "test", Program: file, Args: []string{"conformance", program.ArgRuntime}},
		code:    fstest.MapFS{"unused": {}},
	}
	hosted.run(t)
}

// hostedRuntime is a runtime under test, with the conformance program for it.
type hostedRuntime struct {
	runtimes.Runtime
	code    fs.FS
	handler string
	env     map[string]string // added to each case's environment
	stream  string            // variable that enables streaming; "" if none is needed
	memory  int64             // memory limit for cases that set none; 0 for the default
	lacks   []plugintest.Capability
}

// run runs the suite on one executor, with a separate version for each case.
func (h hostedRuntime) run(t *testing.T) {
	path := packDir(t, h.code)
	var versions atomic.Uint64
	var callers sync.Map // plugins.HostHandler by version
	box := newSandbox(t)
	e := newReal(t, box, func(cfg *Config) {
		cfg.Node, cfg.Runtimes = "node-7", []runtimes.Runtime{h.Runtime}
		cfg.CPUs = 64 // calls that meet poll for each other, which on a busy machine looks like overload
		cfg.Code = func(context.Context, string) (*os.File, error) { return os.Open(path) }
		cfg.Host = func(ctx context.Context, caller Guest, call *plugins.HostCall) (*plugins.HostReply, error) {
			serve, ok := callers.Load(caller.Version)
			if !ok {
				return nil, fmt.Errorf("host call of %s", caller)
			}
			return serve.(plugins.HostHandler)(ctx, call)
		}
	})
	spec := func(version uint64, o plugintest.Options) *Spec {
		return realSpec("conformance", func(s *Spec) {
			s.Runtime, s.Handler, s.Version, s.Concurrency, s.IdleTTL = h.Name, h.handler, version, max(o.Concurrency, 1), time.Minute
			s.Max = min(o.Concurrency, 1)    // calls must meet in one instance, however slowly it takes them
			s.StartTimeout = testenv.Timeout // many interpreters start at once
			s.Env = maps.Clone(o.Env)
			if s.Env == nil {
				s.Env = map[string]string{}
			}
			maps.Copy(s.Env, h.env)
			if h.stream != "" && o.Env[program.EnvStream] != "" {
				s.Env[h.stream] = "1"
			}
		}).sized(cmp.Or(o.Memory, h.memory))
	}
	// Prepare the code and prewarm processes, as a node does on deploy.
	first := spec(versions.Add(1), plugintest.Options{})
	if err := e.Prepare(t.Context(), first); err != nil {
		t.Fatal(err)
	}
	e.Reconcile([]Spec{*first})
	t.Run("suite", func(t *testing.T) {
		start := func(t *testing.T, o plugintest.Options) plugintest.Function {
			version := first.Version // expected by the context case
			if !strings.HasSuffix(t.Name(), "/context") {
				version = versions.Add(1)
			}
			f := newTarget(t, e, spec(version, o))
			if o.Host != nil {
				callers.Store(f.spec.Version, o.Host)
			}
			return f
		}
		plugintest.Run(t, plugintest.Target{Start: start, Lacks: h.lacks, LargePayloads: first.traits().LargePayloads, PollsMemory: !box.LimitsMemory()})
	})
}

// packDir archives a directory and returns the archive's path.
func packDir(t *testing.T, code fs.FS) string {
	t.Helper()
	var b bytes.Buffer
	if err := archive.Pack(&b, code, archive.Options{}); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "code.zip")
	if err := os.WriteFile(path, b.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// target is one version in an executor of its own.
type target struct {
	e     *Executor
	spec  *Spec
	queue string // of its calls; "" if they are a client's
}

var _ plugintest.Function = (*target)(nil)

// newTarget sends its calls as events, because the suite expects ctx to cancel them. Calls that must all run at once
// are a client's, because events begin only as fast as the CPUs allow. So are those whose output has a limit.
func newTarget(t *testing.T, e *Executor, spec *Spec) *target {
	if strings.HasSuffix(t.Name(), "/concurrent_calls") || strings.HasSuffix(t.Name(), "/too_large_output") {
		return &target{e: e, spec: spec}
	}
	return &target{e: e, spec: spec, queue: "conformance"}
}

func startTarget(t *testing.T, box *sandbox.Sandbox, o plugintest.Options) *target {
	e := newReal(t, box, func(cfg *Config) {
		cfg.Node = "node-7"
		if o.Host != nil {
			cfg.Host = func(ctx context.Context, caller Guest, call *plugins.HostCall) (*plugins.HostReply, error) {
				if caller.Function != "conformance" {
					return nil, fmt.Errorf("host call of %s", caller)
				}
				return o.Host(ctx, call)
			}
		}
	})
	return newTarget(t, e, realSpec("conformance", func(s *Spec) {
		s.Env, s.Concurrency, s.IdleTTL = o.Env, max(o.Concurrency, 1), time.Minute
		s.Max = min(o.Concurrency, 1)
	}).sized(o.Memory))
}

// sized sets the memory limit, if there is one.
func (s *Spec) sized(memory int64) *Spec {
	s.Memory = 256 << 20
	if memory > 0 {
		s.Memory = memory
	}
	return s
}

// Invoke runs the call through the executor.
func (f *target) Invoke(ctx context.Context, call *plugins.Call) (*plugins.Result, error) {
	if f.queue != "" {
		call.Event = &plugins.Event{Queue: f.queue}
	}
	if call.InputFile != "" {
		data, err := os.ReadFile(call.InputFile)
		if err != nil {
			return nil, err
		}
		call.Input = storedInput(data)
	}
	return f.e.Invoke(ctx, f.spec, call)
}

// Logs returns the stored lines of one request.
func (f *target) Logs(id string) ([]plugins.LogLine, error) {
	var out []plugins.LogLine
	q := logs.Query{App: f.spec.App, Function: f.spec.Function, RequestID: id}
	for line, err := range f.e.Logs(context.Background(), q) {
		if err != nil {
			return nil, err
		}
		out = append(out, plugins.LogLine{
			Time: line.Time, Level: line.Level, Message: line.Message, RequestID: line.RequestID, Fields: line.Fields,
		})
	}
	return out, nil
}
