//go:build linux && (amd64 || arm64)

package sandbox

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/test/testenv"
)

// daemonConfig is the Config of a child acting as the daemon. Its arguments give the
// data directory and mode index.
func daemonConfig() (Config, []mode) {
	i, _ := strconv.Atoi(os.Args[2])
	return testConfig(os.Args[1]), modesFor(os.Geteuid())[i:]
}

// must exits a child program on error.
func must[T any](v T, err error) T {
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	return v
}

// childDaemon starts an instance that tries to survive, reports that it has, and waits
// to be killed.
func childDaemon() {
	s := must(newWith(daemonConfig()))
	code := must(os.Open("/proc/self/exe"))
	out, theirs, err := os.Pipe()
	must(out, err)
	p := must(s.start(&Spec{
		Instance: "escape", Code: code, Stdout: theirs, Stderr: os.Stderr,
		Args: []string{"escape", os.Args[3]}, Env: []string{childVariable + "=escape"},
	}, false))
	line := must(bufio.NewReader(out).ReadString('\n'))
	fmt.Printf("%s %s %s\n", strings.TrimSpace(line), s.mode.name, p.Dir())
	<-p.Done()
	fmt.Println("the instance ended by itself")
}

// startDaemon runs a child program outside of any sandbox, in the given mode.
func startDaemon(t *testing.T, program, dataDir string, mode int, more ...string) (*exec.Cmd, *bufio.Reader) {
	t.Helper()
	args := append([]string{dataDir, strconv.Itoa(mode)}, more...)
	cmd := exec.Command("/proc/self/exe", args...)
	cmd.Env = append(os.Environ(), childVariable+"="+program, raceOption)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	return cmd, bufio.NewReader(out)
}

// TestIntegrationNothingSurvivesKillOfDaemon: the child ignores SIGTERM, forks
// twice, starts sessions, closes its descriptors and sheds its mark.
func TestIntegrationNothingSurvivesKillOfDaemon(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	for i, m := range modesFor(os.Geteuid()) {
		if !endsAll(m) {
			continue
		}
		t.Run(strings.ReplaceAll(m.name, " ", "_"), func(t *testing.T) {
			t.Parallel()
			dataDir := t.TempDir()
			token := "escaped-from-" + strconv.Itoa(i) + "-" + strconv.Itoa(os.Getpid())
			cmd, out := startDaemon(t, "daemon", dataDir, i, token)
			line, err := out.ReadString('\n')
			if err != nil || !strings.HasPrefix(line, "ready "+m.name) {
				t.Fatalf("daemon in mode %q printed %q, %v", m.name, line, err)
			}
			// The daemon itself has the token too.
			testenv.Poll(t, func() error {
				if n := len(withToken(token)); n < 3 {
					return fmt.Errorf("%d processes, want daemon, code and lingering grandchild", n)
				}
				return nil
			})
			if err := cmd.Process.Kill(); err != nil {
				t.Fatal(err)
			}
			_ = cmd.Wait()
			if m.namespaces {
				testenv.Poll(t, noneWithToken(token))
			}
			// Without a pid namespace, the next daemon kills the survivors.
			s, err := newWith(testConfig(dataDir), []mode{m})
			if err != nil {
				t.Fatal(err)
			}
			testenv.Poll(t, noneWithToken(token))
			if err := s.Close(); err != nil {
				t.Error(err)
			}
			entries, err := os.ReadDir(dataDir)
			if err != nil || len(entries) > 0 {
				t.Errorf("data directory holds %v, %v", entries, err)
			}
		})
	}
}

// leakReport is a snapshot of the resources that a daemon could leak.
type leakReport struct {
	Descriptors, Children int
	Mounts, Namespace     string
	Cgroups               []string
	Left                  []string
}

func measureLeaks(tree cgroupTree, dataDir string) leakReport {
	var r leakReport
	fds, _ := os.ReadDir("/proc/self/fd")
	r.Descriptors = len(fds)
	r.Children = len((&Process{shim: os.Getpid()}).processes()) - 1
	mounts, _ := os.ReadFile("/proc/self/mountinfo")
	for line := range strings.Lines(string(mounts)) {
		if !strings.Contains(line, " /run/netns") { // other programs run `ip netns add` meanwhile
			r.Mounts += line
		}
	}
	r.Namespace, _ = os.Readlink("/proc/self/ns/mnt")
	for _, dir := range tree.dirs {
		found, _ := filepath.Glob(dir)
		r.Cgroups = append(r.Cgroups, found...)
	}
	r.Left, _ = filepath.Glob(filepath.Join(dataDir, "*"))
	return r
}

// childLeaks starts and stops many instances in every possible way, some concurrently,
// and reports the resources left over.
func childLeaks() {
	cfg, modes := daemonConfig()
	// Run once first, so that lazily opened descriptors are in the baseline.
	must(0, must(newWith(cfg, modes)).Close())
	before := measureLeaks(cgroupTree{}, cfg.DataDir)
	s := must(newWith(cfg, modes))
	code := must(os.Open("/proc/self/exe"))
	var wg sync.WaitGroup
	for i := range 24 {
		wg.Go(func() {
			name := []string{"exit3", "sleep", "escape", "litter"}[i%4]
			spec := Spec{
				Instance: name, Code: code, Args: []string{name, "leak"}, Memory: 256 << 20,
				Env: []string{childVariable + "=" + name, raceOption},
			}
			if i%8 == 1 {
				spec.Path, spec.Code = "/does/not/exist", nil
			}
			p, err := s.start(&spec, false)
			if (err != nil) != (spec.Path != "") {
				fmt.Println("start:", err)
				os.Exit(1)
			}
			if err == nil && i%3 != 0 {
				p.Kill()
			}
		})
	}
	wg.Wait()
	must(0, s.Close())
	_ = code.Close()
	after := measureLeaks(s.tree, cfg.DataDir)
	printReport([]leakReport{before, after})
}

func TestIntegrationNothingLeaks(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	for i, m := range modesFor(os.Geteuid()) {
		t.Run(strings.ReplaceAll(m.name, " ", "_"), func(t *testing.T) {
			t.Parallel()
			_, out := startDaemon(t, "leaks", t.TempDir(), i)
			text, err := io.ReadAll(out)
			if err != nil {
				t.Fatal(err)
			}
			var r []leakReport
			if err := json.Unmarshal(text, &r); err != nil || len(r) != 2 {
				t.Fatalf("%v in %q", err, text)
			}
			before, after := r[0], r[1]
			if after.Descriptors > before.Descriptors {
				t.Errorf("%d descriptors, before %d", after.Descriptors, before.Descriptors)
			}
			if after.Children > 0 {
				t.Errorf("%d children are left", after.Children)
			}
			if after.Mounts != before.Mounts || after.Namespace != before.Namespace {
				t.Errorf("mounts changed from\n%s%s\nto\n%s%s", before.Mounts, before.Namespace, after.Mounts, after.Namespace)
			}
			if len(after.Cgroups) > 0 || len(after.Left) > 0 {
				t.Errorf("left behind: %v %v", after.Cgroups, after.Left)
			}
		})
	}
}

// childDescribe prints the detected features, for tests that run as another user.
func childDescribe() {
	cfg, modes := daemonConfig()
	s := must(newWith(cfg, modes))
	printReport(s.Describe())
	must(0, s.Close())
}

// nobody is the uid for unprivileged tests.
const nobody = 65534

// TestIntegrationUnprivilegedRunsTheSuite reruns this package's tests as the user
// "nobody".
func TestIntegrationUnprivilegedRunsTheSuite(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	out := rerun(t, nobody, nil, "-test.run=^TestModes")
	for _, want := range []string{"--- PASS: TestModes", "user_namespace", "landlock"} {
		if !strings.Contains(out, want) {
			t.Errorf("output lacks %q:\n%s", want, out)
		}
	}
}

// deniedVariable holds the number of a system call that the test binary denies itself.
const deniedVariable = "SANDBOX_TEST_DENIED"

// Ubuntu lets an ordinary user create a user namespace, but mount nothing in it.
func TestIntegrationSuiteSkipsModesThatAreDenied(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	out := rerun(t, nobody, []string{"CI=", fmt.Sprint(deniedVariable, "=", unix.SYS_MOUNT)}, "-test.run=^TestModesDescribe|^TestPassingError")
	for _, want := range []string{"SKIP: TestModesDescribeThemselves/user_namespace", "PASS: TestModesDescribeThemselves/landlock"} {
		if !strings.Contains(out, want) {
			t.Errorf("output lacks %q:\n%s", want, out)
		}
	}
}

// deny makes a system call fail with EPERM in this process and its children.
func deny(call uint32) {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: dataNr},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: call, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EPERM)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	s := newLocalScript()
	s.noNewPrivs()
	s.filter(filter)
	s.steps[len(s.steps)-1].args[1] = unix.SECCOMP_FILTER_FLAG_TSYNC
	must(0, s.run())
}

// rerun runs the test binary as a user and returns its output. It executes the binary by
// descriptor, because its directory is private.
func rerun(t *testing.T, uid int, env []string, flags ...string) string {
	exe, err := os.Open("/proc/self/exe")
	if err != nil {
		t.Fatal(err)
	}
	defer exe.Close()
	dir, err := os.MkdirTemp("", "covey-nobody-")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	if err := os.Chown(dir, uid, uid); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("/proc/self/fd/3", append(flags, "-test.v", "-test.count=1")...)
	cmd.Args[0] = "sandbox.test"
	cmd.Dir = dir
	cmd.Env = append([]string{"TMPDIR=" + dir, "PATH=" + os.Getenv("PATH"), "CI=" + os.Getenv("CI"), "COVEY_INTEGRATION=1", "GOTRACEBACK=all", raceOption}, env...)
	cmd.ExtraFiles = []*os.File{exe}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(uid)}, Pdeathsig: unix.SIGKILL}
	// The death signal comes when this thread ends, so no launcher may take it over.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	return string(out)
}
