//go:build linux && (amd64 || arm64)

package executor

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/executor/runtimes"
	"github.com/covey-dev/covey/plugins/plugintest"
	"github.com/covey-dev/covey/test/testenv"
)

// TestIntegrationRuntimesConformance runs the suite against every runtime on the real
// executor. A missing runtime is skipped locally and fails in CI.
func TestIntegrationRuntimesConformance(t *testing.T) {
	t.Parallel()
	testenv.Root(t)
	have := detected(t)
	programs := t.TempDir() // compiled runtimes
	goBuild(t, filepath.Join(programs, "native/conformance"), "../plugins/runtime/stdio/testdata/conformance")
	goBuild(t, filepath.Join(programs, "wasm/conformance.wasm"), "../plugins/runtime/stdio/testdata/conformance", "GOOS=wasip1", "GOARCH=wasm")
	goBuild(t, filepath.Join(programs, "lambda/bootstrap"), "../test/fixtures/lambda-conformance")
	invokesOnly := []plugintest.Capability{plugintest.ReachesPlatform}
	beyondLambda := []plugintest.Capability{
		plugintest.ServesHostCalls, plugintest.ReachesPlatform, plugintest.PropagatesCancellation, plugintest.ProvidesFullContext,
	}
	for _, tc := range []struct {
		name, code string
		hostedRuntime
	}{
		{"python", "../plugins/runtime/python/testdata/conformance", hostedRuntime{Runtime: have["python"], memory: 512 << 20}},
		{"python coroutines", "../plugins/runtime/python/testdata/conformance", hostedRuntime{Runtime: have["python"], handler: "coroutine.handler"}},
		{"nodejs modules", "../plugins/runtime/nodejs/testdata/conformance/esm", hostedRuntime{Runtime: have["nodejs"]}},
		{"nodejs CommonJS", "../plugins/runtime/nodejs/testdata/conformance/cjs", hostedRuntime{Runtime: have["nodejs"]}},
		{"exec processes", programs + "/native", hostedRuntime{
			Runtime: have["exec"], handler: "conformance", env: map[string]string{"COVEY_INIT_RUN": "1"}, stream: "COVEY_STREAM_OUTPUT",
			memory: 1 << 30, lacks: invokesOnly,
		}},
		{"http", programs + "/native", hostedRuntime{
			Runtime: have["http"], handler: "conformance", lacks: append(invokesOnly, plugintest.ExplainsFailures),
		}},
		{"wasm", programs + "/wasm", hostedRuntime{
			Runtime: have["wasm"], env: map[string]string{"COVEY_INIT_RUN": "1"}, stream: "COVEY_STREAM_OUTPUT", memory: 1 << 30,
		}},
		{"lambda Go", programs + "/lambda", hostedRuntime{Runtime: have["lambda"], lacks: beyondLambda, memory: 1 << 30}},
		{"lambda Python", "../plugins/runtime/lambda/testdata/python", hostedRuntime{
			Runtime: have["lambda"], handler: "lambda_function.lambda_handler", memory: 1 << 30,
			lacks: append(beyondLambda, plugintest.DistinguishesHandledErrors, plugintest.Streams),
		}},
		{"lambda Node.js", "../plugins/runtime/lambda/testdata/node", hostedRuntime{
			Runtime: have["lambda"], handler: "index.handler", lacks: append(beyondLambda, plugintest.DistinguishesHandledErrors),
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if tc.Name == "" {
				testenv.Missing(t, "an interpreter for "+tc.name)
			}
			tc.hostedRuntime.code = os.DirFS(tc.code)
			tc.run(t)
		})
	}
}

// detected returns the available runtimes by name. It builds the covey binary for the
// built-in ones.
func detected(t *testing.T) map[string]runtimes.Runtime {
	t.Helper()
	path := filepath.Join(t.TempDir(), "covey")
	if err := testenv.Build(filepath.Dir(path), "cmd/covey"); err != nil {
		t.Fatal(err)
	}
	program, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = program.Close() })
	found, err := runtimes.Detect(t.Context(), runtimes.DetectConfig{
		DataDir: t.TempDir(), Sandbox: newSandbox(t), Program: program, Sources: runtimes.Sources(), Logger: zerolog.New(zerolog.NewTestWriter(t)),
	})
	if err != nil {
		t.Fatal(err)
	}
	have := map[string]runtimes.Runtime{}
	for _, rt := range found.Runtimes {
		have[rt.Name] = rt
	}
	return have
}

// goBuild builds a program for instances to run.
func goBuild(t *testing.T, path, pkg string, env ...string) {
	t.Helper()
	if built := os.Getenv("COVEY_TEST_PROGRAMS"); built != "" { // a guest of `make test-vm` has no compiler
		if exec.Command("install", "-D", filepath.Join(built, "executor", pkg, filepath.Base(path)), path).Run() == nil {
			return
		}
	}
	build := exec.Command("go", "build", "-trimpath", "-ldflags=-s -w", "-o", path, pkg)
	build.Env = append(append(os.Environ(), "CGO_ENABLED=0"), env...)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", pkg, err, out)
	}
}
