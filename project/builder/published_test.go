package builder

import (
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/covey-dev/covey/project/manifest"
	"github.com/covey-dev/covey/test/testenv"
)

const (
	privateKey = "-----BEGIN PRIVATE KEY-----\nMII\n-----END PRIVATE KEY-----\n"
	sqliteFile = "SQLite format 3\x00"
)

// waiversFor returns the waivers that a project lacks, if public routes serve some of its folders. It checks that they suffice.
func waiversFor(t *testing.T, dir string, public ...string) string {
	t.Helper()
	s, err := loadOne(dir)
	if err != nil {
		t.Fatal(err)
	}
	build := func() error {
		code, err := s.Make(t.Context(), Options{Dir: t.TempDir(), Output: io.Discard, Public: public})
		if err == nil {
			code.Close()
		}
		return err
	}
	err = build()
	var names []string
	if refusal, ok := errors.AsType[*manifest.HazardError](err); ok {
		for _, h := range refusal.Hazards {
			names = append(names, h.Name)
		}
		s.Manifest.Waive = append(s.Manifest.Waive, names...)
		err = build()
	}
	if err != nil {
		t.Fatalf("with the waivers %q: %v", names, err)
	}
	return strings.Join(names, " ")
}

func TestEveryPublicFolderGetsTheSameCheck(t *testing.T) {
	t.Parallel()
	const roles = `{"routes": [{"route": "/admin/*", "allowedRoles": ["admin"]}]}`
	type files = map[string]string
	for _, c := range []struct {
		files files
		want  string
	}{
		{files{"www/app.js": "", "www/ca.pem": "-----BEGIN CERTIFICATE-----", "www/app.zip": "", "www/example.env": ""}, ""},
		{files{"www/server.key": "", "www/vendor/notes.txt": privateKey}, "publish:www/server.key publish:www/vendor/notes.txt"},
		{files{"www/Users.SQLITE": "", "www/data": sqliteFile}, "publish:www/Users.SQLITE publish:www/data"},
		{files{"www/a/dump.sql.gz": "", "www/backup-1.tar.gz": "", "www/pg": "PGDMP"}, "publish:www/a/dump.sql.gz publish:www/backup-1.tar.gz publish:www/pg"},
		{files{"www/config.php.old": ""}, "publish:www/config.php.old"},
		{files{"www/_headers": "/admin/*\n  Basic-Auth: ann:secret\n"}, "publish:www/_headers rules:www/_headers"},
		{files{"www/_headers": "/*\n  X-Frame-Options: DENY\n"}, ""},
		{files{"www/app/Web.config": `<add connectionString="Server=db"/>`}, "publish:www/app/Web.config"},
		{files{"www/Web.config": "<authorization>"}, "rules:www/Web.config"},
		{files{"www/staticwebapp.config.json": roles}, "rules:www/staticwebapp.config.json"},
		{files{"staticwebapp.config.json": roles}, "rules:staticwebapp.config.json"},
		{files{"staticwebapp.config.json": `{"navigationFallback": {"rewrite": "/index.html"}}`}, ""},
		{files{"www/_redirects": "/admin/* 200! Role=admin\n"}, "rules:www/_redirects"},
		{files{"www/.htaccess": "# Require nothing, Gr\xfc\xdfe\nRewriteEngine On\n"}, ""},
		{files{"www/admin/.htaccess": "require valid-user\n", "www/admin/a": "", ".coveyignore": ".htaccess"}, "rules:www/admin/.htaccess"},
		{files{"www/admin/.htaccess": "require valid-user\n", "www/admin/a": "", ".coveyignore": "www/admin/"}, ""},
		{files{"www/drafts/a": "", "www/drafts/b": "", "www/site.css": "", ".gitignore": "drafts/\n*.css"}, "gitignored:www/drafts"},
		{files{"www/a/list.csv": "", "www/a/.gitignore": "*.csv", "www/b.csv": ""}, "gitignored:www/a/list.csv"},
		{files{"www/list.csv": "", ".gitignore": "/www/"}, ""},
		{files{"www/list.csv": "", "www/a.db": "", ".gitignore": "www/*"}, "publish:www/a.db"},
	} {
		for settings, public := range map[string][]string{"runtime: static\ncode: www": nil, "runtime: python": {"www/"}} {
			tree := files{"covey.yaml": settings, "main.py": "", "www/index.html": "", "schema.sql": ""}
			maps.Copy(tree, c.files)
			if got := waiversFor(t, testenv.Tree(t, tree), public...); got != c.want {
				t.Errorf("%q with %q: got %q, want %q", settings, c.files, got, c.want)
			}
		}
	}
}

func TestALinkHidesNothingFromTheCheck(t *testing.T) {
	t.Parallel()
	dir := testenv.Tree(t, map[string]string{"main.py": "", "dist/.store": sqliteFile})
	if err := errors.Join(os.Symlink("dist", dir+"/public"), os.Symlink(".store", dir+"/dist/notes")); err != nil {
		t.Fatal(err)
	}
	if got := waiversFor(t, dir, "public"); !strings.Contains(got, "publish:dist/notes") {
		t.Errorf("got %q", got)
	}
}

func TestWhatAPackageWouldLoseOrLeakMustBeWaived(t *testing.T) {
	t.Parallel()
	const server = "command: python3 app.py"
	for want, files := range map[string]map[string]string{
		"package:a/account.json package:prod.env": {"prod.env": "", "a/account.json": privateKey, "vendor/test.key": "", "keys.md": "AKIAIOSFODNN7EXAMPLE"},
		"package:own/test.key":                    {"own/test.key": "", "lib/test.key": "", "lib-1.dist-info/RECORD": "lib/test.key,sha256=a,0\n"},
		"database:data/shop":                      {"covey.yaml": server, "data/shop": sqliteFile},
		"":                                        {"covey.yaml": "runtime: python", "places.sqlite": sqliteFile, "Procfile": "release: migrate"},
		"procfile:release procfile:worker":        {"Procfile": "web: python3 app.py\r\nworker: work\r\nrelease: migrate\r\n"},
		"procfile:release":                        {"covey.yaml": server, "Procfile": "release: migrate"},
		"extension:agent":                         {"covey.yaml": "runtime: lambda\nhandler: app.handler\nlayers: layer", "layer/extensions/agent": ""},
	} {
		files["app.py"] = ""
		if got := waiversFor(t, testenv.Tree(t, files)); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestEveryIgnoreFileFromTheManifestDownwardsApplies(t *testing.T) {
	t.Parallel()
	_, sources, err := Load(testenv.Tree(t, map[string]string{
		"covey.yaml": "functions: {web: site}", ".coveyignore": "*.map\nsite/dist/report.pdf\n/top.txt\n*.log",
		"site/covey.yaml": "runtime: static\ncode: dist\nexclude: '!/b.log'", "site/.coveyignore": "dist/\n/dist/drafts/",
		"site/dist/index.html": "", "site/dist/app.js.map": "", "site/dist/report.pdf": "", "site/dist/top.txt": "", "site/dist/drafts/a": "",
		"site/dist/a.log": "", "site/dist/b.log": "",
		"site/dist/lib/.coveyignore": "!keep.map\n/index.html", "site/dist/lib/keep.map": "", "site/dist/lib/b.map": "", "site/dist/lib/index.html": "",
	}), "")
	if err != nil {
		t.Fatal(err)
	}
	code, err := sources[0].Make(t.Context(), Options{Dir: t.TempDir(), Output: io.Discard})
	if err != nil {
		t.Fatal(err)
	}
	defer code.Close()
	if got := listZip(t, code.Artifacts[0].Path); !slices.Equal(got, []string{"public/b.log", "public/index.html", "public/lib/keep.map", "public/top.txt"}) {
		t.Errorf("packed %q", got)
	}
}

func TestAnEnvFileIsNeverPackaged(t *testing.T) {
	t.Parallel()
	dir := testenv.Tree(t, map[string]string{"main.py": "", "conf/live": "A=1", "conf/test": "A=2", ".coveyignore": "!*"})
	if err := os.Symlink("conf/live", dir+"/current"); err != nil {
		t.Fatal(err)
	}
	s, err := loadOne(dir)
	if err != nil {
		t.Fatal(err)
	}
	s.Selection.EnvFiles = []string{dir + "/current"}
	code, err := s.Make(t.Context(), Options{Dir: t.TempDir(), Output: io.Discard})
	if err != nil {
		t.Fatal(err)
	}
	defer code.Close()
	if got := listZip(t, code.Artifacts[0].Path); !slices.Equal(got, []string{".coveyignore", "conf/test", "main.py"}) {
		t.Errorf("packed %q", got)
	}
}

func TestAnImageCannotCopyAnEnvFile(t *testing.T) {
	t.Parallel()
	for patterns, safe := range map[string]bool{"": false, "prod.env": false, "conf/prod.env": true, "**/*.env": true, "./conf": true, "*\n!conf": false} {
		dir := testenv.Tree(t, map[string]string{".dockerignore": patterns, "conf/prod.env": ""})
		if err := checkBuildContext(dir, "Dockerfile", []string{filepath.Join(dir, "conf/prod.env")}); (err == nil) != safe {
			t.Errorf("%q: got %v", patterns, err)
		}
	}
}

func TestAMisspelledManifestIsRefused(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"covey.yml", "Covey.YML", ".covey.yaml", "covey.yaml.txt"} {
		for _, files := range []map[string]string{{name: ""}, {name: "", "covey.yaml": ""}, {"covey.yaml": "functions: {api: api}", "api/" + name: ""}} {
			if _, err := loadOne(testenv.Tree(t, files)); err == nil || !strings.Contains(err.Error(), name+": Covey reads only covey.yaml") {
				t.Errorf("%q: got %v", files, err)
			}
		}
	}
	if _, err := loadOne(testenv.Tree(t, map[string]string{"covey.toml": ""})); err == nil {
		t.Error("a manifest in another format was ignored")
	}
	if _, err := loadOne(testenv.Tree(t, map[string]string{"covey.yaml": "", "covey.json": "", "covey.schema.json": "", "covey.yaml.orig": ""})); err != nil {
		t.Error(err)
	}
}
