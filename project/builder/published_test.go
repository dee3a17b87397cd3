package builder

import (
	"errors"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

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
		{files{"staticwebapp.config.json": `{"responseOverrides": {"404": {"statusCode": 404}}}`}, ""},
		{files{"staticwebapp.config.json": `{"responseOverrides": {"404": {}}, "routes": [{"route": "/a", "statusCode": 404}]}`}, "rules:staticwebapp.config.json"},
		{files{"www/_redirects": "/admin/* 200! Role=admin\n"}, "rules:www/_redirects"},
		{files{"www/.htaccess": "# Require nothing, Gr\xfc\xdfe\nRewriteEngine On\n"}, ""},
		{files{"www/admin/.htaccess": "require valid-user\n", "www/admin/a": "", ".coveyignore": ".htaccess"}, "rules:www/admin/.htaccess"},
		{files{"www/admin/.htaccess": "require valid-user\n", "www/admin/a": "", ".coveyignore": "www/admin/"}, ""},
		{files{"www/drafts/a": "", "www/drafts/b": "", "www/site.css": "", ".gitignore": "drafts/\n*.css"}, "gitignored:www/drafts"},
		{files{"www/a/list.csv": "", "www/a/.gitignore": "*.csv", "www/b.csv": ""}, "gitignored:www/a/list.csv"},
		{files{"www/list.csv": "", ".gitignore": "/www/"}, ""},
		{files{"www/list.csv": "", "www/a.db": "", ".gitignore": "www/*"}, "publish:www/a.db"},
		{files{"www/img/a.png": "", "www/.gitkeep": "", ".gitignore": "www/**\n!www/.gitkeep"}, ""},
		{files{"www/list.csv": "", "www/a.js": "", ".gitignore": "*\n!*/\n!*.html"}, "gitignored:www/a.js gitignored:www/list.csv"},
		{files{"www/config.js": "", "www/private/keys.js": "", ".gitignore": "config.js\nprivate/"}, "gitignored:www/config.js gitignored:www/private"},
		{files{"www/dist/config.js": "", "www/a.local.js": "", ".gitignore": "config.js\n*.local.js"}, "gitignored:www/a.local.js gitignored:www/dist/config.js"},
		{files{"www/dist/a.js": "", "www/gen/b.js": "", "www/gen/b.js.map": "", "www/c.min.js": "", ".gitignore": "dist\ngen\nc.min.js"}, ""},
		{files{"www/a.js": "", "www/a.js.map": "", "www/a.css.map": "", "www/b.js": "", ".gitignore": "*.map\n*.js"}, ""},
		{files{"www/config.js.map": "", ".gitignore": "*.map"}, "gitignored:www/config.js.map"},
		{files{"www/.htaccess": "<RequireAll>\r\n Require all granted\r\n</RequireAll>"}, ""},
		{files{"www/.htaccess": "Require all granted\nRequire not ip 10.0.0.1\n"}, "rules:www/.htaccess"},
		{files{"www/_headers": "/reset-password\n  X-Frame-Options: DENY\n/docs/basic-auth\n", "www/web.config": `<match url="^password$"/>`}, ""},
		{files{"www/web.config": `<add key="MailPassword" value="a"/>`}, "publish:www/web.config"},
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

func TestWaiversReachNodesAsPathsOfThePackage(t *testing.T) {
	t.Parallel()
	for settings, want := range map[string]string{
		"runtime: python\nwaive: ['publish:www/*.sql', 'package:a.key']":                  "www/*.sql",
		"runtime: python\ncode: www\nwaive: ['publish:www/*.sql', 'publish:other/b.sql']": "*.sql",
		"runtime: static\ncode: www\nwaive: ['publish:www/a.sql']":                        "public/a.sql",
		"runtime: static\ncode: www\nwaive: ['publish:**/*.sql']":                         "public/**/*.sql",
		"runtime: static\ncode: www\nwaive: ['publish:*/*']":                              "public/a.sql",
		"runtime: static\nwaive: ['publish:www/a.sql']":                                   "public/www/a.sql",
		"runtime: python": "",
	} {
		s, err := loadOne(testenv.Tree(t, map[string]string{"covey.yaml": settings, "main.py": "", "www/main.py": "", "www/index.html": "", "www/a.sql": ""}))
		if err != nil {
			t.Fatal(err)
		}
		code, err := s.Make(t.Context(), Options{Dir: t.TempDir(), Output: io.Discard})
		if err != nil {
			t.Fatalf("%q: %v", settings, err)
		}
		if got := strings.Join(code.Publish, " "); got != want {
			t.Errorf("%q: got %q, want %q", settings, got, want)
		}
		code.Close()
	}
}

func TestACopyOfAPrivateFileIsPrivate(t *testing.T) {
	t.Parallel()
	const public = "-----BEGIN PUBLIC KEY-----\nMII\n-----END PUBLIC KEY-----\n"
	check := func(name, content string, private bool) {
		t.Helper()
		if kind := privateKind(fstest.MapFS{name: {Data: []byte(content)}}, name); (kind != "") != private {
			t.Errorf("%s with %q: got %q", name, content, kind)
		}
	}
	for name := range strings.FieldsSeq(`terraform.tfstate.backup terraform.tfstate.1767225600.backup secrets.prod.json secrets.eu.yaml prod-secrets.yml
		credentials.json.old secrets/db_password.txt secrets/prod/token client_secret_123.json prod.sql.tgz db.sql.txt data.db.old id_rsa_old
		backups/2026-01-01.tar.gz db_backups/users.csv mysqldump.tar.gz backup-1.2.zip backup-site-2026.01.05.zip backup-site-15.11.2026.zip shop-1.2-backup.zip
		env.local prod.env.txt staging.vars config.php~ config.php_old`) {
		check(name, "A=1\n", true)
	}
	for name := range strings.FieldsSeq(`tcpdump-4.9.tar.gz backup-tool-1.2.tar.gz backup-tool-v1.2.3-linux.zip post.php.html env.js env.json .env-example
		secrets/index.html secrets/index.txt secrets/cover.png secret-santa.json reset-password.json backups/index.html.gz backups/how.html robots.txt`) {
		check(name, "A=1\n", false)
	}
	check("env.txt", "numpy=2.0\n", false)
	check("config.php.inc", "<?php $a = 1;", true)
	check("public.key", public, false)
	check("public.key", "ssh-ed25519 AAAAC3 ann\n", false)
	check("public.key", public+privateKey, true)
	check("public.key", public+"0123abcd", true)
}

func TestGitDecidesWhatItIgnores(t *testing.T) {
	t.Parallel()
	dir := testenv.Tree(t, map[string]string{
		".gitignore": "*.pdf\n/apart/", "mine": "notes.md", "apart/.gitignore": "a.csv", "apart/a.csv": "", "apart/index.html": "", "apart/covey.yaml": "runtime: static",
		"site/covey.yaml": "runtime: static", "site/index.html": "", "site/cv.pdf": "", "site/draft.pdf": "", "site/list.csv": "", "site/notes.md": "",
	})
	for _, args := range [][]string{{"init"}, {"add", "-f", "site/cv.pdf"}, {"config", "core.excludesFile", dir + "/mine"}} {
		if out, err := exec.CommandContext(t.Context(), "git", append([]string{"-C", dir}, args...)...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	if err := errors.Join(os.MkdirAll(dir+"/.git/info", 0o755), os.WriteFile(dir+"/.git/info/exclude", []byte("/site/list.csv"), 0o644)); err != nil {
		t.Fatal(err)
	}
	for folder, want := range map[string]string{"site": "gitignored:draft.pdf gitignored:list.csv gitignored:notes.md", "apart": "gitignored:a.csv"} {
		if got := waiversFor(t, filepath.Join(dir, folder)); got != want {
			t.Errorf("%s: got %q, want %q", folder, got, want)
		}
	}
}

func TestAnIgnoreFileAppliesWhenASubfolderIsDeployed(t *testing.T) {
	t.Parallel()
	dir := testenv.Tree(t, map[string]string{".coveyignore": "private.csv\n/a/site/b.csv\nsite/", "a/site/private.csv": "", "a/site/b.csv": "", "a/site/main.py": ""})
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(dir+"/a/site", link); err != nil {
		t.Fatal(err)
	}
	for _, folder := range []string{dir + "/a/site", link} {
		s, err := loadOne(folder)
		if err != nil {
			t.Fatal(err)
		}
		code, err := s.Make(t.Context(), Options{Dir: t.TempDir(), Output: io.Discard})
		if err != nil {
			t.Fatal(err)
		}
		if got := listZip(t, code.Artifacts[0].Path); !slices.Equal(got, []string{"main.py"}) {
			t.Errorf("%s: packed %q", folder, got)
		}
		code.Close()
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
		"package:a/account.json package:prod.env":              {"prod.env": "", "a/account.json": privateKey, "vendor/test.key": "", "keys.md": "AKIAIOSFODNN7EXAMPLE"},
		"package:.env-prod package:.env_local package:.pgpass": {".env-prod": "", ".env_local": "", ".pgpass": "", "secrets/load.py": "", "env.py": "A=1"},
		"package:own/test.key":                                 {"own/test.key": "", "lib/test.key": "", "lib-1.dist-info/RECORD": "lib/test.key,sha256=a,0\n"},
		"database:data/shop":                                   {"covey.yaml": server, "data/shop": sqliteFile},
		"":                                                     {"covey.yaml": "runtime: python", "places.sqlite": sqliteFile, "Procfile": "release: migrate"},
		"procfile:release procfile:worker":                     {"Procfile": "web: python3 app.py\r\nworker: work\r\nrelease: migrate\r\n"},
		"procfile:release":                                     {"covey.yaml": server, "Procfile": "release: migrate"},
		"extension:agent":                                      {"covey.yaml": "runtime: lambda\nhandler: app.handler\nlayers: layer", "layer/extensions/agent": ""},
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
