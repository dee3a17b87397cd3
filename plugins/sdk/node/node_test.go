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

// project is a copy of testdata, which has the SDK installed as npm would.
type project struct {
	t   *testing.T
	dir string
	env []string
}

// newProject returns a project that also finds the packages of a [testenv.Dependency], unless its name is empty.
func newProject(t *testing.T, dependency string) *project {
	t.Helper()
	parent := t.TempDir()
	if dependency != "" {
		if err := os.Symlink(testenv.Dependency(t, dependency)+"/node_modules", filepath.Join(parent, "node_modules")); err != nil {
			t.Fatal(err)
		}
	}
	dir := filepath.Join(parent, "project")
	if err := os.CopyFS(filepath.Join(dir, "node_modules"), node.Files()); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(dir, os.DirFS("testdata")); err != nil {
		t.Fatal(err)
	}
	return &project{t, dir, []string{"HOME=" + dir}} // without the developer's login
}

// run runs Node.js.
func (p *project) run(args ...string) {
	p.t.Helper()
	cmd := exec.Command(testenv.Program(p.t, "node"), args...)
	cmd.Dir = p.dir
	cmd.Env = p.env
	if out, err := cmd.CombinedOutput(); err != nil {
		p.t.Errorf("%v\n%s", err, out)
	}
}

func (p *project) checkTypes(file string) {
	p.t.Helper()
	tools := testenv.Dependency(p.t, "typescript") + "/node_modules"
	p.run(tools+"/typescript/bin/tsc", "--noEmit", "--strict", "--skipLibCheck", "--target", "es2022", "--module", "node16",
		"--typeRoots", tools+"/@types", "--types", "node", file)
}

// TestIntegrationSDK runs the SDK's tests. The SDK inside of a function is tested with the runtime.
func TestIntegrationSDK(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	newProject(t, "").run("--test", "sdk.test.mjs")
}

func TestIntegrationTasks(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	newProject(t, "tasks-node").run("--test", "tasks.test.mjs", "traces.test.mjs")
}

func TestIntegrationCompilerChecksTheCallsOfTasks(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	newProject(t, "tasks-node").checkTypes("types.mts")
}

func TestFilesAreThePackage(t *testing.T) {
	t.Parallel()
	if err := fstest.TestFS(node.Files(), "covey/package.json", "covey/index.js", "covey/index.mjs", "covey/index.d.ts"); err != nil {
		t.Error(err)
	}
}
