package runtimes

import (
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/covey-dev/covey/executor/image"
)

func TestBaseKeepsOnlyTheVariablesThatSuitAFunction(t *testing.T) {
	t.Parallel()
	img := new(image.Image)
	img.Env = []string{"PATH=/opt/java/bin:/bin", "GEM_HOME=/usr/local/bundle", "BUNDLE_APP_CONFIG=/usr/local/bundle", "ASPNETCORE_HTTP_PORTS=8080"}
	want := map[string]string{"PATH": "/var/base/opt/java/bin:/bin", "GEM_HOME": "/usr/local/bundle"}
	if got := baseToolchain("", img).env; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestLinksOfABaseFollowItsOpt(t *testing.T) {
	t.Parallel()
	for target, want := range map[string]string{"/opt/yarn/bin/yarn": "/var/base/opt/yarn/bin/yarn", "/usr/bin/node": "/usr/bin/node"} {
		link := filepath.Join(t.TempDir(), "link")
		if err := os.Symlink(target, link); err != nil {
			t.Fatal(err)
		}
		err := retargetLinks(filepath.Dir(link))
		if got, _ := os.Readlink(link); err != nil || got != want {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
}
