package executor

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"go.uber.org/goleak"

	"github.com/covey-dev/covey/test/testenv"
)

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "covey-executor")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	examples.dir = dir
	goleak.VerifyTestMain(m, goleak.Cleanup(func(code int) {
		_ = os.RemoveAll(dir)
		os.Exit(code)
	}))
}

// examples builds the example functions, each once for all tests.
var examples exampleBuilder

type exampleBuilder struct {
	dir string
	mu  sync.Mutex
}

// build returns the path of an example's binary.
func (b *exampleBuilder) build(name string) (string, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	path := filepath.Join(b.dir, name)
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	source := "test/fixtures/" + name
	if _, err := os.Stat("../" + source); err != nil {
		source = "plugins/examples/" + name
	}
	return path, testenv.Build(b.dir, source)
}

// binary builds an example in advance, so that the build does not count as start time.
func binary(t testing.TB, name string) string {
	t.Helper()
	path, err := examples.build(name)
	if err != nil {
		t.Fatal(err)
	}
	return path
}
