package lambda_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/plugintest"
	"github.com/covey-dev/covey/plugins/runtime/lambda"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
	"github.com/covey-dev/covey/test/testenv"
)

// envHost makes the test binary act as the runtime.
const envHost = "COVEY_TEST_LAMBDA_HOST"

func TestMain(m *testing.M) {
	if os.Getenv(envHost) != "" {
		lambda.Main()
	}
	os.Exit(m.Run())
}

// beyondLambda lists the capabilities that Lambda's API does not support.
var beyondLambda = []plugintest.Capability{
	plugintest.ServesHostCalls, plugintest.ReachesPlatform, plugintest.PropagatesCancellation, plugintest.ProvidesFullContext,
}

// host is the runtime's process for a package.
func host(t testing.TB, setup *runtimesdk.Setup) plugintest.Process {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return plugintest.Process{
		Command: []string{self},
		Env:     []string{envHost + "=1", "PATH=/usr/local/bin:/usr/bin:/bin", "HOME=" + t.TempDir(), "TMPDIR=" + t.TempDir()},
		Setup:   setup,
	}
}

// target runs the suite's programs on the runtime.
func target(t *testing.T, setup *runtimesdk.Setup, lacks ...plugintest.Capability) plugintest.Target {
	t.Helper()
	out := plugintest.ProcessTarget(host(t, setup))
	out.Lacks = append(append(out.Lacks, beyondLambda...), lacks...)
	return out
}

// dir returns the path of a package in testdata.
func dir(t testing.TB, name string) string {
	t.Helper()
	path, err := filepath.Abs(filepath.Join("testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// build builds a Go program into a Lambda package.
func build(t testing.TB, pkg string) string {
	t.Helper()
	code := t.TempDir()
	cmd := exec.CommandContext(t.Context(), "go", "build", "-trimpath", "-tags", "lambda.norpc", "-o", filepath.Join(code, "bootstrap"), pkg)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", pkg, err, out)
	}
	return code
}

func TestGoConforms(t *testing.T) {
	t.Parallel()
	code := build(t, "github.com/covey-dev/covey/test/fixtures/lambda-conformance")
	plugintest.Run(t, target(t, &runtimesdk.Setup{Code: code}))
}

func TestIntegrationPythonConforms(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Program(t, "python3")
	setup := &runtimesdk.Setup{Code: dir(t, "python"), Handler: "lambda_function.lambda_handler"}
	// AWS's Python runtime does not stream either.
	plugintest.Run(t, target(t, setup, plugintest.DistinguishesHandledErrors, plugintest.Streams))
}

func TestIntegrationNodeConforms(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Program(t, "node")
	setup := &runtimesdk.Setup{
		Code: dir(t, "node"), Handler: "index.handler",
		Env: frame.Attributes{{Name: "AWS_EXECUTION_ENV", Value: "AWS_Lambda_nodejs20.x"}},
	}
	plugintest.Run(t, target(t, setup, plugintest.DistinguishesHandledErrors))
}
