package vm

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// tooSlow would take most of an hour under emulation. Two of these tests only repeat the sandbox's
// suite, and the third concerns the runtimes, not the machine. Node.js is left out for the same reason.
const tooSlow = "SuiteRunsInAnImage|UnprivilegedRunsTheSuite|RuntimesConformance"

const noUserNamespaces = "sudo sysctl user.max_user_namespaces=0"

// withCheckout returns a guest that has parts of the checkout in /opt/covey. It has no Go
// toolchain, so it also gets the test binaries and their programs.
func withCheckout(t *testing.T, slowdown int) *guest {
	g := newGuests(t, 1, slowdown)[0]
	g.mib = 4096
	g.powerOn()
	built, dir := filepath.Dir(given(t, "COVEY_TEST_PROGRAMS")), t.TempDir()
	shell(t, `tar -cf "$1/covey.tar" -C "$2" executor plugins test/fixtures scripts/demo -C "$3" programs tests`, dir, root, built)
	g.awaitLogin()
	g.run(`sudo rm /usr/bin/node /usr/bin/nodejs; sudo install -d -o admin /opt/covey; cd /opt/covey; curl -fsS ` + publish(t, dir) + `covey.tar | tar -x
		mkdir -p bin build/functions; ln programs/cmd/covey/covey bin; ln programs/plugins/examples/thumbnail/thumbnail build/functions`)
	return g
}

func TestVMDemo(t *testing.T) {
	g := withCheckout(t, 2*clusterSlowdown) // its nodes share one processor
	expectPart(t, "the demo passes for an ordinary user", g.run("/opt/covey/scripts/demo"), "thumbnails: ")
	g.run(noUserNamespaces)
	expectPart(t, "also without user namespaces, which it says", g.run("/opt/covey/scripts/demo 2>&1"), "user.max_user_namespaces")
}

func TestVMExecutor(t *testing.T) {
	g := withCheckout(t, realTime)
	for _, as := range []struct{ name, before, sudo, skip string }{
		{name: "root", sudo: "sudo", skip: "^TestSoak|" + tooSlow},
		{name: "user", skip: "^Test(Soak|Integration)"},
		{name: "user without user namespaces", before: noUserNamespaces, skip: "^Test(Soak|Integration)"},
	} {
		t.Run(as.name, func(t *testing.T) {
			_, err := g.try(as.before)
			check(t, err)
			for _, pkg := range strings.Fields(shell(t, `cd "$1"; find executor -name '*_test.go' -printf '%h\n' | sort -u`, root)) {
				t.Run(filepath.Base(pkg), func(t *testing.T) {
					out, err := g.try("cd /opt/covey/" + pkg + "; " + as.sudo + " env COVEY_TEST_PROGRAMS=/opt/covey/programs /opt/covey/tests/" +
						filepath.Base(pkg) + ".test -test.v -test.parallel 2 -test.skip '" + as.skip + "'")
					check(t, err)
					t.Logf("%d tests and subtests passed, and %d were skipped, among them %s", strings.Count(out, "--- PASS"), strings.Count(out, "--- SKIP"),
						regexp.MustCompile(`(?m)^--- SKIP: \w+`).FindAllString(out, -1))
				})
			}
		})
	}
}
