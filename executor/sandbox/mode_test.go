//go:build linux && (amd64 || arm64)

package sandbox

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/test/testenv"
)

func TestModesAreOrderedByLevel(t *testing.T) {
	t.Parallel()
	for _, euid := range []int{0, nobody} {
		last := LevelFull
		for _, m := range modesFor(euid) {
			level := m.level(true, true)
			if level > last {
				t.Errorf("user %d: %q has level %v after %v", euid, m.name, level, last)
			}
			if m.uids && euid != 0 || m.userns && euid == 0 {
				t.Errorf("user %d: %q cannot work", euid, m.name)
			}
			last = level
		}
		if last != LevelNone {
			t.Errorf("user %d: the last mode is of level %v", euid, last)
		}
	}
}

func TestLevelNeedsEverythingItPromises(t *testing.T) {
	t.Parallel()
	full := modesFor(0)[0]
	for _, tc := range []struct {
		network, memory bool
		want            Level
	}{{true, true, LevelFull}, {false, true, LevelIsolated}, {true, false, LevelIsolated}} {
		if got := full.level(tc.network, tc.memory); got != tc.want {
			t.Errorf("network %v, memory %v: %v", tc.network, tc.memory, got)
		}
	}
	full.seccomp = false
	if got := full.level(true, true); got != LevelHidden {
		t.Errorf("without filter: %v", got)
	}
}

func TestModesDescribeThemselves(t *testing.T) {
	forEachMode(t, anything, func(t *testing.T, s *Sandbox) {
		d := s.Describe()
		if d.Level != s.Level() {
			t.Errorf("%+v", d)
		}
		if d.Level < LevelFull && len(d.Warnings) == 0 {
			t.Errorf("level %v without a warning", d.Level)
		}
		if d.Level == LevelNone && !strings.Contains(strings.Join(d.Warnings, "\n"), "including its data directory") {
			t.Errorf("warnings %q", d.Warnings)
		}
		clear(d.Warnings)
		if slices.Contains(s.Describe().Warnings, "") {
			t.Error("the description can be changed from outside")
		}
	})
}

// TestIntegrationFallsBackWhenAModeDoesNotWork makes a step of the strongest mode fail.
func TestIntegrationFallsBackWhenAModeDoesNotWork(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	impossible := mode{name: "impossible", userns: true, namespaces: true, uids: true, template: true, seccomp: true}
	s := newSandbox(t, append([]mode{impossible}, modesFor(0)...)...)
	if s.mode.name != modesFor(0)[0].name {
		t.Errorf("chose %q", s.mode.name)
	}
	if len(s.Describe().Warnings) != 1 || !strings.Contains(s.Describe().Warnings[0], "impossible") {
		t.Errorf("warnings %q", s.Describe().Warnings)
	}
	startChild(t, s, "exit3").wait(t)
}

func TestPassingErrorDoesNotLowerTheLevel(t *testing.T) {
	t.Parallel()
	want := newSandbox(t)
	cfg := testConfig(t.TempDir())
	// A file is in the way of the run directory, until the sandbox first logs a failure.
	cfg.RunDir = filepath.Join(t.TempDir(), "run")
	if err := os.WriteFile(cfg.RunDir, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	cfg.Logger = zerolog.New(io.Discard).Hook(zerolog.HookFunc(func(_ *zerolog.Event, _ zerolog.Level, message string) {
		if message == "cannot remove run directory" {
			_ = os.Remove(cfg.RunDir)
		}
	}))
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if s.mode != want.mode || s.Level() != want.Level() {
		t.Errorf("level %v in mode %+v, want %v in %+v", s.Level(), s.mode, want.Level(), want.mode)
	}
}

func TestShortageFailsInsteadOfLoweringTheLevel(t *testing.T) {
	t.Parallel()
	cmd := exec.Command("/proc/self/exe", t.TempDir())
	cmd.Env = []string{childVariable + "=starved", raceOption}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

// shortOfDescriptors creates a sandbox with ever more descriptors. Each attempt must fail
// or reach the full level.
func shortOfDescriptors() {
	var limit unix.Rlimit
	_ = unix.Getrlimit(unix.RLIMIT_NOFILE, &limit)
	isolation := func(descriptors uint64) string {
		_ = unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: descriptors, Max: limit.Max})
		s, err := New(testConfig(filepath.Join(os.Args[1], fmt.Sprint(descriptors))))
		if err != nil {
			return ""
		}
		defer s.Close()
		fmt.Println(descriptors, "descriptors:", s.NetworkProblem(), s.Describe().Warnings)
		return fmt.Sprintf("%v in mode %+v", s.Level(), s.mode)
	}
	want := isolation(limit.Cur)
	for descriptors := uint64(16); descriptors <= 28; descriptors++ {
		if got := isolation(descriptors); got != "" && got != want {
			fmt.Printf("with %d descriptors: %s, want %s\n", descriptors, got, want)
			os.Exit(1)
		}
	}
}

func TestSlotsAreNotSharedWhileInUse(t *testing.T) {
	t.Parallel()
	s := newSlots(Config{DataDir: "/x", UIDBase: 5000, UIDCount: 3})
	seen := map[uint32]bool{}
	for range 3 {
		slot, err := s.take()
		if err != nil || seen[s.uid(slot)] || s.uid(slot) < 5000 || s.uid(slot) > 5002 {
			t.Fatalf("slot %d, user %d, %v", slot, s.uid(slot), err)
		}
		seen[s.uid(slot)] = true
	}
	if _, err := s.take(); err == nil {
		t.Error("a fourth of three")
	}
	s.release(2)
	s.release(0)
	if slot, err := s.take(); slot != 2 || err != nil {
		t.Errorf("got %d, %v; the one given back first is the cleanest", slot, err)
	}
}

func TestRemedyNamesTheSysctlThatIsSet(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct{ file, value, want string }{
		{"user/max_user_namespaces", "0\n", "sysctl user.max_user_namespaces=15000"},
		{"kernel/apparmor_restrict_unprivileged_userns", "1\n", "sysctl kernel.apparmor_restrict_unprivileged_userns=0"},
		{"kernel/apparmor_restrict_unprivileged_userns", "0\n", "seccomp profile"},
	} {
		if got := userNamespaceRemedy(fstest.MapFS{tc.file: {Data: []byte(tc.value)}}); !strings.Contains(got, tc.want) {
			t.Errorf("%s is %q: %s", tc.file, tc.value, got)
		}
	}
}
