//go:build linux && (amd64 || arm64)

package sandbox

import (
	"errors"
	"io"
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
	start := func() (c *child, conn *net.UnixConn, spawner *os.File) {
		first, err1 := initproc.SocketPair()
		second, err2 := initproc.SocketPair()
		conn, err3 := initproc.Conn(first[0])
		if err := errors.Join(err1, err2, err3); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _, _ = conn.Close(), second[0].Close() })
		c = startChild(t, s, "sleep", func(spec *Spec) {
			spec.Code, spec.Path, spec.Args, spec.Init, spec.Spawner = nil, "/bin/sleep", []string{"sleep", "1000"}, first[1], second[1]
			spec.Files = []*os.File{os.Stdin} // a runtime has files, so the spawner finds descriptor 4 free
		})
		_, _ = first[1].Close(), second[1].Close()
		return c, conn, second[0]
	}
	const script = `echo $(cat /proc/1/comm) $PWD $A $(cat /proc/keys /proc/cmdline) /proc/self/fd/[4-9] /proc/self/fd/?? $(cat /proc/$$/status); [ $$ != 1 ] || sleep 1000; exit`
	program, missing := &initproc.Program{Path: "/bin/sh", Dir: "/data", Args: []string{"sh", "-c", script}, Env: []string{"A=12345678"}}, &initproc.Program{Path: "/missing", Dir: "/"}
	check := func(got string, more ...string) {
		t.Helper()
		for _, want := range append(more, "sh /data 12345678 /proc/self/fd/[4-9] /proc/self/fd/?? Name:", "Uid: 0 0 0 0", "NoNewPrivs: 1 Seccomp: 2", "CapEff: 00000000000005fb CapBnd: 00000000000005fb") {
			if !strings.Contains(got, want) {
				t.Errorf("no %q in %q", want, got)
			}
		}
	}
	c, conn, socket := start()
	if err := program.Start(conn); err != nil {
		t.Fatal(err)
	}
	check(c.line(t), " Pid: 1 ")

	spawner, err := initproc.NewSpawner(socket)
	r, w, other := os.Pipe()
	if err := errors.Join(err, other); err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer spawner.Close()
	if _, err := spawner.Start(missing, w, testenv.Timeout); !errors.Is(err, unix.ENOENT) {
		t.Errorf("a missing program beside process 1: %v", err)
	}
	if _, err := spawner.Start(program, w, testenv.Timeout); errors.Join(err, w.Close()) != nil {
		t.Fatal(err)
	}
	got, _ := io.ReadAll(r)
	check(string(got), " PPid: 0 ")

	if _, conn, _ = start(); !errors.Is(missing.Start(conn), unix.ENOENT) {
		t.Error("a missing program is not reported")
	}
}

func TestIntegrationScratchIsOnDiskAndBounded(t *testing.T) {
	testenv.Slow(t)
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
