//go:build linux && (amd64 || arm64)

package sandbox

import (
	"errors"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/test/testenv"
)

func TestParkable(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name   string
		change func(*Spec)
		want   bool
	}{
		{"plain", func(*Spec) {}, true},
		{"memory", func(s *Spec) { s.Memory = 1 << 30 }, true},
		{"some files", func(s *Spec) { s.Files = make([]*os.File, parkedFiles) }, true},
		{"many files", func(s *Spec) { s.Files = make([]*os.File, parkedFiles+1) }, false},
		{"paths", func(s *Spec) { s.ReadPaths = []string{"/srv"} }, false},
		{"paths to write", func(s *Spec) { s.WritePaths = []string{"/srv"} }, false},
		{"processes", func(s *Spec) { s.Pids = 4 }, false},
		{"descriptors", func(s *Spec) { s.NoFile = 4 }, false},
		{"space", func(s *Spec) { s.TmpSize = 1 << 20 }, false},
	} {
		spec := &Spec{Instance: "x", Path: "/bin/true"}
		tc.change(spec)
		setDefaults(spec)
		if got := parkable(spec); got != tc.want {
			t.Errorf("%s: got %v", tc.name, got)
		}
	}
}

// parkedSandbox returns a sandbox that parks its shims.
func parkedSandbox(t *testing.T) *Sandbox {
	t.Helper()
	testenv.Root(t)
	s := newSandbox(t)
	if !s.mode.template {
		testenv.Missing(t, "mount namespaces")
	}
	return s
}

// takeParked returns a parked shim, which the test drops.
func takeParked(t *testing.T, s *Sandbox) *Process {
	t.Helper()
	b, err := s.jailPool.take()
	if err != nil {
		t.Fatal(err)
	}
	if b.parked == nil {
		t.Fatal("no shim is parked in the jail")
	}
	t.Cleanup(b.parked.Kill)
	return b.parked
}

func TestIntegrationParkedShimBecomesTheInstance(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := parkedSandbox(t)
	p := takeParked(t, s)
	out, theirs, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	spec := &Spec{Instance: "x", Path: "/bin/sh", Args: []string{"sh", "-c", "echo $$ $WORD; exit 5"}, Env: []string{"WORD=moss"}, Stdout: theirs}
	setDefaults(spec)
	pid := p.Pid()
	err = s.execParked(p, spec, false)
	_ = theirs.Close()
	if err != nil {
		t.Fatal(err)
	}
	if got := (&child{p, out}).output(t); got != "2 moss\n" {
		t.Errorf("output %q", got)
	}
	<-p.Done()
	if st := p.State(); st.Code != 5 || p.Pid() != pid {
		t.Errorf("exited with %+v, process %d was %d", st, p.Pid(), pid)
	}
}

func TestIntegrationParkedShimReportsSetupErrors(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := parkedSandbox(t)
	_, err := s.Start(t.Context(), Spec{Instance: "x", Path: "/no/such/program"})
	setup, ok := errors.AsType[*SetupError](err)
	if !ok || setup.Step != "exec" || !errors.Is(err, unix.ENOENT) {
		t.Errorf("got %v", err)
	}
	_, err = s.Start(t.Context(), Spec{Instance: "x", Path: "/bin/true", Env: []string{"X=" + strings.Repeat("x", scriptSize)}})
	if !errors.Is(err, unix.E2BIG) {
		t.Errorf("endless environment: got %v", err)
	}
}

func TestIntegrationStartSkipsDeadShims(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := parkedSandbox(t)
	testenv.Poll(t, jailReady(s))
	s.mu.Lock()
	parked := slices.Collect(maps.Keys(s.processes))
	for _, p := range parked {
		p.kill()
	}
	s.mu.Unlock()
	for _, p := range parked {
		<-p.Done()
	}
	for range jailsReady + 1 {
		if st := startChild(t, s, "exit3").wait(t); st.Code != 3 {
			t.Fatalf("got %+v", st)
		}
	}
}

func TestIntegrationCustomLimitsApply(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := parkedSandbox(t)
	c := startChild(t, s, "shell", func(spec *Spec) {
		spec.Code, spec.Path, spec.NoFile = nil, "/bin/sh", 77
		spec.Args = []string{"sh", "-c", "ulimit -n"}
	})
	if got := c.output(t); got != "77\n" {
		t.Errorf("limit of descriptors %q", got)
	}
}

func TestIntegrationExecRequestAfterCloseIsRefused(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := parkedSandbox(t)
	p := takeParked(t, s)
	p.Kill()
	if err := s.execParked(p, &Spec{Instance: "x", Path: "/bin/true"}, false); !errors.Is(err, errParkedGone) {
		t.Errorf("got %v, want errParkedGone", err)
	}
}
