package builder

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationRegistryNeverReplacesALocalPackage(t *testing.T) {
	testenv.Slow(t)
	testenv.Program(t, "/usr/bin/npm")
	r := newRegistry(t)
	r.publishNPM("billing", "1.0.0", "")
	t.Setenv("npm_config_registry", r.url)
	t.Setenv("NPM_CONFIG_REGISTRY", r.url)
	for _, c := range []struct{ name, prepare, want string }{
		{"submodule", "mkdir apps/api/.git", "is ours"},
		{"dependency of the root", `echo '{"name": "api"}' >apps/api/package.json; npm pkg set dependencies.billing=1`, "is ours"},
		{"ignored member", "echo libs >.coveyignore", "leaves out"},
		{"npm link", "rm package.json; mkdir apps/api/node_modules; ln -s $PWD/libs/billing apps/api/node_modules", "is a link to"},
	} {
		t.Run(c.name, func(t *testing.T) {
			isolate(t, "/usr/bin")
			root := testenv.Tree(t, map[string]string{
				"package.json":              `{"workspaces": ["{apps,libs}/*"]}`,
				"libs/billing/package.json": `{"name": "billing", "version": "1.0.0"}`, "libs/billing/index.js": "module.exports = 'is ours'",
				"apps/api/package.json": `{"name": "api", "dependencies": {"billing": "*"}}`, "apps/api/index.js": "console.log(require('billing'))",
			})
			sh(t, root, c.prepare)
			s, _ := loadOne(root + "/apps/api")
			code, err := s.Make(t.Context(), Options{Dir: t.TempDir(), Output: io.Discard})
			got := fmt.Sprint(err)
			if err == nil {
				got = sh(t, unzip(t, code.Artifacts[0]), "node index.js")
			}
			if !strings.Contains(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestIntegrationStaleOutputOfAnInstallScriptIsNamed(t *testing.T) {
	testenv.Slow(t)
	testenv.Program(t, "/usr/bin/npm")
	isolate(t, "/usr/bin")
	_, said := makeFor(t, testenv.Tree(t, map[string]string{"package.json": `{"scripts": {"postinstall": "echo new >client.js"}}`, "index.js": "", "client.js": "old"}))
	if !strings.Contains(said, "scripts change client.js") || strings.Count(said, "scripts change") != 1 {
		t.Error(said)
	}
}
