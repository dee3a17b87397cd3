package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationHardenedMachine(t *testing.T) {
	testenv.Slow(t)
	testenv.Root(t)
	for _, program := range []string{"/usr/bin/python3", "setpriv", "unshare", "mount"} {
		testenv.Program(t, program)
	}
	t.Parallel()
	for _, c := range []struct{ name, launcher, warning string }{
		{name: "strict umask", launcher: "umask 077; exec"},
		{name: "no namespaces", launcher: "exec setpriv --bounding-set -sys_admin", warning: "share the host's network"},
		{
			name: "noexec", warning: "mounted noexec",
			launcher: `exec unshare -m sh -c 'mount --bind "$0" "$0" && mount -o remount,bind,noexec "$0" && exec "$@"' "$DATA"`,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			n, code := newNode(t, "node-1"), t.TempDir()
			n.bin = filepath.Join(t.TempDir(), "launch")
			syscall.ForkLock.RLock() // a child that inherited the open script would cause ETXTBSY
			err := errors.Join(
				os.Mkdir(n.dir, 0o700),
				os.WriteFile(n.bin, fmt.Appendf(nil, "#!/bin/sh\nDATA=%q\n%s %q \"$@\"\n", n.dir, c.launcher, coveyBin), 0o700),
				os.WriteFile(filepath.Join(code, "main.py"), []byte("def handler(event, context): return 42\n"), 0o600),
			)
			syscall.ForkLock.RUnlock()
			if err != nil {
				t.Fatal(err)
			}
			n.start("--init")
			cl := &cluster{t: t, nodes: []*node{n}, token: adminToken(t, n)}
			cl.covey("--data-dir", n.dir, "deploy", "f", code, "--runtime", "python")
			if out := cl.covey("--data-dir", n.dir, "invoke", "f", "-d", "{}"); !strings.Contains(out, "42") {
				t.Errorf("the function returned %q", out)
			}
			list, err := cl.list(n)
			if err != nil {
				t.Fatal(err)
			}
			for _, runtime := range []string{"go", "exec"} {
				if slices.Contains(list[0].Runtimes, runtime) == (c.name == "noexec") {
					t.Errorf("the node offers %v", list[0].Runtimes)
				}
			}
			if got := strings.Join(list[0].Warnings, "\n"); !strings.Contains(got, c.warning) {
				t.Errorf("warnings are %q, want %q", got, c.warning)
			}
		})
	}
}
