package vm

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

// tooSlow takes most of an hour under emulation, so it is left to TestVMSlowExecutorTests, as is Node.js.
const tooSlow = "SuiteRunsInAnImage|UnprivilegedRunsTheSuite|RuntimesConformance"

const (
	noUserNamespaces = "sudo sysctl user.max_user_namespaces=0"
	noNodeJS         = "sudo rm /usr/bin/node /usr/bin/nodejs"
)

// withCheckout returns a guest that has parts of the checkout in /opt/covey. It has no Go
// toolchain, so it also gets the test binaries and their programs.
func withCheckout(t *testing.T, slowdown int) *guest {
	g := newGuest(t, slowdown)
	g.mib = 4096
	g.powerOn()
	built, dir := filepath.Dir(given(t, "COVEY_TEST_PROGRAMS")), t.TempDir()
	shell(t, `tar -cf "$1/covey.tar" -C "$2" executor plugins test/fixtures scripts/demo -C "$3" programs tests`, dir, root, built)
	g.awaitLogin()
	g.run(`sudo install -d -o admin /opt/covey; cd /opt/covey; curl -fsS ` + publish(t, dir) + `covey.tar | tar -x
		mkdir -p bin build/functions; ln programs/cmd/covey/covey bin; ln programs/plugins/examples/thumbnail/{thumbnail,album/album} build/functions`)
	return g
}

func TestVMDemo(t *testing.T) {
	g := withCheckout(t, 2*clusterSlowdown) // its nodes share one processor
	g.run(noNodeJS)
	expectPart(t, "the demo passes for an ordinary user", g.run("PHOTOS=30 /opt/covey/scripts/demo"), "has its own thumbnail")
	g.run(noUserNamespaces)
	expectPart(t, "also without user namespaces, which it says", g.run("PHOTOS=30 /opt/covey/scripts/demo 2>&1"), "user.max_user_namespaces")
}

func TestVMExecutor(t *testing.T) {
	t.Parallel()
	for _, as := range []struct{ name, before, sudo, skip string }{
		{name: "root", sudo: "sudo", skip: "^TestSoak|" + tooSlow},
		{name: "user", skip: "^Test(Soak|Integration)"},
		{name: "user without user namespaces", before: noUserNamespaces, skip: "^Test(Soak|Integration)"},
	} {
		t.Run(as.name, func(t *testing.T) {
			g := withCheckout(t, realTime)
			g.run(noNodeJS + "\n" + as.before)
			for _, pkg := range strings.Fields(shell(t, `cd "$1"; find executor -name '*_test.go' -printf '%h\n' | sort -u`, root)) {
				t.Run(filepath.Base(pkg), func(t *testing.T) {
					g.test(t, as.sudo, pkg, "-test.skip '"+as.skip+"'")
				})
			}
		})
	}
}

// TestVMSlowExecutorTests runs, as root, what TestVMExecutor leaves out or lacks the programs for.
func TestVMSlowExecutorTests(t *testing.T) {
	if !testenv.Soak() {
		t.Skip("COVEY_SOAK is not set")
	}
	dir := t.TempDir()
	shell(t, `tar -cf "$1/umoci.tar" "$(command -v umoci)" /usr/local/share/covey-test/images || { echo run scripts/install-test-deps first; exit 1; }`, dir)
	g := withCheckout(t, clusterSlowdown)
	g.run("curl -fsS " + publish(t, dir) + "umoci.tar | sudo tar -x -C /")
	for _, slow := range []struct{ pkg, tests string }{
		{"executor/image", "AsUmoci"},
		{"executor", "RuntimesConformance/^python"},
		{"executor", "RuntimesConformance/^nodejs"},
		{"executor", "RuntimesConformance/^(exec|http)"},
		{"executor", "RuntimesConformance/^lambda"},
		{"executor", "RuntimesConformance/^wasm"},
		{"executor", "^TestCrashesLeaveNothingBehind"},
		{"executor/sandbox", "UnprivilegedRunsTheSuite"},
		{"executor/sandbox", "SuiteRunsInAnImage"},
	} {
		t.Run(slow.tests, func(t *testing.T) { g.test(t, "sudo", slow.pkg, "-test.run '"+slow.tests+"'") })
	}
}

// test runs the tests of a package in a guest from withCheckout.
func (g *guest) test(t *testing.T, sudo, pkg, flags string) {
	out, err := g.try("cd /opt/covey/" + pkg + "; " + sudo + " env COVEY_INTEGRATION=1 COVEY_TEST_PROGRAMS=/opt/covey/programs /opt/covey/tests/" +
		filepath.Base(pkg) + ".test -test.v -test.parallel 2 " + flags)
	check(t, err)
	t.Logf("%d tests and subtests passed, and %d were skipped, among them %s", strings.Count(out, "--- PASS"), strings.Count(out, "--- SKIP"),
		regexp.MustCompile(`(?m)^--- SKIP: \w+`).FindAllString(out, -1))
}
