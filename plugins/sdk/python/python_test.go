package python_test

import (
	"io/fs"
	"os/exec"
	"strings"
	"testing"

	"github.com/covey-dev/covey/plugins/sdk/python"
	"github.com/covey-dev/covey/test/testenv"
)

// interpreter is the Python that Debian installs.
const interpreter = "/usr/bin/python3"

// TestIntegrationUnits runs the SDK's own tests, which are written in Python.
func TestIntegrationUnits(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Program(t, interpreter)
	cmd := exec.CommandContext(t.Context(), interpreter, "-S", "-B", "-W", "error", "-m", "unittest", "discover", "-s", "tests")
	cmd.Env = []string{"HOME=" + t.TempDir()} // without the developer's login
	out, err := cmd.CombinedOutput()
	if err != nil || strings.Contains(string(out), "Ran 0 tests") {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestIntegrationLibraries runs the tests of what tasks join: django.tasks and its backport, pydantic, Sentry and OpenTelemetry.
func TestIntegrationLibraries(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	packages := testenv.Dependency(t, "tasks-python")
	for _, file := range []string{"test_django.py", "test_pydantic.py", "test_telemetry.py"} {
		unittest(t, interpreter, file, "PYTHONPATH="+packages)
	}
	unittest(t, testenv.Dependency(t, "django6")+"/bin/python", "test_django.py")
}

func unittest(t *testing.T, python, file string, env ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), python, "-B", "-m", "unittest", "discover", "-s", "tests/libraries", "-p", file)
	cmd.Env = append(env, "HOME="+t.TempDir())
	out, err := cmd.CombinedOutput()
	if err != nil || strings.Contains(string(out), "Ran 0 tests") {
		t.Errorf("%v: %v\n%s", cmd.Args, err, out)
	}
}

func TestFilesHoldThePackage(t *testing.T) {
	t.Parallel()
	names, err := fs.Glob(python.Files(), "covey/*.py")
	if err != nil || len(names) < 5 {
		t.Errorf("got %v, %v", names, err)
	}
}
