//go:build linux && (amd64 || arm64)

package sandbox

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/test/testenv"
)

// imageVariable names the layers of an image that every child gets as its root.
const imageVariable = "SANDBOX_TEST_IMAGE"

var (
	testImage  = &Image{Dir: os.Getenv(imageVariable), Layers: []string{"top", "low"}}
	withImages = testImage.Dir != ""
)

// makeLayers fills $1 for the user $2, with a shell, the libraries of the test binary $3, and
// links that point where privileged steps must not write.
const makeLayers = `cd "$1"; mkdir -p low/data top/data top/etc
	tools=$(for name in sh sleep cat cut dd head rm mkdir ln; do echo /bin/$name; done)
	cp -L --parents $tools $(ldd $tools "$3" | grep -o '\s/[^ ]*' | sort -u) low
	printf low >low/data/file; printf top >top/data/file
	for link in dev proc tmp run etc/hosts etc/resolv.conf; do ln -s /var/task top/$link; done
	chown -hR "$2:$2" .`

// childContainer behaves like a server in an image, once descriptor 3 is closed.
func childContainer() {
	fmt.Println("ready")
	_, _ = os.NewFile(3, "start").Read(make([]byte, 1))
	read := func(path string) string {
		text, _ := os.ReadFile(path)
		return string(text)
	}
	_, listen := net.Listen("tcp", ":80")
	report := map[string]string{
		"uid":       strconv.Itoa(os.Getuid()),
		"file":      read("/data/file"),
		"secret":    read(SecretsDir + "/key"),
		"hosts":     strings.Fields(read("/etc/hosts") + " none")[0],
		"overwrite": outcome(os.WriteFile("/data/file", []byte("changed"), 0)),
		"chown":     outcome(os.Chown("/data/file", 33, 33)),
		"port 80":   outcome(listen),
		"device":    outcome(unix.Mknod("/disk", unix.S_IFBLK, 0x800)),
		"sysctl":    outcome(os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0)),
		"sysrq":     fmt.Sprint(unix.Access("/proc/sysrq-trigger", unix.W_OK) == nil),
		"dev":       fmt.Sprint(os.WriteFile("/dev/planted", nil, 0o644) == nil),
		"old root":  outcome(tryOpen("/proc/self/cwd/" + strings.Repeat("../", 9) + "var/cache/covey")),
		"full":      fmt.Sprint(os.WriteFile("/big", make([]byte, 9<<20), 0o644)),
		"setuid":    outcome(syscall.Setuid(33)),
	}
	printReport(report)
}

// testImageIsAPrivateRoot checks what images expect, and what they must not get.
func testImageIsAPrivateRoot(t *testing.T) {
	forEachMode(t, namespaced, func(t *testing.T, s *Sandbox) {
		testWritableMount(t, s)
		testPreparedMount(t, s)
		testNestedInit(t, s)
		image := testImage
		secret, release, err := s.StageSecrets(map[string][]byte{"key": []byte("hush")})
		if err != nil {
			t.Fatal(err)
		}
		defer release()
		for _, late := range []bool{false, s.CanMount()} {
			start, proceed, _ := os.Pipe()
			c := startChild(t, s, "container", func(spec *Spec) {
				spec.Files, spec.TmpSize, spec.Image, spec.Mounts = []*os.File{start}, 8<<20, image, []Mount{secret}
				if late {
					spec.Image, spec.Mounts, spec.AwaitsImage = nil, nil, true
				}
			})
			if c.line(t); late {
				if err := c.EnterImage(image, secret); err != nil {
					t.Fatal(err)
				}
			}
			ids, _ := os.ReadFile(fmt.Sprintf("/proc/%d/uid_map", c.Pid()))
			if fields := strings.Fields(string(ids)); s.mode.uids && (len(fields) != 6 || fields[1] == "0" || fields[4] == "0") {
				t.Errorf("its users are %q", ids)
			}
			_, _ = start.Close(), proceed.Close()
			got := c.output(t)
			for _, want := range []string{
				`"uid":"0"`, `"file":"top"`, `"secret":"hush"`, `"hosts":"127.0.0.1"`, `"overwrite":"succeeded"`, `"chown":"succeeded"`,
				`"port 80":"succeeded"`, `"setuid":"succeeded"`, `"device":"denied"`, `ip_forward: read-only file system"`, `"sysrq":"false"`, `"dev":"false"`,
				`"old root":"absent"`, "no space left",
			} {
				if !strings.Contains(got, want) {
					t.Errorf("late %v: no %s in %s", late, want, got)
				}
			}
		}
		if text, _ := os.ReadFile(filepath.Join(image.Dir, "top/data/file")); string(text) != "top" {
			t.Errorf("the layer's file has %q", text)
		}
	})
}

// TestIntegrationSuiteRunsInAnImage reruns the tests of all modes with an image as the root
// of every instance, as root and as an ordinary user.
func TestIntegrationSuiteRunsInAnImage(t *testing.T) {
	testenv.Slow(t)
	if withImages {
		testImageIsAPrivateRoot(t)
		return
	}
	t.Parallel()
	testenv.Root(t)
	for _, uid := range []int{0, nobody} {
		dir, err := os.MkdirTemp("", "covey-layers-")
		if err != nil {
			t.Fatal(err)
		}
		defer os.RemoveAll(dir)
		self := fmt.Sprintf("/proc/%d/exe", os.Getpid())
		if out, err := exec.Command("sh", "-ec", makeLayers, "sh", dir, strconv.Itoa(uid), self).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		// These two tests need files of the host.
		out := rerun(t, uid, []string{imageVariable + "=" + dir}, "-test.run=^TestModes|"+t.Name(), "-test.skip=ScriptByDescriptor|ReadPaths")
		if !strings.Contains(out, "--- PASS: "+t.Name()+"/") {
			t.Errorf("the test of images did not run:\n%s", out)
		}
	}
}
