//go:build linux && (amd64 || arm64)

package sandbox

import (
	"os/exec"
	"strings"
	"testing"
)

// makeBase fills $1 with a shell and its libraries, and with links that privileged steps must not follow.
const makeBase = `cd "$1"; chmod 755 .; umask 022; mkdir -p etc/ssl opt/tool
	cp -L --parents /bin/sh $(ldd /bin/sh | grep -o '\s/[^ ]*') .
	echo base | tee etc/os-release etc/hosts etc/ssl/openssl.cnf opt/tool/name
	for link in sbin dev proc tmp etc/instance; do ln -s /etc/ssl $link; done`

func TestBaseReplacesTheSystem(t *testing.T) {
	base := t.TempDir()
	if out, err := exec.Command("sh", "-ec", makeBase, "sh", base).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	const script = `for file in /etc/os-release /etc/hosts /etc/ssl/openssl.cnf "$0"; do read -r word rest <$file; echo $word; done
		for path in /bin/cat /usr/bin/cat /etc/ld.so.cache /opt/tool /proc/self/stat /dev/null; do [ -e $path ] && echo has $path; done
		for dir in / /bin /etc /var /var/base /tmp; do (: >$dir/new) 2>/dev/null && echo wrote $dir; done; true`
	forEachMode(t, namespaced, func(t *testing.T, s *Sandbox) {
		c := startChild(t, s, "shell", func(spec *Spec) {
			spec.Base, spec.Image, spec.Code, spec.Path = base, nil, nil, "/bin/sh"
			spec.Args = []string{"sh", "-c", script, InBase("/opt/tool/name")}
		})
		const want = "base 127.0.0.1 base base has /proc/self/stat has /dev/null wrote /tmp"
		if got := strings.Join(strings.Fields(c.output(t)), " "); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
