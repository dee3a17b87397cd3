//go:build linux && (amd64 || arm64)

package executor

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/executor/runtimes"
	"github.com/covey-dev/covey/plugins/plugintest"
	"github.com/covey-dev/covey/plugins/plugintest/program"
	"github.com/covey-dev/covey/test/testenv"
)

// TestIntegrationRuntimesConformance runs the suite against every runtime on the real
// executor. A missing runtime is skipped locally and fails in CI.
func TestIntegrationRuntimesConformance(t *testing.T) {
	testenv.Slow(t)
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

func TestIntegrationLambdaCallLogsStartEndAndReport(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "python3")
	path := packDir(t, fstest.MapFS{"app.py": {Mode: 0o644, Data: []byte(`
import os, sys
def handler(event, context):
    print("plain", flush=True)
    if context.aws_request_id == "crash":
        os._exit(1)
    sys.stderr.write("to stderr\n")
    sys.stdout.write("no end")
`)}})
	lambda := detected(t)["lambda"]
	e := newReal(t, newSandbox(t), func(cfg *Config) {
		cfg.Runtimes = []runtimes.Runtime{lambda}
		cfg.Code = func(context.Context, string) (*os.File, error) { return os.Open(path) }
	})
	for name, concurrency := range map[string]int{"relayed": 1, "preloaded": 2} {
		spec := realSpec(name, func(s *Spec) {
			s.Runtime, s.Handler, s.StartTimeout, s.IdleTTL = "lambda", "app.handler", testenv.Timeout, time.Hour
			s.Max, s.Concurrency, s.Preload = 1, concurrency, concurrency > 1
		}).sized(256 << 20)
		for _, c := range []struct{ id, output, init string }{
			{"first", `to stderr\nno end`, `\tInit Duration: \d+\.\d\d ms`},
			{"second", `to stderr\nno end`, ""},
			{"crash", `.*exit.*`, ""},
		} {
			resp, err := e.Invoke(t.Context(), spec, operation(t, c.id, program.Input{}))
			if (err != nil) != (c.id == "crash") {
				t.Fatalf("%s, %s: got %v", name, c.id, err)
			}
			resp.Release()
			want := regexp.MustCompile(`^START RequestId: ` + c.id + ` Version: 1\nplain\n` + c.output + `\nEND RequestId: ` + c.id + `\nREPORT RequestId: ` + c.id + c.init +
				`\tDuration: \d+\.\d\d ms\tBilled Duration: \d+ ms\tMemory Size: 256 MB\tMax Memory Used: [1-9]\d* MB$`)
			if got := strings.Join(logged(t, e, spec.Key, c.id), "\n"); !want.MatchString(got) {
				t.Errorf("%s: got\n%s", name, got)
			}
		}
	}
}
