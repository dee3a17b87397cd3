package e2e

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationDockerfileIsBuiltWithBuildah(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	buildah, images := testenv.Program(t, "buildah"), testenv.Dependency(t, "images")
	c := newCluster(t, 1)
	o := operator{t, c.nodes[0].dir}
	project := folder(t, "covey.yaml", "name: site\nenv: {GREETING: hello}\ntriggers: {all: {route: '/{path*}', auth: public}}",
		"Dockerfile", "FROM base\nARG GREETING\nCOPY page /page\nRUN (echo $GREETING; cat /page) >/var/www/html/index.html\n",
		"page", "from the context", "tool.py", "") // by itself, that file would suggest a Python handler
	// Only Buildah is on this PATH, with a store of its own.
	bin := t.TempDir()
	shell(t, `printf '#!/bin/sh\nPATH=/usr/sbin:/usr/bin exec %s --root %s/store --runroot %s/run --storage-driver vfs "$@"\n' "$2" "$1" "$1" >"$1/buildah"
		chmod +x "$1/buildah"; "$1/buildah" tag "$("$1/buildah" pull -q "oci:$3:nginx")" base`, bin, buildah, images)
	deploy := func(path string) (string, error) {
		cmd := exec.CommandContext(t.Context(), coveyBin, "deploy", project, "--data-dir", o.dir)
		cmd.Env = append(os.Environ(), "PATH="+path, "BUILDAH_ISOLATION=chroot")
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	if out, err := deploy(t.TempDir()); err == nil || !strings.Contains(out, "needs Docker, Podman or Buildah") {
		t.Errorf("without a builder: %v\n%s", err, out)
	}
	if out, err := deploy(bin); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if page, err := run("curl", "-s", "http://"+c.nodes[0].api+"/app/default/"); !strings.Contains(page, "hello\nfrom the context") {
		t.Errorf("got %q, %v", page, err)
	}
	if out, err := deploy(bin); err != nil || !strings.Contains(out, "nothing has changed") {
		t.Errorf("the second deploy: %v\n%s", err, out)
	}
}
