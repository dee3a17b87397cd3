package wasm

import (
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/covey-dev/covey/plugins/runtime/stdio"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
)

// envBeRuntime makes the test binary the runtime, or with the value "floor" one that does nothing.
const envBeRuntime = "WASM_TEST_RUNTIME"

func TestMain(m *testing.M) {
	switch os.Getenv(envBeRuntime) {
	case "":
	case "floor":
		runtimesdk.Serve(func(context.Context, *runtimesdk.Setup) (runtimesdk.Handler, error) {
			return func(context.Context, []byte, io.Writer) ([]byte, error) { return []byte("x"), nil }, nil
		})
	default:
		Main()
	}
	code := m.Run()
	if built.dir != "" {
		_ = os.RemoveAll(built.dir)
	}
	os.Exit(code)
}

// built is the program under test and its compiled form, which all tests share.
var built struct {
	once      sync.Once
	dir       string
	err       error
	out       []byte
	prepare   sync.Once
	prepareTo string
}

// conformance returns a code directory containing the program under test.
func conformance(t testing.TB) string {
	t.Helper()
	built.once.Do(func() {
		if built.dir, built.err = os.MkdirTemp("", "wasm"); built.err != nil {
			return
		}
		built.out, built.err = compile(filepath.Join(built.dir, "code", "conformance.wasm"), "../stdio/testdata/conformance")
	})
	if built.err != nil {
		t.Fatalf("build the program under test: %v\n%s", built.err, built.out)
	}
	return filepath.Join(built.dir, "code")
}

// compile builds a Go program as a module.
func compile(to, program string) (output []byte, err error) {
	build := exec.Command("go", "build", "-trimpath", "-o", to, program)
	build.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm")
	return build.CombinedOutput()
}

// prepared returns a cache directory for the program under test, as a node builds on
// deploy.
func prepared(t testing.TB) string {
	t.Helper()
	code := conformance(t)
	built.prepare.Do(func() {
		built.prepareTo = filepath.Join(built.dir, "cache")
		prepare(t, code, built.prepareTo)
	})
	return built.prepareTo
}

// prepare compiles the code into the cache.
func prepare(t testing.TB, code, cache string) {
	t.Helper()
	if err := os.MkdirAll(cache, 0o755); err != nil {
		t.Fatal(err)
	}
	if _, err := newHost(t).load(context.Background(), &runtimesdk.Setup{Code: code, Cache: cache, Preparing: true}); err != nil {
		t.Fatal(err)
	}
}

// newHost returns a host that is ready for SETUP.
func newHost(t testing.TB) *host {
	t.Helper()
	e, err := newEngine(context.Background(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = e.runtime.Close(context.Background()) })
	return &host{engine: e, log: stdio.NewLog(t.Output())}
}
