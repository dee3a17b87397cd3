//go:build linux && (amd64 || arm64)

package sandbox

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/internal/integrity"
	"github.com/covey-dev/covey/test/testenv"
)

func TestUnreadableNoteIsReportedAndHarmless(t *testing.T) {
	t.Parallel()
	for name, text := range map[string]string{
		"garbage": "{", "empty": "", "relative": `{"run_dir":"../precious"}`, "without directory": `{}`,
	} {
		cfg := DefaultConfig()
		var log bytes.Buffer
		cfg.DataDir, cfg.Logger = filepath.Join(t.TempDir(), "data"), zerolog.New(&log)
		precious := filepath.Join(filepath.Dir(cfg.DataDir), "precious")
		for _, dir := range []string{cfg.DataDir, precious} {
			if err := os.Mkdir(dir, 0o700); err != nil {
				t.Fatal(err)
			}
		}
		if err := os.WriteFile(filepath.Join(cfg.DataDir, leftoverFile), integrity.Seal([]byte(text)), 0o600); err != nil {
			t.Fatal(err)
		}
		s, err := New(cfg)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
		if _, err := os.Stat(precious); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if !strings.Contains(log.String(), "cannot read") {
			t.Errorf("%s: log says %s", name, log.String())
		}
	}
}

// TestIntegrationOrphansOfDeadDaemonsAreRemoved wipes a killed daemon's data directory,
// so that only another daemon can clean up. A run directory that is still in use must
// be spared.
func TestIntegrationOrphansOfDeadDaemonsAreRemoved(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	start := func(kind string) (*exec.Cmd, string, string) {
		dataDir := filepath.Join(t.TempDir(), "data")
		cmd, out := startDaemon(t, "daemon", dataDir, 0, "orphan-"+kind+strconv.Itoa(os.Getpid()))
		line, err := out.ReadString('\n')
		if err != nil || !strings.HasPrefix(line, "ready") {
			t.Fatalf("daemon printed %q, %v", line, err)
		}
		note, err := readLeftovers(filepath.Join(dataDir, leftoverFile))
		if err != nil || len(note.Cgroups) == 0 {
			t.Fatalf("note %+v, %v", note, err)
		}
		return cmd, note.RunDir, note.Cgroups[0]
	}
	dead, deadRun, deadCgroup := start("dead")
	_, livingRun, livingCgroup := start("living")
	if err := dead.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = dead.Wait()
	// The last children may hold the lock for a moment.
	testenv.Poll(t, func() error {
		newSandbox(t)
		for _, path := range []string{deadRun, deadCgroup} {
			if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
				return fmt.Errorf("%s is left: %w", path, err)
			}
		}
		return nil
	})
	for _, path := range []string{livingRun, livingCgroup} {
		if _, err := os.Stat(path); err != nil {
			t.Errorf("of a living daemon: %v", err)
		}
	}
}

// Another daemon that is scanning for orphans may hold the lock of a run directory
// while it is being created.
func TestOrphanScanDoesNotBlockStartup(t *testing.T) {
	t.Parallel()
	s := &Sandbox{runDir: t.TempDir()}
	if err := os.WriteFile(filepath.Join(s.runDir, lockFile), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	other, err := tryLock(s.runDir)
	if err != nil {
		t.Fatal(err)
	}
	time.AfterFunc(50*time.Millisecond, func() { _ = other.Close() })
	if err := s.lockRunDir(); err != nil || s.lock == nil {
		t.Fatalf("lock %v, %v", s.lock, err)
	}
	if err := s.lock.Close(); err != nil {
		t.Error(err)
	}
}

func TestSandboxTakesARunDir(t *testing.T) {
	t.Parallel()
	cfg := DefaultConfig()
	cfg.DataDir, cfg.RunDir = t.TempDir(), t.TempDir()
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	c := startChild(t, s, "sleep")
	if !strings.HasPrefix(c.Dir(), cfg.RunDir+"/covey-") {
		t.Errorf("private directory %s", c.Dir())
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if entries, err := os.ReadDir(cfg.RunDir); err != nil || len(entries) > 0 {
		t.Errorf("RunDir holds %v, %v", entries, err)
	}
}

func TestSocketPathsStayShort(t *testing.T) {
	t.Parallel()
	cfg := DefaultConfig()
	cfg.DataDir = filepath.Join(t.TempDir(), strings.Repeat("long/", 30))
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	c := startChild(t, s, "serve")
	if got := c.line(t); got != "ready" {
		t.Errorf("in %s: %s", c.Dir(), got)
	}
}

func TestKillProcessesSparesOthers(t *testing.T) {
	t.Parallel()
	start := func(env string) *exec.Cmd {
		cmd := exec.Command("/bin/sleep", "1000")
		cmd.Env = []string{env}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			_ = cmd.Process.Kill()
			_ = cmd.Wait()
		})
		return cmd
	}
	mark := "SANDBOX_TEST_MARK=" + filepath.Base(t.TempDir()) + t.Name()
	marked, other := start(mark+":1/"), start(mark+"x")
	// Start returns during exec, before the kernel has set up the environment.
	testenv.Until(t, "both have their marks", func() bool { return hasEnv(marked.Process.Pid, mark) && hasEnv(other.Process.Pid, mark) })
	if !killProcesses(func(pid int) bool { return hasEnv(pid, mark+":") }) {
		t.Error("found nothing to end")
	}
	err := marked.Wait()
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.String() != "signal: killed" {
		t.Errorf("the marked process: %v", err)
	}
	if err := other.Process.Signal(unix.Signal(0)); err != nil {
		t.Errorf("the other process: %v", err)
	}
	if killProcesses(func(pid int) bool { return hasEnv(pid, mark+":") }) {
		t.Error("found the dead again")
	}
}

func TestProcessesAreKnownByUser(t *testing.T) {
	t.Parallel()
	if !ownedBy(os.Getpid(), uint32(os.Getuid())) || ownedBy(os.Getpid(), uint32(os.Getuid())+1) || ownedBy(1<<30, 0) {
		t.Error("ownedBy is wrong about this process")
	}
}

func TestRestartWaitsForASlowCleanupButNotForARunningDaemon(t *testing.T) {
	t.Parallel()
	const unusedPID = 1 << 30
	for pid, want := range map[int]error{unusedPID: nil, os.Getpid(): syscall.EWOULDBLOCK} {
		testenv.FakeTime(t, func(t *testing.T) {
			dir := t.TempDir()
			if err := os.WriteFile(filepath.Join(dir, lockFile), []byte(strconv.Itoa(pid)), 0o600); err != nil {
				t.Fatal(err)
			}
			held, err := tryLock(dir)
			if err != nil {
				t.Fatal(err)
			}
			defer held.Close()
			fd := int(held.Fd())
			defer time.AfterFunc(2*lockWaitRunning, func() { _ = syscall.Flock(fd, syscall.LOCK_UN) }).Stop()
			lock, err := waitLock(dir)
			_ = lock.Close()
			if !errors.Is(err, want) {
				t.Errorf("daemon %d: got %v, want %v", pid, err, want)
			}
		})
	}
}
