package nodetest

import (
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// Deploy uploads a program and deploys it as a version of a function. name is
// [APP/]NAME. It skips the start check, so that a test sees only the instances that it causes.
func Deploy(t testing.TB, c *client.Client, name, program string, spec wire.FunctionSpec) *wire.Version {
	t.Helper()
	spec.Artifacts = Upload(t, c, program)
	app := "default"
	if before, after, ok := strings.Cut(name, "/"); ok {
		app = before
		name = after
	}
	v, err := c.Deploy(t.Context(), app, name, wire.DeployRequest{FunctionSpec: spec, NoCheck: true})
	if err != nil {
		t.Fatalf("deploy %s: %v", name, err)
	}
	return &v.Version
}

// AwaitCode waits until each data directory has a version's code. A deploy returns once
// two nodes have it; the third replica follows shortly after.
func AwaitCode(t testing.TB, v *wire.Version, dataDirs ...string) {
	t.Helper()
	digest, ok := strings.CutPrefix(v.Spec.Artifacts[0].Digest, "sha256:")
	if !ok {
		t.Fatalf("digest %q", v.Spec.Artifacts[0].Digest)
	}
	testenv.Poll(t, func() error {
		for _, dir := range dataDirs {
			if _, err := os.Stat(filepath.Join(dir, "blobs", "objects", digest[:2], digest)); err != nil {
				return err
			}
		}
		return nil
	})
}

// Upload stores a program, and returns it as the artifacts of a version.
func Upload(t testing.TB, c *client.Client, program string) []wire.Artifact {
	t.Helper()
	info, err := os.Stat(program)
	if err != nil {
		t.Fatal(err)
	}
	up, err := c.Upload(t.Context(), func() (io.ReadCloser, error) { return os.Open(program) }, info.Size())
	if err != nil {
		t.Fatalf("upload %s: %v", program, err)
	}
	return []wire.Artifact{{OS: runtime.GOOS, Arch: runtime.GOARCH, Digest: up.Digest, Size: uint64(up.Size)}}
}
