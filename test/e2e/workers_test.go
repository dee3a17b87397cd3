package e2e

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/websocket"

	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/test/testenv"
)

// workerProject is a copy of testdata/worker, with a cluster of three nodes for it.
type workerProject struct {
	*testing.T
	c          *cluster
	dir, tools string
}

// try runs a command in the project's folder, and returns all that it prints.
func (p workerProject) try(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(p.Context(), 6*testenv.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, coveyBin, append(args, "--data-dir", p.c.nodes[1].dir)...)
	cmd.Dir = p.dir
	cmd.Env = append(environment(), "PATH="+p.tools+"/bin:"+os.Getenv("PATH"), "npm_config_offline=true", "XDG_CACHE_HOME="+p.dir+"/../cache", "XDG_CONFIG_HOME="+p.dir+"/..")
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (p workerProject) expect(succeeds bool, want string, args ...string) string {
	p.Helper()
	out, err := p.try(args...)
	if (err == nil) != succeeds || !strings.Contains(out, want) {
		p.Fatalf("covey %.300q: %v, want %q in:\n%.3000s", args, err, want, out)
	}
	return out
}

func (p workerProject) write(name, text string) {
	p.Helper()
	check(p, os.WriteFile(filepath.Join(p.dir, name), []byte(text), 0o644))
}

// edit replaces texts in a file, and returns a function that undoes that.
func (p workerProject) edit(name string, pairs ...string) (undo func()) {
	p.Helper()
	before, err := os.ReadFile(filepath.Join(p.dir, name))
	check(p, err)
	p.write(name, strings.NewReplacer(pairs...).Replace(string(before)))
	return func() { p.write(name, string(before)) }
}

// fetch returns the status and the body. A body makes the request a PUT.
func (p workerProject) fetch(node int, path string, body []byte, header ...string) (string, http.Header) {
	request, err := http.NewRequestWithContext(p.Context(), map[bool]string{true: "GET", false: "PUT"}[body == nil], "http://"+p.c.nodes[node].api+"/app/default"+path, bytes.NewReader(body))
	check(p, err)
	for i := 0; i < len(header); i += 2 {
		request.Header.Set(header[i], header[i+1])
	}
	response, err := webClient().Transport.RoundTrip(request)
	if err != nil {
		return err.Error(), nil
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body) // a part of it fails the comparison
	return fmt.Sprintf("%d %s", response.StatusCode, bytes.TrimSpace(text)), response.Header
}

func (p workerProject) answers(node int, path string, body []byte, want string, header ...string) http.Header {
	p.Helper()
	got, answered := p.fetch(node, path, body, header...)
	if got != want {
		p.Fatalf("%s on node %d: got %.500s, want %s", path, node, got, want)
	}
	return answered
}

// awaitAnswer repeats a read, which may fail while its data moves to a new instance.
func (p workerProject) awaitAnswer(path, want string) {
	p.Helper()
	testenv.Eventually(p, path, func() error {
		if got, _ := p.fetch(0, path, nil); got != want {
			return fmt.Errorf("got %.500s, want %s", got, want)
		}
		return nil
	})
}

// awaitRows is awaitAnswer for a query.
func (p workerProject) awaitRows(within time.Duration, query, want string) {
	p.Helper()
	testenv.Within(p, within, query, func() error {
		if got, err := p.try("d1", "execute", "shop", "DB", query); err != nil || !strings.Contains(got, want) {
			return fmt.Errorf("%v: got %.500s, want %s", err, got, want)
		}
		return nil
	})
}

func TestIntegrationWorkers(t *testing.T) {
	testenv.Slow(t)
	testenv.Root(t)
	p := workerProject{T: t, dir: filepath.Join(t.TempDir(), "project"), tools: testenv.Dependency(t, "wrangler")}
	check(t, os.CopyFS(p.dir, os.DirFS("testdata/worker")))
	check(t, os.Symlink(p.tools+"/node_modules", p.dir+"/node_modules"))
	postgres, sql := startPostgres(t)
	t.Parallel()
	p.c = newClusterWith(t, 3, func(int) []string { return []string{"--unrestricted-network=false"} })
	p.c.awaitHealthy(3, formTime)
	sql("CREATE USER shop PASSWORD 'quail'")
	p.edit("covey.yaml", "127.0.0.1", "'"+postgres.addr+"'")

	p.expect(false, "covey runtime install workerd1", "deploy")
	p.expect(false, "is not the pinned package", "runtime", "install", "workerd1", "--from", "package.json")
	p.expect(true, "1.2026", "runtime", "install", "workerd1", "--from", p.tools+"/workerd.tgz")
	p.expect(false, "SIGNING_KEY", "deploy")
	orders := "postgres://shop:quail@" + postgres.addr + "/postgres?sslmode=require&sslrootcert=ORDERS_CA"
	for name, value := range map[string]string{"SIGNING_KEY": "wax", "ORDERS": orders, "ORDERS_CA": string(mustRead(t, postgres.dir+"/ca.pem"))} {
		p.write("secret", value)
		p.expect(true, "", "secret", "set", name, "--from-file", "secret")
	}
	p.expect(true, "", "app", "limits", "default", "--private-network", postgres.addr)
	p.expect(true, "new bucket/shop-state", "deploy", "--allow-unauthenticated")

	// Each step leaves data for the next ones.
	for _, step := range []struct {
		name string
		run  func(workerProject)
	}{
		{"requests", workerProject.requests},
		{"storage", workerProject.storage},
		{"WebSockets", workerProject.webSockets},
		{"events", workerProject.events},
		{"dumps", workerProject.dumps},
		{"deploys", workerProject.deploys},
		{"quota", workerProject.quota},
	} {
		if !t.Run(step.name, func(t *testing.T) { step.run(workerProject{t, p.c, p.dir, p.tools}) }) {
			// Errors that repeat would hide the cause, such as the end of an instance.
			logs, _ := p.try("logs", "shop")
			cause := regexp.MustCompile(`(?m)^.* (platform|warn) .*\n`).FindAllString(logs, 50)
			t.Fatalf("the first warnings:\n%s\nthe end of the log:\n%s", strings.Join(cause, ""), logs[max(0, len(logs)-4000):])
		}
	}
}

func (p workerProject) requests() {
	// It has neither the other Worker's secret, nor the engine's access key.
	p.answers(0, "/env", nil, `200 ["ASSETS AUTH DB FILES JOBS LIMITS NOTES ORDERS ORDERS_CA QUOTED ROOM",7,"\"é\\\n"]`)
	p.answers(1, "/client", nil, `200 ["127.0.0.1",null,"object"]`, "CF-Connecting-IP", "192.0.2.1", "X-Forwarded-For", "192.0.2.1", "cf-ipcountry", "AQ")
	p.answers(1, "/throw", nil, "500 Internal Server Error")
	p.answers(2, "/sign", nil, `200 "order by wax for shop"`)
	p.answers(0, "/orders", nil, `200 [{"ssl":true}]`)
	if header := p.answers(1, "/about", nil, "200 about us"); header.Get("X-Frame-Options") != "DENY" {
		p.Errorf("an asset has the headers %v", header)
	}
	p.answers(2, "/old", nil, "301 ")
	p.answers(2, "/_headers", nil, "200 null")
	testenv.Eventually(p, "the log", func() error {
		if logs, _ := p.try("logs", "shop"); !strings.Contains(logs, "info served http://") || !strings.Contains(logs, "at Object.throw") {
			return fmt.Errorf("got %s", logs)
		}
		return nil
	})
}

func (p workerProject) storage() {
	for node := range 3 {
		p.answers(node, "/room", nil, fmt.Sprint("200 ", node+1))
		p.answers(node, "/note", fmt.Append(nil, "of ", node), "200 null")
		for reader := range 3 {
			p.answers(reader, "/note", nil, fmt.Sprintf(`200 "of %d"`, node))
		}
	}
	p.answers(0, "/file", make([]byte, 9<<20), "200 9437184")
	p.answers(1, "/file", nil, "200 9437184")
	p.expect(true, "ann", "d1", "execute", "shop", "main", "INSERT INTO people (name) VALUES ('ann'); SELECT body FROM words('ann')")
	p.expect(false, "UNIQUE", "d1", "execute", "shop", "DB", "INSERT INTO people (name) VALUES ('bob'); INSERT INTO people (name) VALUES ('ann')")
	p.expect(false, `has ["main"]`, "d1", "execute", "shop", "other", "SELECT 1")

	// Whoever may only call the Worker cannot reach its database.
	const wipe = `{"statements": ["DELETE FROM people"]}`
	_, _ = p.try("invoke", "shop", "-d", wipe, "--attribute", asserted.SQL+"=main")
	p.fetch(0, "/people", []byte(wipe), asserted.SQL, "main", "X-"+asserted.SQL, "main")
	token, err := covey("token", "create", "--scope", "invoke", "--scope", "read", "--data-dir", p.c.nodes[1].dir)
	check(p, err)
	p.write("token", token)
	p.expect(false, "deploy", "d1", "execute", "shop", "DB", "DELETE FROM people", "--addr", p.c.nodes[0].api, "--token-file", "token")
	p.answers(2, "/people", nil, "200 1")
}

func (p workerProject) webSockets() {
	var sockets []*websocket.Conn
	for _, n := range p.c.nodes {
		socket, err := websocket.Dial("ws://"+n.api+"/app/default/room", "", "http://"+n.api)
		check(p, err)
		defer socket.Close()
		check(p, socket.SetDeadline(time.Now().Add(testenv.Timeout)))
		sockets = append(sockets, socket)
	}
	check(p, websocket.Message.Send(sockets[0], "hello"))
	for _, socket := range sockets {
		var text string
		if err := websocket.Message.Receive(socket, &text); err != nil || text != "hello" {
			p.Errorf("got %q, %v", text, err)
		}
	}
}

func (p workerProject) events() {
	p.answers(1, "/jobs", nil, "200 null")
	p.awaitRows(time.Minute+testenv.Timeout, "SELECT group_concat(what ORDER BY what) FROM seen", "cron * * * * *,failed bad ,jobs 1970 1,jobs bad 1,jobs bad 2,jobs good 1\n")
}

func (p workerProject) deploys() {
	undo := p.edit("wrangler.jsonc", `"vars"`, `"ai": {"binding": "MODEL"}, "vars"`)
	p.expect(false, "waive: [MODEL]", "deploy", "--yes")
	undo()
	undo = p.edit("wrangler.jsonc", `"name": "shop"`, `"name": "store", "workers_dev": false`, `"consumers"`, `"unused"`)
	p.expect(false, "start store with an empty D1 database main", "deploy")
	undo()
	undo = p.edit("wrangler.jsonc", `"main" }`, `"other" }`)
	p.expect(false, "leave the data of shop's D1 database main behind", "deploy")
	undo()

	p.answers(0, "/later", nil, "200 null")
	p.expect(true, "", "restart", "shop")
	p.awaitRows(testenv.Timeout, "SELECT what FROM seen", "later")
	testenv.Until(p, "the log warns of waitUntil", func() bool {
		logs, _ := p.try("logs", "shop", "--level", "warn")
		return strings.Contains(logs, "loses any work of waitUntil")
	})

	p.write("migrations/0003_third.sql", "ALTER TABLE people ADD county DEFAULT 'Kent'; SELECT * FROM missing")
	p.expect(false, "no such table: missing", "deploy")
	p.awaitRows(testenv.Timeout, "SELECT group_concat(name) FROM pragma_table_info('people')", "id,name,photo,town\n")
	p.edit("migrations/0003_third.sql", "missing", "people")
	p.edit("src/index.js", "class Room", "class Hall")
	p.edit("wrangler.jsonc", `"Room" }`, `"Hall" }`, `["Room"] }`, `["Room"] }, { "tag": "v2", "renamed_classes": [{ "from": "Room", "to": "Hall" }] }`, `["* * * * *"]`, "[]")
	p.expect(true, "removed trigger shop.cron", "deploy")
	p.awaitRows(testenv.Timeout, "SELECT county FROM people LIMIT 1", "Kent")
	p.expect(true, "", "rollback", "shop", "--yes")
	p.awaitAnswer("/note", `200 "of 2"`)
	p.expect(true, "", "deploy", "--yes")
	testenv.Eventually(p, "the renamed class", func() error {
		var visits int
		got, _ := p.fetch(1, "/room", nil)
		if _, err := fmt.Sscanf(got, "200 %d", &visits); err != nil {
			return fmt.Errorf("got %s", got)
		} else if visits < 4 {
			p.Fatalf("the object has begun again, at %d", visits)
		}
		return nil
	})
}

func (p workerProject) dumps() {
	const content = `SELECT count(*), sum(length(CAST(photo AS BLOB))), group_concat(DISTINCT typeof(photo)) FROM people;
		SELECT id, hex(name), quote(substr(photo, -40)), iif(typeof(photo) = 'real', printf('%!.20e', photo), '') FROM people WHERE id < 12 OR id > 30000;
		SELECT rowid, hex(what) FROM seen; SELECT * FROM words_node; SELECT count(*) FROM pets; SELECT count(*) FROM words('ann OR p30'); SELECT * FROM sqlite_sequence ORDER BY name; SELECT name FROM d1_migrations`
	// At a full minute, the schedule would write a row that the dump lacks.
	schedule := regexp.MustCompile(`shop\.cron-\w+`).FindString(p.expect(true, "shop.cron", "trigger", "list"))
	p.expect(true, "", "trigger", "pause", schedule)
	defer p.expect(true, "", "trigger", "resume", schedule)
	p.expect(true, "", "d1", "execute", "shop", "DB", `INSERT INTO people (name, photo) VALUES
		('it''s;' || char(10, 0, 233), 9007199254740993), ('b', 0.1 + 0.2), ('c', randomblob(1500000)), ('d', hex(randomblob(900000))), ('e', x''), ('f', '7');
		WITH n(i) AS (SELECT 1 UNION SELECT i + 1 FROM n LIMIT 30000) INSERT INTO people (name) SELECT 'p' || i FROM n;
		DELETE FROM seen WHERE rowid = 1; INSERT INTO seen VALUES (CAST(x'ff41' AS TEXT)); CREATE TABLE words_node AS SELECT 'no shadow';
		INSERT INTO pets SELECT id, 'quail' FROM people LIMIT 5000; DELETE FROM people WHERE name = 'p30000'`)
	before := p.expect(true, "30006", "d1", "execute", "shop", "DB", content)
	p.expect(true, "exported", "d1", "export", "shop", "DB", "dump.sql.gz")
	p.expect(false, "--yes", "d1", "import", "shop", "DB", "dump.sql.gz")

	// A dump from before a migration gets it.
	p.write("old.sql", "CREATE TABLE people (name); INSERT INTO people VALUES ('old');"+
		"CREATE TABLE d1_migrations (id INTEGER PRIMARY KEY, name UNIQUE); INSERT INTO d1_migrations VALUES (1, '0001_first.sql')")
	p.expect(true, "imported 4 statements", "d1", "import", "shop", "DB", "old.sql", "--yes")
	p.expect(true, "old   Ely", "d1", "execute", "shop", "DB", "SELECT name, town FROM people")
	p.write("broken.sql", "CREATE TABLE people (name); INSERT INTO missing VALUES (1)")
	p.expect(false, "no such table", "d1", "import", "shop", "DB", "broken.sql", "--yes")
	p.answers(0, "/people", nil, "200 1")

	p.expect(true, "imported", "d1", "import", "shop", "DB", "dump.sql.gz", "--yes")
	if after := p.expect(true, "", "d1", "execute", "shop", "DB", content); after != before {
		p.Errorf("before the export:\n%s\nafter the import:\n%s", before, after)
	}
	p.imports()
}

func (p workerProject) quota() {
	p.expect(true, "", "app", "limits", "default", "--max-storage", "1MiB")
	testenv.Eventually(p, "a refusal", func() error {
		if got, _ := p.fetch(0, "/file", make([]byte, 9<<20)); !strings.HasPrefix(got, "500") {
			return fmt.Errorf("got %s", got)
		}
		return nil
	})
	p.expect(true, "", "restart", "shop")
	p.awaitAnswer("/people", "200 30006")
	p.awaitAnswer("/note", `200 "of 2"`)
	p.awaitAnswer("/file", "200 9437184")

	// The status names the only remedy for a database.
	const remove = "DELETE FROM pets"
	p.expect(false, "", "d1", "execute", "shop", "DB", remove)
	testenv.Eventually(p, "the remedy", func() error {
		if status, _ := p.try("status"); !strings.Contains(status, "--max-storage SIZE`, because deleting from a Worker's D1") {
			return fmt.Errorf("got %s", status)
		}
		return nil
	})
	p.expect(true, "", "app", "limits", "default", "--max-storage", "1GiB")
	p.awaitRows(testenv.Timeout, remove+"; SELECT count(*) || ' pets' FROM pets", "0 pets")
}
