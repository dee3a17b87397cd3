package plugintest_test

import (
	"path/filepath"
	"testing"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/plugintest"
	"github.com/covey-dev/covey/plugins/plugintest/program"
	"github.com/covey-dev/covey/test/testenv"
)

// TestGoSDK runs the suite against the Go SDK on a minimal host.
func TestGoSDK(t *testing.T) {
	t.Parallel()
	plugintest.Run(t, plugintest.ProcessTarget(plugintest.Process{Command: []string{conformance(t)}}))
}

// TestGoRuntime runs the suite against a runtime built with ServeRuntime.
func TestGoRuntime(t *testing.T) {
	t.Parallel()
	plugintest.Run(t, plugintest.ProcessTarget(plugintest.Process{
		Command: []string{conformance(t), program.ArgRuntime}, Setup: &plugins.Setup{Code: "/"},
	}))
}

// conformance builds the Go program under test.
func conformance(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := testenv.Build(dir, "test/fixtures/conformance"); err != nil {
		t.Fatal(err)
	}
	return filepath.Join(dir, "conformance")
}
