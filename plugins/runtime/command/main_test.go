package command

import (
	"os"
	"sync"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

// envBeRuntime makes the test binary the runtime.
const envBeRuntime = "COMMAND_TEST_RUNTIME"

func TestMain(m *testing.M) {
	switch os.Args[len(os.Args)-1] {
	case argWebRuntime:
		ServerMain()
	case argWebServer:
		serveWeb()
	}
	if os.Getenv(envBeRuntime) != "" {
		Main()
	}
	code := m.Run()
	if built.dir != "" {
		_ = os.RemoveAll(built.dir)
	}
	os.Exit(code)
}

// built is the program under test, which all tests share.
var built struct {
	once sync.Once
	dir  string
	err  error
}

// conformance returns a code directory containing the program under test.
func conformance(t testing.TB) string {
	t.Helper()
	built.once.Do(func() {
		if built.dir, built.err = os.MkdirTemp("", "command"); built.err != nil {
			return
		}
		built.err = testenv.Build(built.dir, "plugins/runtime/stdio/testdata/conformance")
	})
	if built.err != nil {
		t.Fatalf("build the program under test: %v", built.err)
	}
	return built.dir
}
