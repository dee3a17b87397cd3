//go:build linux && (amd64 || arm64)

package sandbox

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/internal/initproc"
	"github.com/covey-dev/covey/test/testenv"
)

// runShell returns the output of a shell script.
func runShell(t *testing.T, s *Sandbox, script string, change func(*Spec)) string {
	t.Helper()
	return startChild(t, s, "shell", change, func(spec *Spec) {
		spec.Code, spec.Path, spec.Args = nil, "/bin/sh", []string{"sh", "-c", script}
	}).output(t)
}

func TestModesSysShowsCPUsAndTheOwnLimit(t *testing.T) {
	forEachMode(t, namespaced, func(t *testing.T, s *Sandbox) {
		want := read(t, "/sys/devices/system/cpu", "online")
		if s.ShowsMemoryLimit() {
			want += "67108864\n"
		}
		got := runShell(t, s, `exec 2>/dev/null; cd /sys; cat devices/system/cpu/online
			for limit in fs/cgroup/memory.max fs/cgroup/memory/memory.limit_in_bytes; do echo 1G >$limit; cat $limit; done
			mkdir planted fs/cgroup/planted fs/cgroup/memory/planted; echo */planted planted* */*/planted */*/*/planted`, func(spec *Spec) { spec.Memory = 64 << 20 })
		if want += "*/planted planted* */*/planted */*/*/planted\n"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// testWritableMount runs with the tests of images, because it needs as much of the machine.
func testWritableMount(t *testing.T, s *Sandbox) {
	code := t.TempDir()
	if err := errors.Join(os.Chmod(code, 0o755), os.Mkdir(code+"/lib", 0o755), os.WriteFile(code+"/lib/file", []byte("old\n"), 0o644)); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		got := runShell(t, s, `cd /var/task; echo new >>lib/file; mkdir lib/cache; cat lib/file; head -c 2M /dev/zero 2>&1 >big | grep -o 'No space'; ls -A /tmp | grep overlay`,
			func(spec *Spec) {
				spec.Image, spec.TmpSize, spec.Mounts = nil, 1<<20, []Mount{{Source: code, Target: TaskDir, Writable: true}}
			})
		if got != "old\nnew\nNo space\n" {
			t.Errorf("got %q", got)
		}
	}
}

// testPreparedMount checks that a mount uses the prepared namespace, and that an unused one is closed.
func testPreparedMount(t *testing.T, s *Sandbox) {
	if !s.CanMount() || !s.mode.uids {
		return
	}
	code := t.TempDir()
	if err := os.WriteFile(code+"/file", []byte("old "), 0o600); err != nil {
		t.Fatal(err)
	}
	const script = `until [ -w /var/task/file ]; do sleep 0.01; done; echo new >>/var/task/file; cat /var/task/file; exec sleep 1000`
	c := startChild(t, s, "shell", func(spec *Spec) {
		spec.Image, spec.Code, spec.Path, spec.Args = nil, nil, "/bin/sh", []string{"sh", "-c", script}
	})
	prepare := func() (closed func() bool) {
		c.PrepareWritable()
		users := c.jail.owners.Load()
		return func() bool { _, err := users.Stat(); return errors.Is(err, os.ErrClosed) }
	}
	used := prepare()
	if err := c.Mount(Mount{Source: code, Target: TaskDir, Writable: true}); err != nil || !used() {
		t.Fatalf("the mount has used the namespace: %v, with error %v", used(), err)
	}
	if got := c.line(t); got != "old new" {
		t.Errorf("got %q", got)
	}
	closed := prepare()
	c.Kill()
	testenv.Until(t, "the unused namespace is closed", closed)
}

// testNestedInit plays the part of the runtime from outside.
func testNestedInit(t *testing.T, s *Sandbox) {
	start := func(program initproc.Program) (string, error) {
		pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		ours, theirs := os.NewFile(uintptr(pair[0]), "runtime"), os.NewFile(uintptr(pair[1]), "init")
		conn, err := net.FileConn(ours)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		c := startChild(t, s, "sleep", func(spec *Spec) {
			spec.Code, spec.Path, spec.Args, spec.Init = nil, "/bin/sleep", []string{"sleep", "1000"}, theirs
		})
		_, _ = ours.Close(), theirs.Close()
		if err := program.Start(conn.(*net.UnixConn)); err != nil {
			return "", err
		}
		return c.line(t), nil
	}
	const script = `echo $$ $(cat /proc/1/comm) $PWD $A $(cat /proc/keys /proc/cmdline) /proc/1/fd/[4-9] /proc/1/fd/?? $(cat /proc/1/status)`
	got, err := start(initproc.Program{Path: "/bin/sh", Dir: "/data", Args: []string{"sh", "-c", script}, Env: []string{"A=12345678"}})
	for _, want := range []string{"1 sh /data 12345678 /proc/1/fd/[4-9] /proc/1/fd/?? Name:", "Uid: 0 0 0 0", "NoNewPrivs: 1 Seccomp: 2", "CapEff: 00000000000005fb CapBnd: 00000000000005fb"} {
		if err != nil || !strings.Contains(got, want) {
			t.Errorf("no %q in %q: %v", want, got, err)
		}
	}
	if _, err := start(initproc.Program{Path: "/missing", Dir: "/"}); !errors.Is(err, unix.ENOENT) {
		t.Errorf("a missing program: %v", err)
	}
}

func TestIntegrationScratchIsOnDiskAndBounded(t *testing.T) {
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "/sbin/mkfs.ext4")
	s := newSandbox(t)
	got := runShell(t, s, `head -c 64M /dev/zero >/tmp/a && echo fits; head -c 16M /dev/zero 2>&1 >/tmp/b | grep -o 'No space'; ls -A /tmp`,
		func(spec *Spec) { spec.Memory, spec.Scratch = 48<<20, 64<<20 })
	if got != "fits\nNo space\na\nb\n" {
		t.Errorf("got %q", got)
	}
	if _, err := s.Start(t.Context(), Spec{Instance: "greedy", Path: "/bin/true", Scratch: 1 << 60}); err == nil || !strings.Contains(err.Error(), "lower scratch") {
		t.Errorf("a disk larger than the node's: %v", err)
	}
	testenv.Until(t, "the disks are released", func() bool {
		files, _ := filepath.Glob("/sys/block/loop*/loop/backing_file")
		for _, file := range files {
			if path, _ := os.ReadFile(file); strings.Contains(string(path), s.cfg.DataDir) {
				return false
			}
		}
		return s.scratch.Load() == 0
	})
}
