package e2e

import (
	"bufio"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/covey-dev/covey/test/testenv"
)

// The demo and the first tutorial show what the other nodes do after one is killed.
func TestDevClusterLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	testenv.Nodes(t, 3)
	dev := exec.CommandContext(t.Context(), coveyBin, "dev", "--nodes", "3", "--api", "127.0.0.1:0")
	dev.Env = environment()
	dev.Stderr = t.Output()
	stdout, err := dev.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := startProcess(dev); err != nil {
		t.Fatal(err)
	}
	exported := map[string]string{}
	for lines := bufio.NewScanner(stdout); exported["COVEY_TOKEN"] == "" && lines.Scan(); {
		name, value, _ := strings.Cut(strings.TrimPrefix(lines.Text(), "export "), "=")
		exported[name] = value
	}
	files, _ := filepath.Glob(exported["COVEY_DEV"] + "/node-*.pid")
	if len(files) != 3 || strings.Count(exported["COVEY_ADDR"], ",") != 2 {
		t.Fatalf("it has exported %v, and written %v", exported, files)
	}
	var pids []int
	for _, file := range files {
		text, _ := os.ReadFile(file)
		pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
		if err != nil {
			t.Fatal(err)
		}
		pids = append(pids, pid)
	}
	if err := syscall.Kill(pids[0], syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	await(t, 30*time.Second, "the others take a write", func() error {
		_, err := covey("queue", "create", "q", "--replace", "--addr", exported["COVEY_ADDR"], "--token-file", exported["COVEY_DEV"]+"/node-1/admin.token")
		return err
	})

	if err := errors.Join(dev.Process.Signal(os.Interrupt), dev.Wait()); err != nil {
		t.Error(err)
	}
	for _, pid := range pids {
		if syscall.Kill(pid, 0) == nil {
			t.Errorf("process %d is still there", pid)
		}
	}
	if _, err := os.Stat(exported["COVEY_DEV"]); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the data is still there: %v", err)
	}
}
