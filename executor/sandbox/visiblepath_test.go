package sandbox

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestVisiblePathShowsNothingOfTheNode(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	link := filepath.Join(dir, "link")
	if err := os.Symlink("/usr/share", link); err != nil {
		t.Fatal(err)
	}
	const private = "node's own files"
	for _, c := range []struct{ path, data, want string }{
		{"/usr/share", "/var/lib/covey", ""},
		{"/usr/share", "/usr/share", private},
		{"/usr/share", "/usr", private},
		{"/usr", "/usr/share/not/yet/made", private},
		{"/usr/share", link + "/data", private},
		{link, "/usr/share/data", private},
		{"/", "/var/lib/covey", private},
		{"/etc", "/var/lib/covey", "all of /etc"},
		{"/dev/null", "/var/lib/covey", "of its own"},
		{"/var", "/srv/covey", "of its own"},
		{"/usr/share/..", "/var/lib/covey", "plain absolute"},
		{"share", "/var/lib/covey", "plain absolute"},
		{"/usr/missing", "/var/lib/covey", "no such file"},
	} {
		if err := CheckVisiblePath(c.path, c.data, ""); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s beside %s: got %v, want %q", c.path, c.data, err, c.want)
		}
	}
}
