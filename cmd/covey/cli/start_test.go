package cli

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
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
