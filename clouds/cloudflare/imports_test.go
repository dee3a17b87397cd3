package cloudflare

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/covey-dev/covey/clouds/cloudflare/wrangler"
	"github.com/covey-dev/covey/project"
	"github.com/covey-dev/covey/test/testenv"
)

func TestModulesOutsideTheBundleAreTracedToTheirFiles(t *testing.T) {
	t.Parallel()
	hashed := "./" + strings.Repeat("0", 40) + "-a.wasm"
	for _, c := range []struct {
		name, specifier, listed string
		found                   bool
		unknown                 []string
	}{
		{name: "a path", specifier: "../lib/a.wasm", listed: hashed, found: true},
		{name: "a query", specifier: "../lib/a.wasm?module", listed: hashed + "?module", found: true},
		{name: "a preserved name", specifier: "../lib/a.wasm", listed: "../lib/a.wasm", found: true},
		{name: "a workspace's library", specifier: "linked/a.wasm", listed: hashed, found: true},
		{name: "an alias", specifier: "@/a.wasm", listed: hashed, unknown: []string{"a.wasm"}},
		{name: "a built-in module", specifier: "cloudflare:workers", listed: "cloudflare:workers"},
	} {
		dir := project.RealPath(testenv.Tree(t, map[string]string{
			"wrangler.toml": "", "src/w.js": fmt.Sprintf("import a from %q", c.specifier), "lib/a.wasm": "", "node_modules/other": "",
		}))
		config, err := wrangler.Read(dir+"/wrangler.toml", "")
		if err := errors.Join(err, os.Symlink("../lib", dir+"/node_modules/linked")); err != nil {
			t.Fatal(err)
		}
		want := []string{filepath.Join(dir, "src/w.js")}
		if c.found {
			want = append(want, filepath.Join(dir, "lib/a.wasm"))
		}
		paths, unknown := importsOf(config, fmt.Appendf(nil, `{"inputs": {"src/w.js": {"imports": [{"path": %q, "external": true}]}}}`, c.listed))
		if !slices.Equal(paths, want) || !slices.Equal(unknown, c.unknown) {
			t.Errorf("%s: found %q, and not %q", c.name, paths, unknown)
		}
	}
}
