package builder

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/test/testenv"
)

// packaged returns the runtime, the command and the files of a project, or the error.
func packaged(t *testing.T, dir string) string {
	s, _ := loadOne(dir)
	code, err := s.Make(t.Context(), Options{Dir: t.TempDir(), Output: io.Discard})
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%s %s: %s.", code.Runtime, code.Handler+code.Command, sh(t, unzip(t, code.Artifacts[0]), "find * -type f | sort | xargs"))
}

func TestIntegrationABuiltSiteHasOnlyPublicFiles(t *testing.T) {
	testenv.Slow(t)
	testenv.Program(t, "/usr/bin/npm")
	isolate(t, "/usr/bin")
	for want, files := range map[string]map[string]string{
		"static : public/index.html.":    {"draft": ""},
		": public/a public/index.html.":  {"site/a": "", "site/b": "", "c": "", "covey.yaml": "include: [a, c, index.html]"},
		": public/b public/index.html.":  {"site/a": "", "site/b": "", "site/.coveyignore": "/a"},
		"waive: ['publish:dist/a.php']":  {"site/a.php": ""},
		"waive: ['publish:dist/id_rsa']": {"site/id_rsa": ""},
	} {
		files["covey.yaml"] += "\nruntime: static\ncode: dist"
		files["index.html"], files["site/index.html"], files["package.json"] = "", "", `{"scripts": {"start": "docusaurus start", "build": "cp -r site dist"}}`
		if got := packaged(t, testenv.Tree(t, files)); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestIntegrationAProjectKeepsItsTypeScriptRunner(t *testing.T) {
	testenv.Slow(t)
	testenv.Program(t, "/usr/bin/npm")
	isolate(t, "/usr/bin")
	t.Setenv("npm_config_offline", "true")
	for start, want := range map[string]string{"tsx s.ts": "http tsx s.ts:", "node s.ts": "http node --enable-source-maps s.cjs:"} {
		if got := packaged(t, testenv.Tree(t, map[string]string{
			"package.json": `{"scripts": {"start": "` + start + `"}, "devDependencies": {"tsx": "file:tool"}}`, "s.ts": "",
			"tool/package.json": `{"name": "tsx", "version": "1.0.0"}`,
		})); !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestIntegrationMembersAreBuiltBeforeTheAppThatUsesThem(t *testing.T) {
	testenv.Slow(t)
	testenv.Program(t, "/usr/bin/npm")
	isolate(t, "/usr/bin")
	t.Setenv("npm_config_offline", "true")
	code, said := makeFor(t, testenv.Tree(t, map[string]string{
		"package.json":     `{"workspaces": ["api", "lib", "other"]}`,
		"api/package.json": `{"name": "api", "dependencies": {"lib": "*"}, "scripts": {"start": "node out", "build": "cp ../lib/out ."}}`,
		"lib/package.json": `{"name": "lib", "version": "1.0.0", "scripts": {"build": "echo fresh >out"}}`, "lib/out": "stale",
		"other/package.json": `{"name": "other", "scripts": {"build": "false"}}`,
	})+"/api")
	if got := sh(t, unzip(t, code.Artifacts[0]), "cat out node_modules/lib/out"); got != "fresh\nfresh" {
		t.Errorf("got %q\n%s", got, said)
	}
}

// Outside its workspace, a member would get a stranger's package in place of its sibling.
func TestIntegrationALinkToAMemberKeepsItsWorkspace(t *testing.T) {
	testenv.Slow(t)
	testenv.Program(t, "/usr/bin/npm")
	isolate(t, "/usr/bin")
	t.Setenv("npm_config_offline", "true")
	root := testenv.Tree(t, map[string]string{
		"w/package.json":     `{"workspaces": ["*"]}`,
		"w/api/package.json": `{"name": "api", "dependencies": {"lib": "*"}}`, "w/api/index.js": "",
		"w/lib/package.json": `{"name": "lib", "version": "1.0.0"}`, "w/lib/own": "",
	})
	sh(t, root, "ln -s w/api link")
	t.Chdir(root + "/link")
	for _, path := range []string{root + "/link", ".", "../api"} {
		if got := packaged(t, path); !strings.Contains(got, "/lib/own") {
			t.Errorf("%s: %s", path, got)
		}
	}
}

func TestAJarBringsItsClassPath(t *testing.T) {
	t.Parallel()
	var jar strings.Builder
	if err := archive.PackFile(&jar, "META-INF/MANIFEST.MF", strings.NewReader("Main-Class: App\r\nClass-Path: . ../up.jar li\r\n b/a.jar\r\n"), false); err != nil {
		t.Fatal(err)
	}
	dir := testenv.Tree(t, map[string]string{"out/app.jar": jar.String(), "out/lib/a.jar": "", "out/notes": "", "up.jar": ""})
	if got := packaged(t, dir+"/out/app.jar"); !strings.HasSuffix(got, "java -jar app.jar: app.jar lib/a.jar.") {
		t.Error(got)
	}
}

func TestCommandsSelectTheProgramToCompile(t *testing.T) {
	t.Parallel()
	s, _ := loadOne(testenv.Tree(t, map[string]string{"go.mod": "module a.com/shop/v2\n", "main.go": "package main", "cmd/bootstrap/a.go": "", "cmd/api/a.go": "", "hello/main.go": ""}))
	module, err := s.target(Options{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer module.close()
	for command, want := range map[string]string{"bootstrap": ".|", "shop -v": ".|-v", "bin/api": "cmd/api|", "bin/hello": "hello|", "go run main.go b.go -v": ".|-v", "./gone.sh up": "|", "sh -c x": "|"} {
		s.Manifest.Command = command
		if pkg, args := module.goProgram(runtimeinfo.HTTP, s.Manifest); pkg+"|"+args != want {
			t.Errorf("%s: package %q, arguments %q", command, pkg, args)
		}
	}
	for command, want := range map[string]string{"": "&{[] }", "cargo run --release -p a -- -v": "&{[-p a]  -v}", "./target/debug/a": "&{[--bin a] }", "python a.py": "<nil>"} {
		if got := fmt.Sprint(cargoCommand(command)); got != want {
			t.Errorf("%s: got %s", command, got)
		}
	}
}

func TestPoetrysOwnTablesDescribeAProject(t *testing.T) {
	t.Parallel()
	got := packaged(t, testenv.Tree(t, map[string]string{
		"pyproject.toml": "build-system.requires = []\n[tool.poetry]\nname = 'my-shop'\nversion = '1.2'\nscripts.serve = 'shop:main'",
		"Procfile":       "web: serve", "shop.py": "",
	}))
	if !strings.Contains(got, "http serve: Procfile bin/serve my_shop-1.2.dist-info/METADATA") {
		t.Error(got)
	}
}
