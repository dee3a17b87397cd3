//go:build linux && (amd64 || arm64)

package sandbox

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationMemoryLimitShowsAsOOM(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	s := newSandbox(t)
	if s.tree.version == 0 {
		t.Fatal("no memory cgroup on this machine")
	}
	hog := func(mib string) *child {
		return startChild(t, s, "hog", func(spec *Spec) { spec.Args, spec.Memory = []string{"hog", mib}, 400<<20 })
	}
	c := hog("700")
	if st := c.wait(t); !st.OOM || st.Signal != unix.SIGKILL || st.Peak < 300<<20 || st.Peak > 401<<20 {
		t.Errorf("700 MiB of 400: %+v", st)
	}
	c = hog("20")
	if got := c.line(t); got != "ready" {
		t.Fatal(got)
	}
	c.Kill()
	if st := c.State(); st.OOM {
		t.Errorf("20 MiB of 400: %+v", st)
	}
}

// Without root, this tests the poller. The shell waits without using the CPU while its child grows.
func TestModesMemoryIsLimitedFromTheStart(t *testing.T) {
	forEachMode(t, anything, func(t *testing.T, s *Sandbox) {
		c := startChild(t, s, "shell", func(spec *Spec) {
			spec.Code, spec.Path, spec.Memory = nil, "/bin/sh", 16<<20
			spec.Args = []string{"sh", "-c", "dd if=/dev/zero bs=64M count=1; exit 3"} // blocks on the full pipe
		})
		st := c.wait(t)
		if !st.OOM || st.Pressure {
			t.Errorf("64 MiB of 16: %+v", st)
		}
		if survived := st.Code == 3; survived != s.LimitsMemory() {
			t.Errorf("the kernel must kill only the child, and the poller all processes: %+v", st)
		}
	})
}

func TestIntegrationShimTakesNoHugePage(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	if _, err := os.Stat("/sys/kernel/mm/transparent_hugepage"); err != nil {
		t.Skip("needs a kernel with transparent huge pages")
	}
	c := startShell(t, newSandbox(t), "true")
	_, script, _ := strings.Cut(read(t, fmt.Sprintf("/proc/%d/smaps", c.shim)), fmt.Sprintf("\n%x-", scriptBase))
	if flags := regexp.MustCompile(`VmFlags:.*`).FindString(script); !strings.Contains(flags, " nh") {
		t.Errorf("the script's memory allows huge pages: %q", flags)
	}
}

func TestModesMemoryIsReported(t *testing.T) {
	forEachMode(t, anything, func(t *testing.T, s *Sandbox) {
		c := startChild(t, s, "hog", func(spec *Spec) { spec.Args = []string{"hog", "50"} })
		if got := c.line(t); got != "ready" {
			t.Fatal(got)
		}
		n, err := c.Memory()
		if err != nil || n < 50<<20 || n > 200<<20 {
			t.Errorf("Memory %d, %v", n, err)
		}
		if peak := c.Peak(); peak < 50<<20 {
			t.Errorf("Peak %d", peak)
		}
		c.Kill()
		if _, err := c.Memory(); !errors.Is(err, os.ErrProcessDone) {
			t.Errorf("Memory after the end: %v", err)
		}
		if peak := c.Peak(); peak < 50<<20 || c.State().Peak != peak {
			t.Errorf("Peak after the end %d", peak)
		}
	})
}

func TestModesCPUTimeIsReported(t *testing.T) {
	forEachMode(t, anything, func(t *testing.T, s *Sandbox) {
		c := startChild(t, s, "spin")
		if got := c.line(t); got != "ready" {
			t.Fatal(got)
		}
		// The child has used 200 ms by its own clock, which can be a tick ahead of what others see.
		if used := c.CPUTime(); used < 180*time.Millisecond || used > 3*time.Second {
			t.Errorf("living: %v", used)
		}
		c.Kill()
		if used := c.CPUTime(); used < 180*time.Millisecond || used > 3*time.Second {
			t.Errorf("dead: %v", used)
		}
	})
}

func TestModesCPUTimeIncludesChildren(t *testing.T) {
	forEachMode(t, anything, func(t *testing.T, s *Sandbox) {
		c := startChild(t, s, "delegate")
		if got := c.line(t); got != "ready" {
			t.Fatal(got)
		}
		if used := c.CPUTime(); used < 180*time.Millisecond {
			t.Errorf("the instance has used %v", used)
		}
	})
}

func TestModesProcessesAreLimited(t *testing.T) {
	forEachMode(t, mode.limitsProcesses, func(t *testing.T, s *Sandbox) {
		r := reportOf[map[string]any](t, s, "forks", func(spec *Spec) { spec.Pids = 40 })
		if n, _ := r["started"].(float64); n < 5 || n > 40 {
			t.Errorf("%v", r)
		}
		if text, _ := r["error"].(string); !strings.Contains(text, unix.EAGAIN.Error()) {
			t.Errorf("%v", r)
		}
	})
}

// startShell runs a script and keeps its instance alive afterwards.
func startShell(t *testing.T, s *Sandbox, script string) *child {
	t.Helper()
	c := startChild(t, s, "shell", func(spec *Spec) {
		spec.Code, spec.Path, spec.Args = nil, "/bin/sh", []string{"sh", "-c", script + "; echo ready; exec sleep 600"}
	})
	if got := c.line(t); got != "ready" {
		t.Fatal(got)
	}
	return c
}

func TestModesFilesAreMeasured(t *testing.T) {
	forEachMode(t, anything, func(t *testing.T, s *Sandbox) {
		c := startShell(t, s, `mkdir d; ln -s /usr d/link; exec 5>deleted
			for f in d/a $TMPDIR/b deleted; do head -c 1048576 /dev/urandom >$f; done; rm deleted`)
		testenv.Poll(t, func() error {
			if n, err := c.fileBytes([]int{c.Pid()}, time.Now()); err != nil || n>>20 != 3 {
				return fmt.Errorf("%d bytes, want 3 MiB: %w", n, err)
			}
			return nil
		})
	})
}

// A cgroup does not count files on a disk.
func TestHomeOnADiskIsBounded(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t.TempDir())
	cfg.RunDir = t.TempDir()
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	p, err := s.Start(t.Context(), Spec{
		Instance: "greedy", Path: "/bin/sh", Memory: 32 << 20,
		Args: []string{"sh", "-c", "for i in 1 2 3 4 5 6; do head -c 8M /dev/urandom >$i; done; sleep 1000"},
	})
	if err != nil {
		t.Fatal(err)
	}
	testenv.Until(t, "the instance is stopped at its limit", func() bool { return p.State().OOM })
}

func TestModesInstancesYieldTheCPU(t *testing.T) {
	forEachMode(t, anything, func(t *testing.T, s *Sandbox) {
		c := startShell(t, s, "true")
		ours, _ := unix.Getpriority(unix.PRIO_PROCESS, 0)
		if theirs, err := unix.Getpriority(unix.PRIO_PROCESS, c.Pid()); err != nil || theirs != max(ours-processNice, 1) {
			t.Errorf("priority %d beside the daemon's %d: %v", theirs, ours, err)
		}
		if dir := s.tree.dirs["cpu"]; dir != "" {
			if shares := strings.TrimSpace(read(t, dir, "cpu.shares")); shares != cpuShares || !slices.Contains(cgroupPids(c.jail.cgroup.dirs["cpu"]), c.Pid()) {
				t.Errorf("the instance is not in a cgroup with %s shares; the tree has %s", cpuShares, shares)
			}
		}
	})
}

func TestModesDescriptorsAreLimited(t *testing.T) {
	forEachMode(t, anything, func(t *testing.T, s *Sandbox) {
		c := startChild(t, s, "shell", func(spec *Spec) {
			spec.Code, spec.Path, spec.NoFile = nil, "/bin/sh", 77
			spec.Args = []string{"sh", "-c", "ulimit -n; ulimit -c"}
		})
		if got := c.output(t); got != "77\n0\n" {
			t.Errorf("limits %q", got)
		}
	})
}

func TestIntegrationTmpIsLimitedAndGone(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	s := newSandbox(t)
	c := startChild(t, s, "shell", func(spec *Spec) {
		spec.Code, spec.Path, spec.TmpSize = nil, "/bin/sh", 1<<20
		spec.Args = []string{"sh", "-c", "dd if=/dev/zero of=/tmp/full bs=64k count=100 2>&1 | grep -c 'No space'; ls /tmp"}
	})
	if got := c.output(t); !strings.HasPrefix(got, "1\n") || !strings.Contains(got, "full") {
		t.Errorf("filling /tmp: %q", got)
	}
	c = startChild(t, s, "shell", func(spec *Spec) {
		spec.Code, spec.Path = nil, "/bin/sh"
		spec.Args = []string{"sh", "-c", "ls /tmp"}
	})
	if got := c.output(t); strings.Contains(got, "full") {
		t.Errorf("/tmp of the next instance: %q", got)
	}
}

func TestManyFilesAreMeasuredLessOften(t *testing.T) {
	t.Parallel()
	const files = 50
	p, now := &Process{sandbox: &Sandbox{}, jail: &jail{dir: t.TempDir()}}, time.Now()
	measure := func(size int, after time.Duration) int64 {
		for i := range files {
			if err := os.WriteFile(fmt.Sprintf("%s/%d", p.Dir(), i), make([]byte, size), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		n, err := p.fileBytes(nil, now.Add(after))
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	first, early, due := measure(0, 0), measure(8192, files*restPerFile-1), measure(8192, files*restPerFile)
	if early != first || due <= first {
		t.Errorf("measured %d bytes, then %d before the next measurement was due, then %d", first, early, due)
	}
}

func TestInstanceMayKeepTheNormalPriority(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t.TempDir())
	cfg.NormalPriority = true
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	ours, _ := unix.Getpriority(unix.PRIO_PROCESS, 0)
	if theirs, err := unix.Getpriority(unix.PRIO_PROCESS, startChild(t, s, "sleep").Pid()); err != nil || theirs != ours {
		t.Errorf("priority %d beside the daemon's %d: %v", theirs, ours, err)
	}
}
