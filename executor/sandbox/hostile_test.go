//go:build linux && (amd64 || arm64)

package sandbox

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestModesHideTheDaemonAndOthers has an instance try to access the resources of the
// daemon and of another instance.
func TestModesHideTheDaemonAndOthers(t *testing.T) {
	forEachMode(t, hides, func(t *testing.T, s *Sandbox) {
		secrets := []string{"admin.token", "ca.key", "blob/sha256"}
		var targets []string
		for _, name := range secrets {
			path := filepath.Join(s.cfg.DataDir, name)
			if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
				t.Fatal(err)
			}
			// Do not rely on file permissions here.
			mode := os.FileMode(0o644)
			if !s.mode.namespaces {
				mode = 0o600
			}
			if err := os.WriteFile(path, []byte("secret"), mode); err != nil {
				t.Fatal(err)
			}
			targets = append(targets, path)
		}
		other := startChild(t, s, "serve", func(spec *Spec) { spec.Env = append(spec.Env, "PASSWORD=of-another-instance") })
		if got := other.line(t); got != "ready" {
			t.Fatal(got)
		}
		targets = append(targets, s.cfg.DataDir, s.runDir, other.Dir(), filepath.Join(other.Dir(), "plugin.sock"),
			"unix:"+filepath.Join(other.Dir(), "plugin.sock"), "/root", "/etc/shadow",
			fmt.Sprintf("pid:%d", other.Pid()), fmt.Sprintf("pid:%d", os.Getpid()))
		for _, pid := range []int{other.Pid(), os.Getpid()} {
			for _, name := range []string{"environ", "mem", "fd/0", "root", "cwd/plugin.sock"} {
				targets = append(targets, fmt.Sprintf("/proc/%d/%s", pid, name))
			}
		}
		if s.mode.landlock {
			targets = append(targets, "/proc", fmt.Sprintf("/proc/%d/cmdline", os.Getpid()))
		}
		r := reportOf[spyReport](t, s, "spy", func(spec *Spec) { spec.Args = append([]string{"spy"}, targets...) })
		for target, what := range r.Attempts {
			if what == "succeeded" && !harmless(s, target, r) {
				t.Errorf("%s: %s", target, what)
			}
		}
		if strings.Contains(r.Environs, "PASSWORD") || strings.Contains(r.Environs, "PATH=") {
			t.Errorf("read environments of others: %q", r.Environs)
		}
		if s.mode.namespaces && (r.Processes != 2 || r.Pid != 2 || r.Hostname != Hostname) {
			t.Errorf("sees %d processes, is number %d on %q", r.Processes, r.Pid, r.Hostname)
		}
		if s.mode.uids && !withImages && (r.UID < int(s.cfg.UIDBase) || r.GID != r.UID || r.UID == int(s.slots.uid(other.jail.slot))) {
			t.Errorf("user %d, group %d", r.UID, r.GID)
		}
	})
}

// The host's key directory refuses strangers, so a missing file shows that it is covered.
func TestModesHideTheMachinesTLSKeys(t *testing.T) {
	forEachMode(t, func(m mode) bool { return m.userns }, func(t *testing.T, s *Sandbox) {
		const key = "/etc/ssl/private/missing.key"
		r := reportOf[spyReport](t, s, "spy", func(spec *Spec) { spec.Args = []string{"spy", key} })
		if got := r.Attempts[key]; got != "absent" {
			t.Errorf("%s: %s", key, got)
		}
	})
}

// harmless reports whether a reachable target is the instance's own. In a pid
// namespace, low pids are its own processes. If the data directory is in /tmp, it sees
// the empty parents of its private directory.
func harmless(s *Sandbox, target string, r spyReport) bool {
	if s.mode.landlock && !s.mode.uids && landlockABI() < landlockUnixABI && strings.HasPrefix(target, "unix:") {
		return true // the gap that Describe warns of
	}
	own := strings.HasPrefix(r.Dir, target+"/")
	return s.mode.namespaces && (own || target == fmt.Sprintf("pid:%d", r.Pid) || strings.HasPrefix(target, "/proc/2/"))
}

func TestModesNetworkIsLoopbackOnly(t *testing.T) {
	forEachMode(t, namespaced, func(t *testing.T, s *Sandbox) {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		abstract := "covey-test-" + s.id
		al, err := net.Listen("unix", "@"+abstract)
		if err != nil {
			t.Fatal(err)
		}
		defer al.Close()
		targets := []string{"spy", "tcp:" + l.Addr().String(), "unix:@" + abstract}
		r := reportOf[spyReport](t, s, "spy", func(spec *Spec) { spec.Args = targets })
		for _, target := range targets[1:] {
			if r.Attempts[target] == "succeeded" {
				t.Errorf("reached %s of the host", target)
			}
		}
		if strings.Join(r.Interfaces, " ") != "lo" {
			t.Errorf("interfaces %v", r.Interfaces)
		}
		shared := s.mode
		shared.hostNetwork = true
		r = reportOf[spyReport](t, newSandbox(t, shared), "spy", func(spec *Spec) { spec.Args, spec.Image = targets, nil })
		for _, target := range targets[1:] {
			if r.Attempts[target] != "succeeded" {
				t.Errorf("with the host's network, %s: %s", target, r.Attempts[target])
			}
		}
	})
}

// TestModesLoopbackIsPrivate runs two instances that listen on the same name.
func TestModesLoopbackIsPrivate(t *testing.T) {
	forEachMode(t, namespaced, func(t *testing.T, s *Sandbox) {
		for range 2 {
			c := startChild(t, s, "abstract", func(spec *Spec) { spec.Args = []string{"abstract", "same-name"} })
			if got := c.line(t); got != "ready" {
				t.Error(got)
			}
		}
	})
}

func TestModesFilterRefuses(t *testing.T) {
	forEachMode(t, func(m mode) bool { return m.seccomp }, func(t *testing.T, s *Sandbox) {
		r := reportOf[map[string]string](t, s, "forbidden")
		for call, what := range r {
			want := "denied"
			switch call {
			case "sock_diag":
				want = unix.EAFNOSUPPORT.Error()
			case "clone3", "io_uring":
				want = unix.ENOSYS.Error()
			case "clone user", "bpf", "keyctl", "tiocsti":
				want = unix.EPERM.Error()
			}
			if what != want {
				t.Errorf("%s: %s, want %s", call, what, want)
			}
		}
	})
}

func TestModesMaskProc(t *testing.T) {
	forEachMode(t, namespaced, func(t *testing.T, s *Sandbox) {
		r := reportOf[map[string]int](t, s, "proc")
		if r["version"] == 0 || r["interrupts"]+r["kallsyms"]+r["cmdline"] != 0 || r["sys flags"]&unix.ST_RDONLY == 0 {
			t.Errorf("%v", r)
		}
	})
}

func TestModesDaemonIsNotDumpable(t *testing.T) {
	forEachMode(t, anything, func(t *testing.T, _ *Sandbox) {
		if dumpable, err := unix.PrctlRetInt(unix.PR_GET_DUMPABLE, 0, 0, 0, 0); dumpable != 0 || err != nil {
			t.Errorf("dumpable is %d, %v", dumpable, err)
		}
	})
}

func TestModesProcessOneIsOutOfReach(t *testing.T) {
	forEachMode(t, namespaced, func(t *testing.T, s *Sandbox) {
		r := reportOf[map[string]string](t, s, "suicide")
		if r["trace 1"] == "succeeded" || r["mem 1"] == "succeeded" {
			t.Errorf("process 1 can be taken over: %v", r)
		}
	})
}

func TestModesOrphansAreReaped(t *testing.T) {
	forEachMode(t, namespaced, func(t *testing.T, s *Sandbox) {
		r := reportOf[map[string]int](t, s, "orphans")
		if r["living"] != 2 || r["zombies"] != 0 {
			t.Errorf("%v", r)
		}
	})
}

func TestModesChildrenReadProcSelf(t *testing.T) {
	forEachMode(t, func(m mode) bool { return m.landlock }, func(t *testing.T, s *Sandbox) {
		c := startChild(t, s, "sh", func(spec *Spec) {
			spec.Code, spec.Path, spec.ReadProc = nil, "/bin/sh", true
			spec.Args = []string{"sh", "-c", `exec 2>/dev/null; (: </proc/self/status) && echo own; (: </proc/$PPID/environ) && echo daemon`}
		})
		if got := c.output(t); got != "own\n" {
			t.Errorf("a child could read %q, want only its own files", got)
		}
	})
}

func TestModesProcSelfIsPinned(t *testing.T) {
	forEachMode(t, func(m mode) bool { return m.landlock }, func(t *testing.T, s *Sandbox) {
		c := startChild(t, s, "sleep")
		held, err := c.procDir.Stat()
		if dir, _ := os.Stat(fmt.Sprintf("/proc/%d", c.Pid())); !os.SameFile(held, dir) {
			t.Errorf("the daemon does not hold the directory open: %v", err)
		}
	})
}
