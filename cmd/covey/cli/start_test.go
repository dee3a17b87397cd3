package cli

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

func TestDevPrintsWorkingExports(t *testing.T) {
	t.Parallel()
	// TestMain puts this test binary on the PATH as covey.
	dev := exec.CommandContext(t.Context(), "covey", "dev", "--api", "127.0.0.1:0")
	var stderr strings.Builder
	dev.Stderr = io.MultiWriter(&stderr, t.Output())
	dev.Cancel = func() error { return dev.Process.Signal(os.Interrupt) }
	stdout, err := dev.StdoutPipe()
	if err := errors.Join(err, dev.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if _ = dev.Wait(); !strings.Contains(stderr.String(), "export COVEY_DATA_DIR=/") {
			t.Error("a script cannot find the data directory")
		}
		lines := regexp.MustCompile(`.*(sandbox|namespace).*`).FindAllString(stderr.String(), -1)
		// With the race detector, this binary is linked dynamically and rightly warns that it cannot run in an image.
		lines = slices.DeleteFunc(lines, func(line string) bool { return strings.Contains(line, "probe: exec: no such file") })
		if len(lines) > 1 || len(lines) == 1 && !strings.Contains(lines[0], "remedy") {
			t.Errorf("want at most one line about the sandbox, with a remedy; got %q", lines)
		}
	})
	var addr, token string
	if _, err := fmt.Fscanf(stdout, "export COVEY_ADDR=%s\nexport COVEY_TOKEN=%s\n", &addr, &token); err != nil {
		t.Fatal(err)
	}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, addr+"/v1/apps", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+token)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Errorf("a request with the exported values returned %s", resp.Status)
	}
}

func TestOtherSystemsAreToldToUseACluster(t *testing.T) {
	t.Parallel()
	if err := needLinux("darwin"); err == nil || !strings.Contains(err.Error(), "COVEY_ADDR") {
		t.Errorf("got %v, want advice to set COVEY_ADDR", err)
	}
}

// TestHostedRuntimesStartEarly guards the start time and the memory of instances. If it fails,
// see plugins/DESIGN.md.
func TestHostedRuntimesStartEarly(t *testing.T) {
	t.Parallel()
	const maxBytes = 1900 << 10
	// The covey on the PATH is this test binary, which also initializes the libraries of the tests.
	bin := t.TempDir()
	if err := testenv.Build(bin, "cmd/covey"); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), filepath.Join(bin, "covey"), "host-runtime", "exec")
	cmd.Env = append(os.Environ(), "GODEBUG=inittrace=1")
	out, _ := cmd.CombinedOutput() // it fails without a node
	if !strings.Contains(string(out), "a node starts it") {
		t.Fatalf("the runtime did not run:\n%s", out)
	}
	total := 0
	for _, line := range regexp.MustCompile(`(?m)^init (\S+) .* (\d+) bytes`).FindAllStringSubmatch(string(out), -1) {
		size, _ := strconv.Atoi(line[2])
		total += size
		if name := line[1]; name == "google.golang.org/grpc" || strings.HasSuffix(name, "/clusterpb") || strings.HasSuffix(name, "/jsonschema/v6") {
			t.Errorf("%s is initialized before the runtime starts", name)
		}
	}
	if total == 0 || total > maxBytes {
		t.Errorf("packages allocate %d bytes before the runtime starts, want at most %d:\n%s", total, maxBytes, out)
	}
}
