package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationReleases(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "/usr/bin/python3")
	testenv.Program(t, "/usr/bin/node")
	c := newCluster(t, 3)
	t.Run("shop", c.sellsInTwoProfiles)
	t.Run("under load", c.releasesUnderLoad)
	c.awaitHealthy(3, formTime)
	t.Run("previews", c.previewsStayUnderTheirPrefix)
	t.Run("interrupted", c.releasesAreWhole)
}

// request sends a request for a route to a node.
func (n *node) request(ctx context.Context, method, path, body string) (int, string) {
	req, _ := http.NewRequestWithContext(ctx, method, n.url()+path, strings.NewReader(body))
	req.Header.Set("Content-Type", "application/json")
	resp, err := webClient().Do(req)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, strings.TrimSpace(string(text))
}

func (c *cluster) sellsInTwoProfiles(t *testing.T) {
	const shop = "../../plugins/examples/shop"
	o := operator{t, c.nodes[0].dir}
	o.expect(false, "covey secret set shop/SIGNING_KEY", "deploy %s", shop)
	for app, env := range map[string][2]string{"shop": {"", "EUR"}, "shop-staging": {"--profile staging", "XTS"}} {
		o.do("secret set %s/SIGNING_KEY --from-file %s/key", app, folder(t, "key", "quail"))
		o.expect(true, app+": release 1 is live", "deploy %s %s", shop, env[0])
		var order struct{ ID string }
		if status, body := c.nodes[1].request(t.Context(), "POST", "/app/"+app+"/orders", `{"item":"seed","count":3}`); status != 202 || json.Unmarshal([]byte(body), &order) != nil {
			t.Fatalf("an order: %d %s", status, body)
		}
		testenv.Poll(t, func() error {
			var receipt strings.Builder
			err := c.once().GetObject(t.Context(), app, "documents", "receipts/"+order.ID+".txt", &receipt)
			_, sale := c.nodes[2].request(t.Context(), "GET", "/app/"+app+"/orders/"+order.ID, "")
			ledger := o.do("stream read %s/ledger", app)
			if !strings.Contains(receipt.String(), "3 x seed: 13.50 "+env[1]) || !strings.Contains(sale, `"cents":1350`) || !strings.Contains(ledger, order.ID) {
				return fmt.Errorf("receipt %q (%v), sale %s, ledger %s", &receipt, err, sale, ledger)
			}
			return nil
		})
	}
	o.expect(true, `"seed"`, `invoke shop/report -d {"time":"2026-12-24T02:00:00Z"}`)
	o.expect(true, "shop: release 1 is live", "deploy %s", shop) // each language builds the same bytes again

	// A function can use a new source as it starts. The data stays if the start then fails.
	early := folder(t, "covey.yaml", "app: early\nsources: {table/users: {}}\nfunctions: {f: {}}",
		"main.py", "import covey\nhandler = print\ntry: covey.table('users').put('a', 1)\nexcept Exception: raise SystemExit('no') from None\n1/0")
	o.expect(false, "ZeroDivisionError", "deploy %s", early)
	o.expect(true, "1", "item get early/users:a")
}

// TestIntegrationMigrationGuardsTheRelease has code that needs its column as it starts.
func TestIntegrationMigrationGuardsTheRelease(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "/usr/bin/python3")
	db, sql := startPostgres(t)
	sql("CREATE ROLE ann LOGIN SUPERUSER PASSWORD 'quail'; CREATE TABLE orders (); CREATE TABLE runs (n serial)")
	o := operator{t, newCluster(t, 1).nodes[0].dir}
	o.do("app limits books --private-network 127.0.0.1")
	app := func(column, kind string) string {
		return folder(t, "covey.yaml", `app: books
migration: migrate
defaults: {runtime: python, startTimeout: 1m, network: ["`+db.addr+`"]}
functions:
  api: {handler: api.handler}
  migrate: {handler: db.migrate, job: true}
`, "db.py", fmt.Sprintf(`import subprocess
def sql(text):
    done = subprocess.run(["%s/psql", "postgres://ann:quail@%s/postgres", "-c", text], capture_output=True, text=True)
    assert not done.returncode, done.stderr
def migrate(event, context):
    sql("INSERT INTO runs DEFAULT VALUES")
    sql("ALTER TABLE orders ADD IF NOT EXISTS %s %s")
`, testenv.Postgres(t)["debian"], db.addr, column, kind),
			"api.py", fmt.Sprintf("import db\ndb.sql('SELECT %s FROM orders')\ndef handler(event, context): return %[1]q", column))
	}
	for range 2 { // the job is left over from the first attempt
		o.expect(false, "does not exist", "deploy %s", app("total", "mony"))
		o.expect(false, "", "function show books/api")
	}
	o.do("deploy %s", app("total", "money"))
	before := o.do("release list --app books -o json")
	o.expect(false, "the deploy has stopped", "deploy %s", app("tax", "mony"))
	if o.expect(true, "total", "invoke books/api -d {}"); o.do("release list --app books -o json") != before {
		t.Error("a failed migration has made a release")
	}
	o.do("deploy %s", app("tax", "money"))
	o.expect(true, "tax", "invoke books/api -d {}")
	runs := sql("SELECT count(*) FROM runs")
	o.do("deploy %s", app("tax", "money"))
	o.do("rollback --app books")
	if o.expect(true, "total", "invoke books/api -d {}"); sql("SELECT count(*) FROM runs") != runs {
		t.Error("an identical deploy, a rollback or a retry has run a migration")
	}
}

func (c *cluster) previewsStayUnderTheirPrefix(t *testing.T) {
	o := operator{t, c.nodes[1].dir}
	token := func(app string) string {
		return "--token-file " + folder(t, "token", o.do("token create --scope deploy --description pipeline --only-app %s", app)) + "/token"
	}
	previews := token("pr-*")
	o.do("deploy %s %s", generation(t, "pr-7", 1), previews)
	o.expect(true, "pipeline", "release list --app pr-7")
	if apps := o.do("app list %s", previews); !strings.Contains(apps, "pr-7") || strings.Contains(apps, "shop") {
		t.Errorf("the token sees %s", apps)
	}
	for _, line := range []string{"deploy " + generation(t, "prod", 1), "app delete shop --yes", "app limits pr-7 --max-functions 9", "release list --app shop"} {
		o.expect(false, "exit status 4", "%s %s", line, previews)
	}
	o.expect(false, "a star", "app delete pr-* --yes %s", previews)
	o.expect(false, "exit status 4", "app delete pr-7 --yes %s", token("pr-7"))
	o.expect(false, "start of an app's name", "token create --scope deploy --only-app *")
	o.do("app delete pr-7 --yes %s", previews)
	if apps := o.do("app list"); strings.Contains(apps, "pr-7") {
		t.Errorf("the app has stayed: %s", apps)
	}
}

// releasesKeepPositions uses an app of its own, and the stream ORDERS.
func releasesKeepPositions(o operator, bus *engine, password string) {
	o.do("secret set filed/GOOD --from-file %s", password)
	o.do("app limits filed --private-network 127.0.0.1")
	dir := folder(o.t, "covey.yaml", `app: filed
functions: {}
sources: {queue/copies: {}}
connections: {bus: {url: "nats+tls://ann@`+bus.addr+`", passwordSecret: GOOD, serverCA: ca.pem}}
triggers: {copy: {jetstream: bus/ORDERS, to: queue/copies}}
profiles:
  named: {triggers: {copy: {group: mine}}}
  moved: {connections: {bus: {url: "nats+tls://ann@`+bus.addr+`/"}}}
  bare: {connections: null, triggers: null}
`)
	shell(o.t, `cp "$1/ca.pem" "$2"`, bus.dir, dir)
	o.do("deploy %s", dir)
	o.expect(false, "trigger/copy has not processed", "deploy %s --profile named", dir)
	o.expect(false, "the positions of trigger/copy", "deploy %s --profile moved", dir)
	o.do("deploy %s --profile bare --yes", dir)
	o.do("rollback --app filed")
	o.expect(true, "bus/ORDERS", "trigger list --app filed")
	o.do("app delete filed --yes")
}

// generation returns the folder of an app whose code, routes, functions and consumer all have the number n.
func generation(t *testing.T, app string, n int) string {
	return folder(t, "code/main.py", fmt.Sprintf(`import covey
def handler(event, context):
    if event: covey.table("seen").put(str(event["n"]), {})
    return %d`, n), "covey.yaml", fmt.Sprintf(`app: %s
defaults: {runtime: python, memory: 64MiB}
sources: {table/seen: {}}
functions:
  api:
    folder: code
    triggers:
      route-%[2]d: {route: GET /%[2]d, auth: public}
  worker-%[2]d:
    folder: code
    triggers:
      same: {route: GET /same, auth: public}
      work-%[2]d: {queue: work}
`, app, n))
}

func (c *cluster) releasesUnderLoad(t *testing.T) {
	o, api := operator{t, c.nodes[0].dir}, c.client()
	o.do("deploy %s", generation(t, "load", 1))
	ctx, stop := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	var served [3]atomic.Int64
	var sent atomic.Int64
	for _, n := range c.nodes {
		load.Go(func() {
			for i := 0; backoff.Sleep(ctx, 2*time.Millisecond) && !t.Failed(); i++ {
				path := []string{"same", "1", "2"}[i%3]
				switch status, body := n.request(t.Context(), "GET", "/app/load/"+path, ""); {
				case status == 200 && (body == path || path == "same"):
					served[i%3].Add(1)
				case status != 404 || path == "same" || !strings.Contains(body, "route"):
					t.Errorf("/%s on %s: %d %s", path, n.name, status, body)
				}
			}
		})
	}
	load.Go(func() {
		for backoff.Sleep(ctx, 5*time.Millisecond) && !t.Failed() {
			if _, err := api.Publish(t.Context(), "load", "queue", "work", wire.Publication{Event: wire.Event{Text: fmt.Sprintf(`{"n":%d}`, sent.Add(1))}}); err != nil {
				t.Errorf("send: %v", err)
			}
		}
	})
	serves := func(n int) {
		requests, events := served[n].Load(), sent.Load()
		testenv.Until(t, "the release serves", func() bool { return t.Failed() || served[n].Load() > requests+20 && sent.Load() > events+20 })
	}
	serves(1)
	o.do("deploy %s", generation(t, "load", 2))
	serves(2)
	for i := range testenv.Size(3, 101) {
		o.do("rollback --app load --to %d", i+1)
		serves(i%2 + 1)
	}
	stop()
	load.Wait()
	testenv.Poll(t, func() error {
		if seen := int64(strings.Count(o.do("item list load/seen -o json"), `"key"`)); seen != sent.Load() {
			return fmt.Errorf("%d of %d events were processed", seen, sent.Load())
		}
		return nil
	})
}

// releasesAreWhole strikes at each request of a deploy, through a proxy.
func (c *cluster) releasesAreWhole(t *testing.T) {
	deploy := func(addr string, args ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), coveyBin, append([]string{"deploy", "--addr", addr}, args...)...)
		cmd.Env = append(environment(), "COVEY_TOKEN="+c.token)
		return cmd
	}
	direct := func() string { return "http://" + c.leader().api }
	isLive := func(dir string) bool {
		var plan wire.Plan
		testenv.Poll(t, func() error {
			out, err := deploy(direct(), dir, "--dry-run", "-o", "json").Output()
			return errors.Join(err, json.Unmarshal(out, &plan))
		})
		return len(plan.Steps) == 0
	}
	n, old := 0, generation(t, "whole", 0)
	finish := func(dir string) {
		testenv.Poll(t, func() error {
			out, err := deploy(direct(), dir).CombinedOutput()
			if err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			return nil
		})
	}
	finish(old)
	for _, step := range []string{"/plan", "/code", "/functions/api", "/releases"} {
		for _, fault := range []string{"command before", "command after", "leader during", "leader after", "rival before"} {
			victim, when, _ := strings.Cut(fault, " ")
			if victim != "command" && step != "/releases" && !testenv.Soak() {
				continue
			}
			n += 2
			next, leader := generation(t, "whole", n), c.leader()
			forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: c.others(leader)[0].api})
			forward.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
			var once sync.Once
			reached, struck := make(chan struct{}), make(chan struct{})
			wait := func() { once.Do(func() { close(reached); <-struck }) }
			proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch {
				case !strings.HasSuffix(r.URL.Path, step):
					forward.ServeHTTP(w, r)
				case when == "during":
					go wait() // it ends with the strike
					forward.ServeHTTP(w, r)
				case when == "after":
					forward.ServeHTTP(httptest.NewRecorder(), r)
					wait()
					panic(http.ErrAbortHandler) // the response is lost
				default:
					if wait(); victim == "rival" {
						forward.ServeHTTP(w, r)
					}
				}
			}))
			cmd, done := deploy(proxy.URL, next), make(chan error, 1)
			var out strings.Builder
			cmd.Stderr = &out
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			go func() { done <- cmd.Wait() }()
			select {
			case <-reached:
			case err := <-done:
				if done <- err; when != "during" {
					t.Fatalf("%s %s: the command ended early: %v: %s", fault, step, err, &out)
				}
			}
			switch victim {
			case "command":
				_ = cmd.Process.Kill()
			case "leader":
				leader.kill()
			case "rival":
				old = generation(t, "whole", n+1)
				finish(old)
			}
			close(struck)
			err := <-done
			proxy.Close()
			if victim == "leader" {
				leader.start()
				c.awaitHealthy(3, formTime)
			} else if victim == "rival" && step != "/plan" && !strings.Contains(out.String(), "another deploy") {
				t.Errorf("%s %s: %v: %s", fault, step, err, &out)
			}
			committed := isLive(next)
			if !committed && (err == nil || fault == "command after" && step == "/releases" || !isLive(old)) || committed && victim == "command" && step != "/releases" {
				t.Fatalf("%s %s: committed is %t, after %v: %s", fault, step, committed, err, &out)
			}
			if finish(next); !isLive(next) {
				t.Fatalf("%s %s: repeating the command has not finished it", fault, step)
			}
			old = next
		}
	}
	// The last ten releases keep the code of the functions that they have.
	o := operator{t, c.leader().dir}
	all, err := c.client().Releases(t.Context(), "whole")
	if err != nil || len(all) != 10 {
		t.Fatalf("%d releases: %v", len(all), err)
	}
	o.do("rollback --app whole --to %d", all[9].Number)
	if _, err := c.client().Invoke(t.Context(), &client.Call{App: "whole", Function: "api"}); err != nil {
		t.Error(err)
	}
}
