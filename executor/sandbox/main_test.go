//go:build linux && (amd64 || arm64)

package sandbox

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/executor/network"
	"github.com/covey-dev/covey/test/testenv"
)

// childVariable makes the test binary run the named entry of childPrograms. The hostile
// programs are thus built with the test and executed by descriptor, like real
// functions.
const childVariable = "SANDBOX_TEST_CHILD"

// raceOption keeps a program that was built with the race detector from waiting
// for a second before it exits.
const raceOption = "GORACE=atexit_sleep_ms=0"

func TestMain(m *testing.M) {
	if name := os.Getenv(childVariable); name != "" {
		program, ok := childPrograms()[name]
		if !ok {
			fmt.Fprintln(os.Stderr, "no such child program:", name)
			os.Exit(99)
		}
		program()
		unix.Exit(0) // under `make cover`, os.Exit would print a warning after the report
	}
	if call, err := strconv.Atoi(os.Getenv(deniedVariable)); err == nil {
		deny(uint32(call))
	}
	// Like a daemon that was started by nohup; instances must not inherit it.
	signal.Ignore(unix.SIGUSR2)
	goleak.VerifyTestMain(m)
}

// testConfig spreads the uids over a wide range of their own. A sandbox without namespaces
// kills processes by uid, so it must not share one with any other test.
func testConfig(dataDir string) Config {
	cfg := DefaultConfig()
	cfg.DataDir, cfg.UIDBase, cfg.UIDCount = dataDir, 1<<20, 1<<30
	return cfg
}

// newSandbox returns a sandbox with the given modes, or the strongest available, and
// closes it after the test.
func newSandbox(t testing.TB, modes ...mode) *Sandbox {
	t.Helper()
	cfg := testConfig(t.TempDir())
	cfg.Logger = zerolog.New(zerolog.NewTestWriter(t)).Level(zerolog.WarnLevel)
	if len(modes) == 0 {
		modes = modesFor(os.Geteuid())
	}
	var err error
	if cfg.Gateway, err = network.New(network.Config{}); err != nil {
		t.Fatal(err)
	}
	s, err := newWith(cfg, modes)
	if errors.Is(err, ErrUnsupported) && isAny(err, unix.EPERM, unix.EACCES, unix.ENOSPC, unix.ENOSYS, unix.EOPNOTSUPP) {
		t.Log(err)
		testenv.Missing(t, fmt.Sprintf("the sandbox mode %q, which this machine denies", modes[0].name))
	}
	if err != nil {
		t.Fatalf("New: %v", err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
	})
	return s
}

// Predicates that select modes by their guarantees.
func anything(mode) bool     { return true }
func hides(m mode) bool      { return m.uids || m.landlock }
func endsAll(m mode) bool    { return m.uids || m.namespaces }
func namespaced(m mode) bool { return m.namespaces }

// forEachMode runs a test in every available mode that has the required guarantee.
func forEachMode(t *testing.T, promises func(mode) bool, test func(t *testing.T, s *Sandbox)) {
	t.Helper()
	t.Parallel()
	for _, m := range modesFor(os.Geteuid()) {
		if !promises(m) || withImages && !m.namespaces {
			continue
		}
		t.Run(strings.ReplaceAll(m.name, " ", "_"), func(t *testing.T) {
			t.Parallel()
			test(t, newSandbox(t, m))
		})
	}
}

// child is a started child program with its output.
type child struct {
	*Process
	out *os.File
}

// startChild starts a child program; change adapts the spec.
func startChild(t testing.TB, s *Sandbox, program string, change ...func(*Spec)) *child {
	t.Helper()
	code, err := os.Open("/proc/self/exe")
	if err != nil {
		t.Fatal(err)
	}
	defer code.Close()
	out, theirs, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer theirs.Close()
	spec := Spec{
		Instance: program, Code: code, Stdout: theirs, Stderr: theirs,
		Env: []string{childVariable + "=" + program, raceOption},
	}
	if withImages {
		spec.Image = testImage
	}
	for _, f := range change {
		f(&spec)
	}
	p, err := s.Start(t.Context(), spec)
	if err != nil {
		t.Fatalf("Start(%s): %v", program, err)
	}
	t.Cleanup(func() {
		p.Kill()
		_ = out.Close()
	})
	return &child{p, out}
}

// output reads until the child closes its output.
func (c *child) output(t testing.TB) string {
	t.Helper()
	deadline := time.Now().Add(time.Minute)
	if err := c.out.SetReadDeadline(deadline); err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(c.out)
	if err != nil {
		t.Fatalf("read output: %v (so far %q)", err, text)
	}
	return string(text)
}

// line reads one line of output.
func (c *child) line(t testing.TB) string {
	t.Helper()
	if err := c.out.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	var line []byte
	for b := make([]byte, 1); ; {
		if _, err := c.out.Read(b); err != nil {
			t.Fatalf("read line: %v (so far %q)", err, line)
		}
		if b[0] == '\n' {
			return string(line)
		}
		line = append(line, b[0])
	}
}

// wait waits for the child to exit and returns its state.
func (c *child) wait(t testing.TB) State {
	t.Helper()
	select {
	case <-c.Done():
	case <-time.After(time.Minute):
		t.Fatal("the instance does not end")
	}
	return c.State()
}

// reportOf runs a child program to completion and decodes its output.
func reportOf[T any](t testing.TB, s *Sandbox, program string, change ...func(*Spec)) T {
	t.Helper()
	c := startChild(t, s, program, change...)
	text := c.output(t)
	if st := c.wait(t); st.Code != 0 {
		t.Fatalf("%s exited with %+v: %s", program, st, text)
	}
	var v T
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		t.Fatalf("report of %s: %v in %q", program, err, text)
	}
	return v
}

// withToken returns the running processes whose command line contains token.
func withToken(token string) []string {
	var found []string
	files, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err == nil && bytes.Contains(text, []byte(token)) {
			found = append(found, filepath.Base(filepath.Dir(file)))
		}
	}
	return found
}

// noneWithToken is withToken as a condition for eventually.
func noneWithToken(token string) func() error {
	return func() error {
		if pids := withToken(token); len(pids) > 0 {
			return fmt.Errorf("processes %v are still there", pids)
		}
		return nil
	}
}

// printReport prints a report as JSON.
func printReport(v any) {
	if err := json.NewEncoder(os.Stdout).Encode(v); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(98)
	}
}

// outcome formats the result of an attempt for a report.
func outcome(err error) string {
	switch {
	case err == nil:
		return "succeeded"
	case errors.Is(err, os.ErrPermission):
		return "denied"
	case errors.Is(err, os.ErrNotExist):
		return "absent"
	}
	return "failed: " + err.Error()
}
