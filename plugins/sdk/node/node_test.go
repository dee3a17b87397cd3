package node_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"testing/fstest"

	"github.com/covey-dev/covey/plugins/sdk/node"
	"github.com/covey-dev/covey/test/testenv"
)

// runNode runs Node.js in a copy of testdata, which has the SDK installed as npm would. It also finds the packages in parent's node_modules.
func runNode(t *testing.T, parent string, args ...string) {
	t.Helper()
	interpreter := testenv.Program(t, "node")
	dir := filepath.Join(parent, "project")
	if err := os.CopyFS(filepath.Join(dir, "node_modules"), node.Files()); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(dir, os.DirFS("testdata")); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(interpreter, args...)
	cmd.Dir = dir
	cmd.Env = []string{"HOME=" + dir} // without the developer's login
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// withLibraries returns a directory that has schema libraries and OpenTelemetry.
func withLibraries(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.Symlink(testenv.Dependency(t, "tasks-node")+"/node_modules", filepath.Join(dir, "node_modules")); err != nil {
		t.Fatal(err)
	}
	return dir
}

// TestIntegrationSDK runs the SDK's tests. The SDK inside of a function is tested with the runtime.
func TestIntegrationSDK(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	runNode(t, t.TempDir(), "--test", "sdk.test.mjs")
}

func TestIntegrationTasks(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	runNode(t, withLibraries(t), "--test", "tasks.test.mjs", "traces.test.mjs")
}

func TestIntegrationCompilerChecksTheCallsOfTasks(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	tools := testenv.Dependency(t, "typescript") + "/node_modules"
	runNode(t, withLibraries(t), tools+"/typescript/bin/tsc", "--noEmit", "--strict", "--skipLibCheck", "--target", "es2022", "--module", "node16",
		"--typeRoots", tools+"/@types", "--types", "node", "types.mts")
}

func TestFilesAreThePackage(t *testing.T) {
	t.Parallel()
	if err := fstest.TestFS(node.Files(), "covey/package.json", "covey/index.js", "covey/index.mjs", "covey/index.d.ts"); err != nil {
		t.Error(err)
	}
}
