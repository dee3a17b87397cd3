package integration

import (
	"os"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

// The README's own test puts all machines on loopback, where plain HTTP is allowed. Here each
// one has a network namespace, and tcpdump records the switch between them.
func TestIntegrationQuickStartRevealsNoToken(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	for _, program := range []string{"ip", "curl", "nsenter", "tcpdump"} {
		testenv.Program(t, program)
	}
	testenv.Program(t, "/usr/bin/python3", "-c", "import boto3")
	readme, err := os.ReadFile(root + "/README.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, found := strings.Cut(string(readme), "### On three machines")
	if section, _, _ = strings.Cut(section, "\n## "); !found {
		t.Fatal("the README has no quick start for three machines")
	}
	lines := []string{"source testdata/reader.sh", "source testdata/capture.sh", enterCheckout, steps(t, section), "other_clients", "check_capture"}
	runScript(t, programs(t), strings.Join(lines, "\n"))
}
