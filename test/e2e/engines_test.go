package e2e

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/loopback"
	"github.com/covey-dev/covey/test/testenv"
)

// engine is a server that a test can restart.
type engine struct {
	t         *testing.T
	addr, dir string
	command   func() *exec.Cmd
	stop      func()
}

// newEngine gives the server a directory that belongs to nobody, since PostgreSQL refuses root.
func newEngine(t *testing.T) *engine {
	dir, err := os.MkdirTemp("", "covey-engine-")
	if err != nil {
		t.Fatal(err)
	}
	e := &engine{t: t, addr: loopback.Address(t), dir: dir, stop: func() {}}
	shell(t, `chown nobody "$1"`, dir)
	t.Cleanup(func() {
		if e.stop(); t.Failed() {
			t.Logf("%s:\n%s", e.command().Path, tail(dir+"/log", 4<<10))
		}
		_ = os.RemoveAll(dir)
	})
	return e
}

func (e *engine) restart() {
	e.stop()
	log, err := os.OpenFile(e.dir+"/log", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		e.t.Fatal(err)
	}
	defer log.Close()
	cmd := e.command()
	cmd.Dir, cmd.Stdout, cmd.Stderr = e.dir, log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGQUIT, Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	if err := startProcess(cmd); err != nil {
		e.t.Fatal(err)
	}
	e.stop = sync.OnceFunc(func() { _, _ = cmd.Process.Signal(syscall.SIGINT), cmd.Wait() })
}

// selfSigned makes the server's certificate, which is also its CA.
const selfSigned = `openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out ca.pem -subj /CN=test \
	-addext subjectAltName=IP:127.0.0.1 2>/dev/null; chown nobody key.pem ca.pem`

func startNATS(t *testing.T) (*engine, jetstream.JetStream) {
	e, program := newEngine(t), testenv.Program(t, "nats-server")
	_, port, _ := net.SplitHostPort(e.addr)
	shell(t, `cd "$1"; `+selfSigned, e.dir)
	e.command = func() *exec.Cmd {
		return exec.Command(program, "-a", "127.0.0.1", "-p", port, "-js", "-sd", "data", "--user", "ann", "--pass", "quail",
			"--tls", "--tlscert", "ca.pem", "--tlskey", "key.pem")
	}
	e.restart()
	var conn *nats.Conn
	testenv.Poll(t, func() (err error) {
		conn, err = nats.Connect("tls://ann:quail@"+e.addr, nats.RootCAs(e.dir+"/ca.pem"), nats.MaxReconnects(-1), nats.ReconnectWait(50*time.Millisecond))
		return err
	})
	t.Cleanup(conn.Close)
	js, _ := jetstream.New(conn, jetstream.WithDefaultTimeout(testenv.Timeout)) // the option is valid
	return e, js
}

// startPostgres returns a server with the default wal_level, and a function that runs SQL there.
func startPostgres(t *testing.T) (*engine, func(string) string) {
	return startPostgresFrom(t, testenv.Postgres(t)["debian"])
}

func startPostgresFrom(t *testing.T, bin string) (*engine, func(string) string) {
	e := newEngine(t)
	_, port, _ := net.SplitHostPort(e.addr)
	shell(t, `cd "$1"; setpriv --reuid 65534 --regid 65534 --clear-groups "$2/initdb" -D data -U postgres --no-sync --no-locale -E UTF8 \
		--auth-local trust --auth-host scram-sha-256; `+selfSigned, e.dir, bin)
	e.command = func() *exec.Cmd {
		return exec.Command(bin+"/postgres", "-D", "data", "-h", "127.0.0.1", "-p", port, "-k", e.dir, "-F", "-c", "shared_buffers=16MB",
			"-c", "ssl=on", "-c", "ssl_cert_file="+e.dir+"/ca.pem", "-c", "ssl_key_file="+e.dir+"/key.pem")
	}
	e.restart()
	return e, func(sql string) string {
		t.Helper()
		psql := func(sql string) (string, error) {
			return run(bin+"/psql", "-h", e.dir, "-p", port, "-U", "postgres", "-qAt", "-c", sql)
		}
		testenv.Poll(t, func() error { _, err := psql("SELECT"); return err })
		out, err := psql(sql)
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(out)
	}
}

// relay is a function that reports each batch to the test, and returns the test's answer.
const relay = `import json, os, urllib.request
def handler(event, context):
    batch = {"events": event if isinstance(event, list) else [event], "ids": context.attributes.get("event-ids", "").split(",")}
    return json.load(urllib.request.urlopen(os.environ["TO"], json.dumps(batch).encode()))
`

// arrivals records the events that reach relay. It fails every poisonEvery-th.
type arrivals struct {
	mu               sync.Mutex
	seen             map[int]bool // by number
	latest           map[int]int  // by row
	other            []string     // events without a number
	repeats, skipped int          // skipped counts events that overtook one of their row
}

const poisonEvery, rows = 250, 50

func (a *arrivals) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var batch struct {
		Events []json.RawMessage
		IDs    []string
	}
	if json.NewDecoder(r.Body).Decode(&batch) != nil {
		return // its node was killed
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	failed, held := []any{}, map[int]bool{}
	for i, raw := range batch.Events {
		var e struct {
			N   int
			New struct{ N int }
		}
		_ = json.Unmarshal(raw, &e)
		n := e.N + e.New.N
		switch {
		case n == 0:
			a.other = append(a.other, string(raw))
			continue
		case e.New.N > 0 && held[n%rows]:
			continue // it comes again after the failed one
		case a.seen[n]:
			a.repeats++
		case e.New.N > rows && a.latest[n%rows] != n-rows:
			a.skipped++
		}
		if a.seen[n], a.latest[n%rows] = true, max(a.latest[n%rows], n); n%poisonEvery == 0 {
			failed, held[n%rows] = append(failed, map[string]string{"itemIdentifier": batch.IDs[i]}), true
		}
	}
	_ = json.NewEncoder(w).Encode(map[string]any{"batchItemFailures": failed})
}

// await waits for n numbered events, and for other events that contain the texts.
func (a *arrivals) await(t *testing.T, n int, texts ...string) {
	t.Helper()
	testenv.Within(t, testenv.Size(3*testenv.Timeout, time.Hour), "events arrive", func() error {
		a.mu.Lock()
		defer a.mu.Unlock()
		others := strings.Join(a.other, "\n")
		for _, text := range texts {
			if !strings.Contains(others, text) {
				return fmt.Errorf("no %.100s in %.2000s", text, others)
			}
		}
		if len(a.seen) < n {
			return fmt.Errorf("%d of %d", len(a.seen), n)
		}
		return nil
	})
}

// approveLoopback lets functions and connections reach the test's servers.
const approveLoopback = "cluster network --private-network 127.0.0.0/8"

// deployRelay deploys a relay under a name.
func deployRelay(o operator, name string) *arrivals {
	a := &arrivals{seen: map[int]bool{}, latest: map[int]int{}}
	server := httptest.NewServer(a)
	o.t.Cleanup(server.Close)
	o.do("deploy %s %s --runtime python --env TO=%s --set network=%s --timeout 1m --max-instances 3 --no-check",
		name, folder(o.t, "main.py", relay), server.URL, server.Listener.Addr())
	return a
}

func TestIntegrationJetStreamAndPostgres(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "/usr/bin/python3")
	flags := []string{"--runtimes", "python"}
	bus, js := startNATS(t)
	db, sql := startPostgres(t)
	c := newClusterWith(t, 3, func(int) []string { return flags })
	c.awaitHealthy(3, formTime)
	o := operator{t, c.nodes[0].dir}
	for name, value := range map[string]string{"GOOD": "quail", "BAD": "grouse"} {
		o.do("secret set %s --from-file %s/value", name, folder(t, "value", value))
	}
	o.do(approveLoopback)
	connectNATS(o, bus, js)
	connectPostgres(o, db, sql)
	testRowChanges(o, sql)
	testBackedQueue(o)
	testRepeatedPublish(o, c, js)
	testJobFromJetStream(o, js)
	testAppDeletion(o, db, sql)
	t.Run("conformance", func(t *testing.T) {
		conform(t, c, builtinSource(c, "queue"), builtinSource(c, "stream"), jetStreamSource(js), postgresSource(c, sql))
	})

	// Events flow from both servers while the connectors and the leader die, a node joins and the servers restart.
	messages, changes := deployRelay(o, "messages"), deployRelay(o, "changes")
	const delivery = " --batch 50 --attempts 2 --set minBackoff=100ms --set maxBackoff=100ms"
	o.do("trigger create messages messages --jetstream bus/ORDERS" + delivery)
	o.do("stream create postgres/counters --connection db --tables counters")
	o.do("trigger create changes changes --postgres counters" + delivery)
	leader := c.leader()
	join, total, sent := c.joinToken(), testenv.Size(2000, 100_000), 0
	send := func() {
		from := sent + 1
		sent += total / 4
		for n := from; n <= sent; n++ {
			testenv.Poll(t, func() error {
				_, err := js.Publish(t.Context(), "orders.new", fmt.Appendf(nil, `{"n":%d}`, n), jetstream.WithMsgID(fmt.Sprint(n)))
				return err
			})
		}
		// Most transactions are small, but the first of each round holds half of it.
		sql(fmt.Sprintf(`DO $$ BEGIN FOR i IN %d..%d LOOP INSERT INTO counters VALUES (i %% %d, i) ON CONFLICT (id) DO UPDATE SET n = i;
			IF i > %d THEN COMMIT; END IF; END LOOP; END $$`, from, sent, rows, (from+sent)/2))
		messages.await(t, from)
		changes.await(t, from)
	}
	send()
	c.signalConnectors(syscall.SIGKILL)
	send()
	leader.kill()
	send()
	joiner := newNode(t, "node-4")
	joiner.start(append(flags, "--join", strings.Replace(join, leader.peer, c.others(leader)[0].peer, 1))...)
	bus.restart()
	db.restart()
	send()
	messages.await(t, total)
	changes.await(t, total)
	cl := c.client(c.others(leader)...)
	testenv.Within(t, 3*testenv.Timeout, "only the poison is left, as dead letters", func() error {
		backlog, err := cl.Backlog(t.Context(), "default")
		settled := 0
		for _, q := range backlog.Queues {
			if q.Kind == "trigger" && q.Ready+q.Leased+q.Delayed == 0 && q.Dead >= uint64(total/poisonEvery) {
				settled++
			}
		}
		if err == nil && settled != 2 {
			err = fmt.Errorf("%+v", backlog.Queues)
		}
		return err
	})
	changes.mu.Lock()
	messages.mu.Lock()
	t.Logf("of %d events each, %d are retried by design; JetStream repeated %d and PostgreSQL %d", total, total/poisonEvery, messages.repeats, changes.repeats)
	if changes.skipped > 0 {
		t.Errorf("%d changes overtook an earlier one of their row", changes.skipped)
	}
	messages.mu.Unlock()
	changes.mu.Unlock()

	for _, name := range []string{"counters", "notes"} {
		if err := cl.DeleteSource(t.Context(), "default", "postgres", name, true); err != nil {
			t.Fatal(err)
		}
	}
	testenv.Until(t, "the slots and publications are dropped", func() bool {
		return sql("SELECT slot_name FROM pg_replication_slots UNION SELECT pubname FROM pg_publication") == ""
	})
	bus.stop()
	testenv.Until(t, "the status names the connection", func() bool {
		s, err := cl.Status(t.Context())
		return err == nil && strings.Contains(fmt.Sprint(s.Problems), "connection default/bus does not work")
	})
}

func connectNATS(o operator, bus *engine, js jetstream.JetStream) {
	create := fmt.Sprintf("connection create bus nats+tls://ann@%s --server-ca %s/ca.pem", bus.addr, bus.dir)
	o.expect(false, "covey secret set", "connection create bus nats://ann:quail@%s", bus.addr)
	o.expect(false, "check the address", "connection create bus nats://%s", loopback.Address(o.t))
	o.expect(false, "--server-ca", "connection create bus nats+tls://%s", bus.addr)
	o.expect(false, "--password-secret", "%s --password-secret BAD", create)
	o.do("app limits capped --max-network example.com")
	o.expect(false, "forbidden", "connection create capped/bus nats://%s", bus.addr)
	o.do("%s --password-secret GOOD", create)
	o.expect(false, "used by connection/bus", "secret delete GOOD --yes")
	if _, err := js.CreateStream(o.t.Context(), jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}}); err != nil {
		o.t.Fatal(err)
	}
}

func connectPostgres(o operator, db *engine, sql func(string) string) {
	sql(`CREATE ROLE ann LOGIN PASSWORD 'quail'; GRANT ALL ON SCHEMA public TO ann; SET ROLE ann;
		CREATE TABLE counters (id int PRIMARY KEY, n int); ALTER TABLE counters REPLICA IDENTITY FULL;
		CREATE TABLE notes (id int PRIMARY KEY, body text, done bool); ALTER TABLE notes ALTER body SET STORAGE EXTERNAL`)
	create := fmt.Sprintf("connection create db postgres+tls://ann@%s/postgres --server-ca %s/ca.pem --password-secret", db.addr, db.dir)
	for _, options := range []string{"", "?sslmode=require"} {
		o.expect(false, "--server-ca; or add ?sslmode=no-verify", "connection create db postgres://ann@%s/postgres%s --password-secret GOOD", db.addr, options)
	}
	o.expect(false, "check the user", "%s BAD", create)
	o.do("%s GOOD", create)
	const source = "stream create postgres/notes --connection db --tables notes"
	o.expect(false, "SET wal_level = logical", source)
	sql("ALTER SYSTEM SET wal_level = logical")
	db.restart()
	sql("SELECT")
	o.expect(false, "ALTER ROLE ann REPLICATION", source)
	sql("ALTER ROLE ann REPLICATION")
	o.expect(false, "no table notes_old", "%s_old", source)
	o.expect(false, "ALTER TABLE notes REPLICA IDENTITY FULL", source)
	sql("ALTER TABLE notes REPLICA IDENTITY FULL")
	o.expect(false, "GRANT CREATE ON DATABASE", source)
	sql("GRANT CREATE ON DATABASE postgres TO ann")
	o.do(source)
	o.expect(false, "used by postgres/notes", "connection delete db --yes")
}

func testRowChanges(o operator, sql func(string) string) {
	got := deployRelay(o, "notes")
	o.do("trigger create notes notes --postgres notes --batch 10")
	sql(`INSERT INTO notes VALUES (1, repeat('x', 100000), false); UPDATE notes SET done = true;
		ALTER TABLE notes ADD tags jsonb; UPDATE notes SET body = 'short'; UPDATE notes SET id = 2, tags = '["a"]';
		INSERT INTO notes VALUES (3, repeat('y', 7000000)); TRUNCATE notes`)
	got.await(o.t, 0,
		fmt.Sprintf(`"new": {"body": "%s", "done": true, "id": 1}`, strings.Repeat("x", 100000)), // an unchanged TOAST value
		`"op": "delete", "schema": "public", "table": "notes", "key": {"id": 1}, "old": {"body": "short", "done": true, "id": 1, "tags": null}`,
		`"key": {"id": 2}, "new": {"body": "short", "done": true, "id": 2, "tags": ["a"]}`,
		`"omitted": ["body"]`, `"op": "truncate"`)
}

// testBackedQueue runs the same producer, worker and polling client on both kinds of queue.
func testBackedQueue(o operator) {
	o.expect(false, "delay is not supported", "queue create late --connection bus --delay 1s")
	got := deployRelay(o, "worker")
	for name, backing := range map[string]string{"builtin": "", "backed": " --connection bus"} {
		o.do("queue create %s --visibility-timeout 1h%s", name, backing)
		o.do(`queue send %s -d {"polled":true}`, name)
		o.expect(true, "polled", "queue receive %s --max-wait 30s --no-delete --visibility-timeout 1s", name)
		o.expect(true, "polled", "queue receive %s --max-wait 30s", name)
		o.do(`queue send %s -d {"from":"%[1]s"}`, name)
		o.do("trigger create %s worker --queue %[1]s --batch 2", name)
		got.await(o.t, 0, `{"from": "`+name+`"}`)
	}
	o.expect(false, "order by key is not supported", "queue send backed -d {} --key k")
	testenv.Poll(o.t, func() error {
		var list []wire.Connection
		if out := o.do("connection list -o json"); json.Unmarshal([]byte(out), &list) != nil || len(list[0].UsedBy) != 1 || list[0].UsedBy[0].Lag != 0 {
			return fmt.Errorf("the queue is not empty: %s", out)
		}
		return nil
	})
}

// testRepeatedPublish sends one request through every node, as a client does that gets no response.
func testRepeatedPublish(o operator, c *cluster, js jetstream.JetStream) {
	o.do("queue create once --connection bus --remote ONCE")
	for _, n := range c.nodes {
		testenv.Until(o.t, n.name+" accepts the events", func() bool {
			return sendRequest(o.t, n, "POST /v1/apps/default/sources/queue/once/events/batch", `{"events":[{"text":"1"},{"text":"2"}]}`,
				withBearer(c.token), wire.HeaderRequestID, "repeated") == http.StatusAccepted
		})
	}
	stream, err := js.Stream(o.t.Context(), "ONCE")
	if err != nil {
		o.t.Fatal(err)
	}
	if stored := stream.CachedInfo().State.Msgs; stored != 2 {
		o.t.Errorf("the stream has %d messages, want 2", stored)
	}
	o.do("queue delete once --yes")
}

func testJobFromJetStream(o operator, js jetstream.JetStream) {
	got := deployRelay(o, "job --set job=true")
	_, err := js.CreateStream(o.t.Context(), jetstream.StreamConfig{Name: "JOBS"})
	if err == nil {
		_, err = js.Publish(o.t.Context(), "JOBS", []byte(`{"job":true}`))
	}
	if err != nil {
		o.t.Fatal(err)
	}
	o.do("trigger create job job --jetstream bus/JOBS --set start=all")
	got.await(o.t, 0, `{"job": true}`)
	o.do("trigger delete job --yes")
}

// testAppDeletion checks that a slot is dropped although its password is deleted with it.
func testAppDeletion(o operator, db *engine, sql func(string) string) {
	sql("SET ROLE ann; CREATE TABLE brief (); ALTER TABLE brief REPLICA IDENTITY FULL")
	o.do("secret set brief/GOOD --from-file %s/value", folder(o.t, "value", "quail"))
	o.do("connection create brief/db postgres://ann@%s/postgres?sslmode=no-verify --password-secret GOOD", db.addr)
	o.do("stream create brief/postgres/rows --connection db --tables brief")
	sql("DROP TABLE brief; CREATE TABLE brief (); ALTER TABLE brief REPLICA IDENTITY FULL")
	testenv.Until(o.t, "the new table is reported", func() bool {
		return strings.Contains(o.do("connection list --app brief"), "table brief was dropped")
	})
	o.do("app delete brief --yes")
	if left := sql("SELECT slot_name FROM pg_replication_slots WHERE slot_name LIKE 'covey_brief%'"); left != "" {
		o.t.Errorf("slot %s is left", left)
	}
}
