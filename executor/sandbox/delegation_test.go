//go:build linux && (amd64 || arm64)

package sandbox

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/test/testenv"
)

func TestPlacementFollowsFromThePath(t *testing.T) {
	t.Parallel()
	const (
		service  = "/system.slice/covey.service"
		user     = "/user.slice/user-1000.slice"
		session  = user + "/session-3.scope"
		terminal = user + "/user@1000.service/app.slice/vte-spawn-1.scope"
	)
	for path, want := range map[string]placement{
		"/":                       {base: "/", slice: "/"},
		"/covey-daemon":           {base: "/", slice: "/"},
		"/docker/abc":             {base: "/docker/abc", slice: "/"},
		service:                   {base: service, unit: service, slice: "/system.slice"},
		service + "/covey-daemon": {base: service, unit: service, slice: "/system.slice"},
		service + "/main":         {base: service + "/main", unit: service, slice: "/system.slice"},
		session:                   {base: session, unit: session, slice: user, login: true},
		terminal:                  {base: terminal, unit: terminal, slice: user, login: true},
	} {
		if got := placementOf(path); got != want {
			t.Errorf("%s: got %+v, want %+v", path, got, want)
		}
	}
}

func TestCgroupOfOthersIsLeftAlone(t *testing.T) {
	t.Parallel()
	for path, cause := range map[string]string{
		"system.slice/cron.service":  "has not delegated the cgroup of cron.service",
		"user.slice/session-1.scope": "session-1.scope",
		"sshd":                       "also holds other programs",
	} {
		root := t.TempDir()
		dir := filepath.Join(root, path)
		fakeV2(t, dir, map[string]string{"cgroup.controllers": "memory\n", "cgroup.subtree_control": "", "cgroup.procs": "1\n2\n", "memory.max": "4096\n"})
		_, err := claimCgroup(cgroupMount{version: 2, root: root, dir: dir})
		if err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("%s: %v", path, err)
		}
		if got := read(t, dir, "cgroup.subtree_control"); got != "" {
			t.Errorf("%s hands down %q", path, got)
		}
	}
}

// cgroupReport says where a daemon has ended up.
type cgroupReport struct {
	Description
	Cgroup  string
	Memory  int64 // the lowest limit above it
	Altered bool  // the cgroup in which it started has children or hands down controllers
}

func childCgroup() {
	start := must(cgroupMounts())[0].dir
	dir := must(os.MkdirTemp("", "covey-cgroup-"))
	defer os.RemoveAll(dir)
	s := must(New(testConfig(dir)))
	defer s.Close()
	children, _ := filepath.Glob(start + "/*/cgroup.type")
	controllers := must(os.ReadFile(start + "/cgroup.subtree_control"))
	printReport(cgroupReport{
		Description: s.Describe(), Cgroup: must(cgroupMounts())[0].dir, Memory: budget.Memory(os.DirFS("/")),
		Altered: len(children) > 0 || len(bytes.TrimSpace(controllers)) > 0,
	})
}

// TestIntegrationRootGetsACgroupUnderSystemd starts two daemons at once from a shell that stays.
func TestIntegrationRootGetsACgroupUnderSystemd(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	for _, path := range []string{"/run/systemd/system", cgroupDir + "/cgroup.controllers"} {
		if _, err := os.Stat(path); err != nil {
			t.Skip("needs systemd and cgroup v2; `make test-vm` runs it")
		}
	}
	const (
		limit   = 512 << 20
		service = "--pipe -p MemoryMax=512M"
		login   = "--scope --slice user.slice"
		remount = "umount " + cgroupDir + "; mount -t cgroup2 none " + cgroupDir + "; mount -t tmpfs none /run;"
	)
	for _, tc := range []struct {
		name, flags, setup string
		cgroup, problem    string
		altered            bool
	}{
		{name: "unit", flags: service + " -p Delegate=yes", cgroup: `\.service/covey-daemon$`, altered: true},
		{name: "unit without delegation", flags: service, cgroup: `\.service$`, problem: "has not delegated"},
		{name: "login", flags: login, cgroup: `/user\.slice/covey-\d+\.scope/covey-daemon$`},
		{name: "login with a limit", flags: login + " -p MemoryMax=512M", cgroup: `/run-.*\.scope$`, problem: "would escape its memory.max"},
		{name: "container", flags: service + " -p Delegate=yes unshare --cgroup --mount", setup: remount, cgroup: `/cgroup/covey-daemon$`, altered: true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			script := fmt.Sprintf("%s export %s=cgroup; /proc/%d/exe & /proc/%[3]d/exe; wait", tc.setup, childVariable, os.Getpid())
			cmd := exec.CommandContext(t.Context(), "systemd-run", append(strings.Fields("--quiet --collect "+tc.flags), "sh", "-ec", script)...)
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			reports, altered := json.NewDecoder(bytes.NewReader(out)), false
			for range 2 {
				var r cgroupReport
				if err := reports.Decode(&r); err != nil {
					t.Fatalf("%v in %s", err, out)
				}
				altered = altered || r.Altered
				if (r.Level == LevelFull) != (tc.problem == "") || !strings.Contains(fmt.Sprint(r.Warnings), tc.problem) {
					t.Errorf("level %v with warnings %q", r.Level, r.Warnings)
				}
				if !regexp.MustCompile(tc.cgroup).MatchString(r.Cgroup) {
					t.Errorf("the daemon is in %s, want %s", r.Cgroup, tc.cgroup)
				}
				if strings.Contains(tc.flags, "MemoryMax") && r.Memory != limit {
					t.Errorf("the daemon may use %d bytes, want %d", r.Memory, limit)
				}
			}
			if altered != tc.altered {
				t.Errorf("the shell's cgroup was altered: %v, want %v", altered, tc.altered)
			}
		})
	}
}
