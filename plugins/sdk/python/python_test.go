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

func TestFilesHoldThePackage(t *testing.T) {
	t.Parallel()
	names, err := fs.Glob(python.Files(), "covey/*.py")
	if err != nil || len(names) < 5 {
		t.Errorf("got %v, %v", names, err)
	}
}
