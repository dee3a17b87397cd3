package wasm

import (
	"context"
	"crypto/rand"
	_ "embed"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/tetratelabs/wazero"

	"github.com/covey-dev/covey/plugins/runtime/stdio"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
)

// host runs one function's module.
type host struct {
	engine *engine
	log    *stdio.Log
	setup  *runtimesdk.Setup
	module *module
	config wazero.ModuleConfig // shared by all calls; has no environment
	env    []string            // shared by all calls
	memory *budget
}

// Main is the entry point of the runtime process. It does not return.
func Main() {
	ctx := context.Background()
	// The live heap is small relative to the allocation rate, so collecting less often
	// costs little memory.
	debug.SetGCPercent(400)
	debug.SetMemoryLimit(hostMemory)
	e, err := newEngine(ctx, os.TempDir())
	if err != nil {
		fmt.Fprintln(os.Stderr, "covey: start the engine:", err)
		os.Exit(1)
	}
	h := &host{engine: e, log: stdio.NewLog(os.Stderr)}
	if err := h.warmUp(ctx); err != nil {
		// Not fatal: the first calls are just slower.
		fmt.Fprintln(os.Stderr, "covey: warm up:", err)
	}
	runtimesdk.Serve(h.load)
}

// load binds the process to a function. During preparation it only fills the cache.
func (h *host) load(ctx context.Context, s *runtimesdk.Setup) (runtimesdk.Handler, error) {
	path, args, err := find(s.Code, s.Handler)
	if err != nil {
		return nil, err
	}
	if err := h.engine.useCache(s.Cache, s.Preparing); err != nil {
		return nil, fmt.Errorf("use the cache %s: %w", s.Cache, err)
	}
	if h.module, err = h.engine.load(ctx, path); err != nil {
		return nil, err
	}
	if s.Preparing {
		return nil, h.engine.publishCache(s.Cache)
	}
	own := ownMemory(s.Concurrency)
	debug.SetMemoryLimit(int64(own))
	h.setup = s
	h.memory = newBudget(s.Memory, own)
	h.config = baseConfig(args, s.Code)
	h.env = stdio.Base(nil, s)
	if s.Env.Get(stdio.EnvInitRun) != "" {
		return h.handle, h.initialise(ctx)
	}
	return h.handle, nil
}

// baseConfig returns the settings common to all modules. The name is empty because
// wazero allows multiple instances of a module only if they are anonymous.
func baseConfig(args []string, code string) wazero.ModuleConfig {
	files := wazero.NewFSConfig().WithReadOnlyDirMount(code, "/").WithDirMount(os.TempDir(), "/tmp")
	return wazero.NewModuleConfig().WithName("").WithStartFunctions().WithArgs(args...).
		WithSysWalltime().WithSysNanotime().WithRandSource(rand.Reader).WithFSConfig(files)
}

// withEnv adds env to config, which must have no environment yet. Otherwise derived
// configs would share a backing array and concurrent calls would see each other's
// variables.
func withEnv(config wazero.ModuleConfig, env []string) wazero.ModuleConfig {
	for _, variable := range env {
		name, value, _ := strings.Cut(variable, "=")
		config = config.WithEnv(name, value)
	}
	return config
}

// initialise runs the module once without a call.
func (h *host) initialise(ctx context.Context) error {
	c := &call{host: h, ctx: ctx, env: append(slices.Clone(h.env), stdio.EnvInitRun+"=1"), stderr: h.log.Stderr(""), maxOutput: maxInitOutput}
	return c.run()
}

// maxInitOutput is a generous limit on the output of the init run, which is discarded.
const maxInitOutput = 1 << 20

// handle runs one call in a fresh instance.
func (h *host) handle(ctx context.Context, payload []byte, w io.Writer) ([]byte, error) {
	i := covey.FromContext(ctx)
	if t := h.setup.Env.Get(stdio.EnvOutputType); t != "" {
		covey.SetContentType(ctx, t)
	}
	c := &call{
		host: h, ctx: ctx, env: stdio.Environment(h.env, i), input: payload, requestID: i.RequestID,
		stderr: h.log.Stderr(i.RequestID), maxOutput: runtimesdk.MaxOutput(ctx),
	}
	if h.setup.Env.Get(stdio.EnvStreamOutput) != "" {
		c.stream = w
	}
	err := c.run()
	return c.output, err
}

// warmModule is a small, typical module built from warm/warm.c.
//
//go:embed warm/warm.wasm
var warmModule []byte

// warmUp runs a small module to page in code and grow the heap before the first call.
// It compiles twice so that it also exercises the cache hit path.
func (h *host) warmUp(ctx context.Context) error {
	config := baseConfig([]string{"warm"}, os.TempDir())
	for range 2 {
		compiled, err := h.engine.compile(ctx, warmModule)
		if err != nil {
			return err
		}
		warm := &host{engine: h.engine, log: h.log, module: &module{compiled: compiled}, config: config, memory: newBudget(0, 0)}
		c := &call{host: warm, ctx: ctx, env: []string{"A=B"}, input: []byte("warm"), stderr: h.log.Stderr("")}
		if err := c.run(); err != nil {
			return err
		}
		if string(c.output) != "warm" {
			return fmt.Errorf("the module wrote %q", c.output)
		}
		if err := compiled.Close(ctx); err != nil {
			return err
		}
	}
	// Remove the files now rather than during a cold start.
	return h.engine.detachCache()
}
