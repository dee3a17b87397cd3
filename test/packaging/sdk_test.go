//go:build linux

package packaging

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
	"github.com/covey-dev/covey/test/testnet"
)

const (
	root   = "../.."
	python = "/usr/bin/python3"
)

func TestIntegrationPythonFunctionUsesTheWheel(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	if testnet.Enter(t, "PYTHONPATH=site:"+testenv.Dependency(t, "mypy")) == nil {
		return
	}
	dir := project(t, "python")
	run(t, dir, python, "-m", "pip", "install", "--no-index", "--find-links", testenv.Dependency(t, "client-wheels"), "--target", "site", packaged(t, "*.whl"))
	expect(t, run(t, dir, python, "-m", "unittest"), "Ran 3 tests")
	// With --strict, mypy also fails if a line that expects a type error has none.
	run(t, dir, python, "-m", "mypy", "--strict", "--python-version", "3.9", "main.py", "test_main.py")
	// stubtest compares the declared types with the code.
	run(t, dir, python, "-m", "mypy.stubtest", "--mypy-config-file", "stubtest.ini", "--allowlist", "private.txt", "covey")
}

func TestIntegrationTypeScriptFunctionUsesTheNpmPackage(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	tools := testenv.Dependency(t, "typescript") + "/node_modules"
	npm, node := testenv.Program(t, "npm"), testenv.Program(t, "node")
	if testnet.Enter(t) == nil {
		return
	}
	dir := project(t, "node")
	run(t, dir, npm, "install", "--offline", "--no-audit", "--cache", t.TempDir(), "--save-dev", packaged(t, "*.tgz"))
	run(t, dir, node, tools+"/typescript/bin/tsc", "--typeRoots", tools+"/@types")
	expect(t, run(t, dir, node, "--test-reporter=tap", "index.test.mjs"), "# pass 2")
}

func TestIntegrationSDKsInstallFromAGitURL(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	npm, node := testenv.Program(t, "npm"), testenv.Program(t, "node")
	flit, wheels := testenv.Dependency(t, "flit-wheels"), testenv.Dependency(t, "client-wheels")
	if testnet.Enter(t) == nil {
		return
	}
	repository := t.TempDir() // of the working tree, which may differ from the last commit
	run(t, root, "cp", "-r", "--parents", "package.json", ".gitignore", "plugins/sdk", repository)
	run(t, repository, "sh", "-ec", "git init -q; git add -A; git -c user.name=test -c user.email=test@example.com commit -qm test")
	url, dir := "git+file://"+repository, t.TempDir()
	const submit = `covey.submit("task", 1, %s); %s(cluster.calls[0].group)`

	run(t, dir, python, "-m", "pip", "install", "--no-index", "-f", flit, "-f", wheels, "--target", ".", url+"#subdirectory=plugins/sdk/python")
	script := "import aiohttp, covey.testing\nwith covey.testing.Cluster(['task']) as cluster: " + fmt.Sprintf(submit, "group='acme'", "print")
	expect(t, run(t, dir, python, "-c", script), "acme")

	dir = t.TempDir()
	run(t, dir, npm, "install", "--offline", "--no-audit", "--cache", t.TempDir(), "--prefix", dir, url)
	script = "import * as covey from 'covey'; const cluster = covey.fakeCluster({functions: ['task']}); await " + fmt.Sprintf(submit, "{group: 'acme'}", "console.log")
	expect(t, run(t, dir, node, "--input-type=module", "-e", script), "acme")
}

// packaged builds the SDKs as a release does, and returns the file that matches a pattern.
func packaged(t *testing.T, pattern string) string {
	t.Helper()
	out, wheels := t.TempDir(), testenv.Dependency(t, "flit-wheels")
	run(t, root, "env", "PATH=/usr/bin:/bin", "PIP_NO_INDEX=1", "PIP_FIND_LINKS="+wheels, "scripts/package-sdks", out)
	files, err := filepath.Glob(filepath.Join(out, pattern))
	if err != nil || len(files) != 1 {
		t.Fatalf("%s matches %v: %v", pattern, files, err)
	}
	return files[0]
}

// project copies a folder of testdata out of the checkout.
func project(t *testing.T, name string) string {
	t.Helper()
	dir := t.TempDir()
	check(t, os.CopyFS(dir, os.DirFS(filepath.Join("testdata", name))))
	return dir
}

// run returns the output of a command that must succeed.
func run(t *testing.T, dir string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %v\n%s", args, err, out)
	}
	return strings.TrimSpace(string(out))
}

func expect(t *testing.T, output, want string) {
	t.Helper()
	if !strings.Contains(output, want) {
		t.Errorf("want %q in:\n%s", want, output)
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
