package e2e

import (
	"archive/zip"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// pythonCluster returns one node that runs Python.
func pythonCluster(t *testing.T) (*cluster, operator) {
	testenv.Root(t)
	testenv.Program(t, "/usr/bin/python3")
	c := newClusterWith(t, 1, func(int) []string { return []string{"--runtimes", "http,python"} })
	return c, operator{t, c.nodes[0].dir}
}

func TestIntegrationVariablesFromFlagsAreNeitherDroppedNorPackaged(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	_, o := pythonCluster(t)
	const code = "import os\ndef handler(event, context): return os.environ['URL'] + os.environ['MODE']\n"
	dir := folder(t, "main.py", code, "covey.yaml", "name: api\nenv: {MODE: test}", "live", "URL=db\nMODE=live\n")
	o.do("deploy %s --env-file %[1]s/live --network none", dir)

	saved := filepath.Join(t.TempDir(), "api.zip")
	o.do("function download api %s", saved)
	packed, err := zip.OpenReader(saved)
	check(t, err)
	defer packed.Close()
	if len(packed.File) != 1 || packed.File[0].Name != "main.py" {
		t.Errorf("the package has %d files, beginning with %s", len(packed.File), packed.File[0].Name)
	}

	check(t, os.WriteFile(dir+"/main.py", []byte(code+"# a fix\n"), 0o644))
	o.expect(false, "(env.MODE, env.URL, network;", "deploy %s", dir)
	o.expect(true, "dblive", "invoke api")
	o.expect(false, "an update builds nothing", "function update api --env VITE_URL=a")
	o.do("deploy %s --env-file %[1]s/live --network none", dir)
}

func TestIntegrationADeployRecordsItsFlagsEvenIfNoValueChanges(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	_, o := pythonCluster(t)
	dir := folder(t, "main.py", "def handler(event, context): pass\n")
	describe := func(settings string) {
		check(t, os.WriteFile(dir+"/covey.yaml", []byte("name: api\n"+settings), 0o644))
	}
	describe("network: none\nenv: {A: '1'}")
	o.do("deploy %s", dir)
	describe("")
	o.expect(true, "api:2", "deploy %s --network none -e A=1", dir)
	o.expect(true, "api:2", "deploy %s -e A=1 --network none -e A=1", dir)
	o.expect(false, "(env.A, network;", "deploy %s", dir)

	describe("network: none\nenv: {A: '1'}")
	o.expect(true, "api:3", "deploy %s", dir)
	o.expect(true, "api:3", "deploy %s", dir)
	describe("env: {A: '2'}")
	o.expect(true, "api:4", "deploy %s", dir)

	// The values may move to the file of a whole app too.
	o.do("deploy %s -e A=3", dir)
	for _, value := range []string{"3", "4"} {
		check(t, os.WriteFile(dir+"/covey.yaml", []byte("app: default\nfunctions: {api: {code: ., env: {A: '"+value+"'}}}"), 0o644))
		o.do("deploy %s", dir)
	}
}

func TestIntegrationALineOfShellHasTheSettingsOfTheFileThatDescribesIt(t *testing.T) {
	testenv.Slow(t)
	testenv.Root(t)
	t.Parallel()
	o := execNode(t)
	const deploy = `cd %s && covey deploy %s --command 'echo "[$WORD]" | tr a-z A-Z' && covey invoke %[2]s -d 1`
	dir := folder(t, "covey.yaml", "name: shout\nenv: {WORD: hi}", "README.md", "A line.")
	o.script(true, "[HI]", deploy, dir, "shout")
	o.script(true, "[]", deploy, dir, "other")
	o.script(false, "name a PATH", deploy, folder(t, "covey.yaml", "name: shout\ncode: src", "src/run", ""), "shout")
	o.script(false, "netwrk", deploy, folder(t, "covey.yaml", "name: shout\nnetwrk: none"), "shout")
}

func TestIntegrationADatabaseFileInTheStartCheckRefusesOnlyADeploy(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c, o := pythonCluster(t)
	const server = `
import http.server, os, sqlite3
databases = [sqlite3.connect(name) for name in os.environ.get("FILES", "").split()]
for db in databases[:1]:
    db.execute("pragma journal_mode=wal")
    db.execute("create table if not exists orders(id)")
http.server.HTTPServer(("", int(os.environ["PORT"])), http.server.SimpleHTTPRequestHandler).serve_forever()
`
	project := func(settings string) string {
		return folder(t, "server.py", server, "index.html", "open", "covey.yaml",
			"name: shop\ncommand: python3 server.py\ntriggers: {all: {route: /, auth: public}}\n"+settings)
	}
	o.expect(false, "waive: ['database:shop.db']", "deploy --yes %s", project("env: {FILES: shop.db}"))
	o.expect(false, "", "function show shop")
	o.expect(false, "waive: ['database:shop.db', 'database:/tmp/empty.sqlite']", "deploy %s",
		project("env: {FILES: shop.db /tmp/empty.sqlite}\nwaive: database:shop.db"))
	o.do("deploy %s", project("env: {FILES: shop.db /tmp/empty.sqlite}\nwaive: [database:shop.db, database:/tmp/*]"))

	// Like one from an older build, this version has no waiver.
	o.do("deploy --no-check %s", project("env: {FILES: old.db}"))
	o.do("function update shop --timeout 1m")
	o.do("restart shop")
	o.do("deploy --yes %s", project(""))
	o.do("rollback --app default --yes")
	o.expect(true, "FILES", "function show shop")
	if got := (site{c.nodes[0].api, "/app/default"}).do("GET", "", nil); !strings.Contains(got, "open") {
		t.Errorf("after the rollback: %s", got)
	}
}

func TestIntegrationNoChangeDeletesADatabaseThatACallHasWritten(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c, o := pythonCluster(t)
	const code = `
import contextlib, os, sqlite3
def handler(event, context):
    if event == "clear":
        return os.remove("/tmp/shop.db")
    with contextlib.closing(sqlite3.connect("/tmp/shop.db")) as db, db:
        db.execute("create table if not exists orders(id)")
        db.execute("insert into orders values(1)")
        return "%d orders" % db.execute("select count(*) from orders").fetchone()
`
	const shop = "name: shop\nmaxInstances: 1\n"
	project := func(edit int, settings string) string {
		return folder(t, "main.py", code+fmt.Sprint("# ", edit), "covey.yaml", settings)
	}
	o.do("deploy %s", project(1, shop))
	o.expect(true, "1 orders", "invoke shop -d 1")
	o.expect(false, "waive: ['database:/tmp/shop.db']", "deploy --yes --no-check %s", project(2, shop))
	o.expect(false, "covey function delete default/shop", "deploy --yes %s", project(2, "app: default\nfunctions: {store: {code: main.py}}"))
	o.do("deploy --keep-live %s", project(2, shop))

	// The cluster refuses it too, whichever way a program deploys.
	api := c.client()
	next, err := api.Version(t.Context(), "default", "shop", 2)
	check(t, err)
	_, direct := api.Deploy(t.Context(), "default", "shop", wire.DeployRequest{FunctionSpec: next.Spec})
	spec := wire.AppSpec{Only: "shop", Functions: map[string]wire.AppFunction{"shop": {Version: 2}}}
	plan, err := api.PlanRelease(t.Context(), "default", spec)
	check(t, err)
	_, released := api.CreateRelease(t.Context(), "default", wire.ReleaseRequest{AppSpec: spec, Base: plan.Base})
	for _, err := range []error{direct, released} {
		if !strings.Contains(fmt.Sprint(err), `has the database file "/tmp/shop.db"`) {
			t.Errorf("got %v", err)
		}
	}
	for _, command := range []string{"function update shop --timeout 1m", "restart shop", "alias set shop live 2"} {
		o.expect(false, `has the database file "/tmp/shop.db"`, "%s", command)
	}
	o.expect(true, "2 orders", "invoke shop -d 1")

	o.do(`invoke shop -d "clear"`)
	o.do("deploy %s", project(3, shop))
	o.expect(true, "1 orders", "invoke shop -d 1")
	o.do("deploy %s", project(3, shop+"waive: database:/tmp/*.db"))

	o.script(true, "", "echo old | covey secret set KEY")
	o.do("deploy %s", project(4, shop+"secrets: [KEY]"))
	o.expect(true, "1 orders", "invoke shop -d 1")
	o.script(false, "has the database file", "echo new | covey secret set KEY")
	o.expect(false, "has the database file", "rollback shop --to 1")
	o.expect(false, "has the database file", "rollback --app default --to 1 --yes")
	o.expect(true, "2 orders", "invoke shop -d 1")
	o.expect(false, "takes only database:PATH", "function update shop --waive volume:/tmp")
	o.do("function update shop --waive database:/tmp/shop.db")
	o.expect(true, "1 orders", "invoke shop -d 1")
	o.script(true, "", "echo new | covey secret set KEY")
	o.do("restart shop")
	o.do("rollback shop --to 1")
}

func TestIntegrationACommandCannotPublishWhatADeployWouldRefuse(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	_, o := pythonCluster(t)
	dir := folder(t, "main.py", "def handler(e, c): pass", "covey.yaml", "name: web", "public/a.html", "", "data/users", "SQLite format 3\x00")
	o.do("deploy %s", dir)
	o.expect(false, "anyone could download data/users", "trigger create data web --route /data/{path*} --auth public --set staticDir=data")
	o.do("trigger create data web --route /data/{path*} --set staticDir=data")
	o.do("trigger create files web --route /files/{path*} --auth public --set staticDir=public")
	check(t, os.WriteFile(dir+"/public/dump.sql", nil, 0o644))
	o.expect(false, "waive: ['publish:public/dump.sql']", "deploy %s", dir)
}
