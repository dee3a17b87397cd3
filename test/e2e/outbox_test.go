package e2e

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/internal/outbox"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins/frame"
	sdk "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/tasks"
	"github.com/covey-dev/covey/test/e2e/ledger"
	"github.com/covey-dev/covey/test/testenv"
)

// outboxApp is the app "default", with a worker and an outbox on a server without logical replication. Covey's user is no superuser.
type outboxApp struct {
	*taskApp
	c    *cluster
	db   *engine
	sql  func(string) string
	pool *pgxpool.Pool
}

var (
	mailTask  = tasks.New[ledger.Order, ledger.Execution]("mail")
	laterTask = tasks.New[ledger.Order, ledger.Execution]("later")
)

// newOutboxApp lets Covey reach the database at the address that reach returns.
func newOutboxApp(t *testing.T, nodes int, reach func(*testing.T, *engine) string) *outboxApp {
	t.Parallel()
	testenv.Root(t)
	a := &outboxApp{c: newCluster(t, nodes)}
	a.taskApp = newTaskApp(t, a.c, "default")
	a.db, a.sql = startPostgres(t)
	a.sql(a.c.covey("outbox", "migration"))
	a.sql(`ALTER ROLE postgres PASSWORD 'quail'; CREATE ROLE covey LOGIN PASSWORD 'quail'; GRANT SELECT, DELETE ON covey_outbox TO covey;
		CREATE TABLE orders (call text PRIMARY KEY)`)
	o := operator{t, a.c.nodes[0].dir}
	o.do(approveLoopback)
	o.do("secret set DB --from-file %s/password", folder(t, "password", "quail"))
	o.do("connection create db postgres://covey@%s/postgres?sslmode=disable --password-secret DB", reach(t, a.db))
	a.deployWith("mail", frame.Task{Name: "mail"}, frame.Task{Name: "secret"})
	var err error
	a.pool, err = pgxpool.New(t.Context(), "postgres://postgres:quail@"+a.db.addr+"/postgres?sslmode=disable")
	check(t, err)
	t.Cleanup(a.pool.Close)
	return a
}

func directly(_ *testing.T, db *engine) string { return db.addr }

// throughPgBouncer starts PgBouncer in its transaction mode, with its default settings otherwise.
func throughPgBouncer(t *testing.T, db *engine) string {
	program := testenv.Program(t, "/usr/sbin/pgbouncer")
	e := newEngine(t)
	_, port, _ := strings.Cut(e.addr, ":")
	_, dbPort, _ := strings.Cut(db.addr, ":")
	shell(t, `cd "$1"; echo '"covey" "quail"' > users
		printf '%s\n' '[databases]' "postgres = host=127.0.0.1 port=$3" '[pgbouncer]' listen_addr=127.0.0.1 "listen_port=$2" unix_socket_dir= \
			pool_mode=transaction auth_type=scram-sha-256 auth_file=users > pgbouncer.ini; chmod a+r *`, e.dir, port, dbPort)
	e.command = func() *exec.Cmd { return exec.Command(program, "pgbouncer.ini") }
	e.restart()
	testenv.Poll(t, func() error {
		conn, err := pgx.Connect(t.Context(), "postgres://covey:quail@"+e.addr+"/postgres?sslmode=disable")
		if err != nil {
			return err
		}
		return conn.Close(t.Context())
	})
	return e.addr
}

func (a *outboxApp) deployWith(listed string, declared ...frame.Task) {
	a.Helper()
	check(a.T, a.tryDeploy(a.c, worker("worker", "", declared...)+"sources:\n  outbox/main: {connection: db, tasks: ["+listed+"]}\n"))
}

// commit submits a call in a transaction of its own.
func (a *outboxApp) commit(task *tasks.Task[ledger.Order, ledger.Execution], options ...tasks.Option) (id string) {
	a.Helper()
	check(a.T, pgx.BeginFunc(a.Context(), a.pool, func(tx pgx.Tx) error {
		call, err := task.Submit(a.Context(), aNote, append(options, tasks.WithTx(tx))...)
		id = call.ID
		return err
	}))
	return id
}

func (a *outboxApp) insert(name, options string) string {
	return a.sql(fmt.Sprintf(`INSERT INTO covey_outbox (app, name, options, payload) VALUES ('default', '%s', '%s', '{"op":"note"}') RETURNING id`, name, options))
}

func (a *outboxApp) status(id string) *wire.Invocation {
	a.Helper()
	call, err := a.api.Invocation(a.Context(), a.name, id)
	check(a.T, err)
	return call
}

func (a *outboxApp) awaitRows(want string) {
	a.Helper()
	testenv.Eventually(a.T, want+" rows are left", func() error {
		if got := a.sql("SELECT count(*) FROM covey_outbox"); got != want {
			return errors.New("there are " + got)
		}
		return nil
	})
}

func (a *outboxApp) awaitAlert(want string) {
	a.Helper()
	testenv.Eventually(a.T, "the status says "+want, func() error {
		if out, err := covey("status", "--data-dir", a.c.nodes[0].dir); !strings.Contains(fmt.Sprint(out, err), want) {
			return fmt.Errorf("it says %s, %v", out, err)
		}
		return nil
	})
}

func TestIntegrationOutboxMakesCallsOfCommittedRows(t *testing.T) {
	testenv.Slow(t)
	a := newOutboxApp(t, 1, throughPgBouncer)
	for _, step := range []func(*outboxApp){
		onlyACommitMakesACall, rowsKeepTheirOptions, aGroupIncludesItsRows, invalidRowsBecomeDeadLetters, rowsWaitForTheirTask, aFullQuotaLosesNoRow, theStatusNamesAStuckOutbox,
	} {
		step(a)
	}
}

func onlyACommitMakesACall(a *outboxApp) {
	ctx := a.Context()
	tx, err := stdlib.OpenDBFromPool(a.pool).BeginTx(ctx, new(sql.TxOptions))
	check(a.T, err)
	calls, err := mailTask.SubmitAll(ctx, []ledger.Order{aNote, {Op: ledger.OpNote, Marker: strings.Repeat("x", 5<<20)}}, tasks.WithSQLTx(tx))
	check(a.T, err)
	_, err = a.api.WaitResponse(ctx, a.name, calls[0].ID)
	a.refused(err, "still open or was rolled back")
	a.succeeds(a.commit(mailTask)) // an open transaction holds up no later one
	check(a.T, tx.Commit())
	for _, call := range calls {
		a.succeeds(call.ID)
	}

	undone, err := a.pool.Begin(ctx)
	check(a.T, err)
	call, err := mailTask.Submit(ctx, aNote, tasks.WithTx(undone))
	check(a.T, errors.Join(err, undone.Rollback(ctx)))
	_, err = a.api.Invocation(ctx, a.name, call.ID)
	a.refused(err, "still open or was rolled back")

	_, err = mailTask.Submit(ctx, ledger.Order{Marker: strings.Repeat("x", 6<<20)}, tasks.WithTx(a.pool))
	a.refused(err, "at_most_6_mib")
}

func rowsKeepTheirOptions(a *outboxApp) {
	delayed := a.commit(mailTask, tasks.WithDelay(time.Hour), tasks.WithGroup("acme"), tasks.WithPriority(sdk.High), tasks.WithOrderKey("k"), tasks.WithDedup("d"))
	duplicate := a.commit(mailTask, tasks.WithDedup("d"))
	a.awaitRows("0")
	if s := a.status(duplicate); s.ID != delayed || s.Group != "acme" || s.Priority != "high" {
		a.Errorf("the ID of a duplicate of %s leads to %+v", delayed, s)
	}
	if s := a.status(delayed); s.WaitReason != "delayed" || s.OrderKey != "k" {
		a.Errorf("the delayed call is %+v", s)
	}
	replacement := a.commit(mailTask, tasks.WithDedup("d"), tasks.WithReplace())
	a.succeeds(replacement)
	if s, _ := a.wait(duplicate); s.ReplacedBy != replacement {
		a.Errorf("the replaced call is %+v", s)
	}

	var ordered []tasks.Call[ledger.Execution]
	check(a.T, pgx.BeginFunc(a.Context(), a.pool, func(tx pgx.Tx) (err error) {
		ordered, err = mailTask.SubmitAll(a.Context(), []ledger.Order{{HoldMS: 100}, aNote, aNote}, tasks.WithOrderKey("o"), tasks.WithTx(tx))
		return err
	}))
	var last time.Time
	for i, call := range ordered {
		began := a.succeeds(call.ID).Began
		if !began.After(last) {
			a.Errorf("call %d of one key has begun before its predecessor", i)
		}
		last = began
	}
}

// aGroupIncludesItsRows asks right after a commit, when an idle outbox has hardly moved the rows yet.
func aGroupIncludesItsRows(a *outboxApp) {
	ctx := a.Context()
	commit := func(group string) {
		time.Sleep(time.Second) // sleeps so that the outbox is polled less often
		_, err := mailTask.SubmitAll(ctx, []ledger.Order{{HoldMS: 200}, aNote}, tasks.WithGroup(group), tasks.WithTx(a.pool))
		check(a.T, err)
	}
	commit("awaited")
	if n, err := a.api.WaitGroup(ctx, a.name, "awaited"); err != nil || n.Succeeded != 2 {
		a.Errorf("the wait ends with %+v, %v", n, err)
	}
	commit("followed")
	follower, err := a.api.InvokeAsync(ctx, &client.Call{Function: "mail", Body: []byte("{}")}, client.AsyncOptions{After: "followed", Group: "followed"})
	check(a.T, err)
	if got := a.succeeds(follower).After; got == nil || got.Succeeded != 2 {
		a.Errorf("the call that follows the group has learnt %+v", got)
	}

	first := a.commit(mailTask, tasks.WithUnique("u"), tasks.WithDelay(time.Hour))
	second := a.commit(mailTask, tasks.WithUnique("u"))
	a.awaitRows("0")
	if s := a.status(second); s.ID != first {
		a.Errorf("the ID of a second call with the unique key of %s leads to %+v", first, s)
	}
	check(a.T, a.api.CancelInvocation(ctx, a.name, first))
}

func invalidRowsBecomeDeadLetters(a *outboxApp) {
	for _, row := range []struct{ name, options, reason string }{
		{"mail", `not JSON`, "read its options"},
		{"mail", `{"gruop": "a"}`, "gruop"},
		{"mail", `{"priority": "urgent"}`, "priority"},
		{"mail", `{"attributes": {"a b": "c"}}`, "not valid in a header"},
		{"mail:99", `{}`, "no such version"},
		{"mail", `{"parent": "other", "depth": 16}`, "probably a loop"},
	} {
		if call, _ := a.wait(a.insert(row.name, row.options)); call.Status != wire.InvocationFailed || !strings.Contains(call.Reason, row.reason) {
			a.Errorf("%+v is %s: %s", row, call.Status, call.Reason)
		}
	}
	a.succeeds(a.insert("mail:1", `{"attributes": {"depth": "99", "covey-once": "true", "covey-qualifier": "99"}}`))
	a.succeeds(a.insert("mail", `{"parent": "mail", "depth": 16, "delay_ms": 1000}`))
}

func rowsWaitForTheirTask(a *outboxApp) {
	waiting, cancelled, unlisted := a.commit(laterTask), a.commit(laterTask), a.insert("secret", "{}")
	a.sql(`INSERT INTO covey_outbox (app, name) VALUES ('preview', 'mail')`)
	a.succeeds(a.commit(mailTask))
	for _, id := range []string{waiting, unlisted} {
		if s := a.status(id); s.Status != wire.InvocationWaiting || !strings.Contains(s.Reason, "outbox/main lists it") {
			a.Errorf("a row whose task is not listed is %+v", s)
		}
	}
	for _, id := range []string{cancelled, unlisted} {
		check(a.T, a.api.CancelInvocation(a.Context(), a.name, id))
	}
	a.deployWith("mail, later", frame.Task{Name: "mail"}, frame.Task{Name: "later"})
	a.succeeds(waiting)
	if s := a.status(cancelled); s.Status != wire.InvocationCancelled || s.Attempts != 0 {
		a.Errorf("the cancelled row is %+v", s)
	}
	a.awaitRows("1") // that of the other app
}

func aFullQuotaLosesNoRow(a *outboxApp) {
	o := operator{a.T, a.c.nodes[0].dir}
	o.do("app limits default --max-storage 1MiB")
	testenv.Eventually(a.T, "the quota refuses calls", func() error {
		if _, err := a.api.Submit(a.Context(), a.call("mail", aNote), client.AsyncOptions{}); !strings.Contains(fmt.Sprint(err), "quota") {
			return fmt.Errorf("the submission returns %w", err)
		}
		return nil
	})
	id := a.commit(mailTask)
	a.awaitAlert("outbox/default/main cannot move its rows")
	if s := a.status(id); s.Status != wire.InvocationWaiting {
		a.Errorf("the call is %+v", s)
	}
	o.do("app limits default --max-storage 1GiB")
	a.succeeds(id)
}

func theStatusNamesAStuckOutbox(a *outboxApp) {
	a.sql(`UPDATE covey_outbox SET created_at = now() - interval '1 hour'`)
	a.awaitAlert("its oldest row calls preview/mail")
	a.sql("DROP TABLE covey_outbox")
	a.awaitAlert("covey outbox migration")
	a.sql(outbox.Migration + "GRANT SELECT, DELETE ON covey_outbox TO covey")
	a.succeeds(a.commit(mailTask))
	if strings.Contains(a.c.metricsText(), "covey_connection_crashes_total{") {
		a.Error("the connector has crashed")
	}
}

func TestIntegrationOutboxRunsEveryCommittedCallAndNoOther(t *testing.T) {
	testenv.Slow(t)
	outboxUnderFaults(t, 0)
}

func TestSoakOutboxOutlastsTheMemoryOfDuplicates(t *testing.T) {
	testenv.Slow(t)
	outboxUnderFaults(t, events.DedupWindow+30*time.Second)
}

// outboxUnderFaults ends with rows that are moved, and cannot be deleted. The cluster then runs for outage, and is down for as long.
func outboxUnderFaults(t *testing.T, outage time.Duration) {
	a := newOutboxApp(t, 3, directly)
	c := a.c
	writing, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	var attempted, cancelled sync.Map
	defer writers.Wait()
	defer stop()
	for i := range 4 {
		writers.Go(func() {
			a.write(writing, rand.New(rand.NewPCG(testenv.Seed(t), uint64(i))), &attempted, &cancelled)
		})
	}
	progress := func() {
		t.Helper()
		from := c.group(t, "orders").Total
		testenv.Eventually(t, "further rows are moved", func() error {
			if counts, err := c.client(c.up()...).Group(t.Context(), a.name, "orders"); err != nil || counts.Total < from+100 {
				return fmt.Errorf("the group has %+v, %w", counts, err)
			}
			return nil
		})
	}
	progress()
	for _, fault := range []func(){
		func() { n := c.leader(); n.kill(); n.start() },
		func() { a.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'covey'") },
		func() { c.signalConnectors(syscall.SIGKILL) },
		func() { shell(t, `kill -QUIT "$(head -1 "$1/data/postmaster.pid")"`, a.db.dir); a.db.restart() },
		func() { n := c.eventsLeader(); n.kill(); n.start() },
	} {
		fault()
		c.awaitHealthy(3, testenv.Timeout)
		progress()
	}
	a.sql(`CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE EXCEPTION ''no deletions''; END';
		CREATE TRIGGER refuse BEFORE DELETE ON covey_outbox FOR EACH ROW EXECUTE FUNCTION refuse()`)
	a.awaitAlert("no deletions")
	stop()
	writers.Wait()
	time.Sleep(outage) // sleeps until the store has forgotten all idempotency keys
	c.outage(time.Now().Add(outage))
	a.sql("DROP TRIGGER refuse ON covey_outbox")
	a.awaitRows("0")
	a.checkOrders(&attempted, &cancelled)
}

// write commits or rolls back orders with their calls, and cancels some. A failed commit may have succeeded, so the table orders has the truth.
func (a *outboxApp) write(ctx context.Context, r *rand.Rand, attempted, cancelled *sync.Map) {
	errUndo := errors.New("roll back")
	for n := 0; n < 20_000 && ctx.Err() == nil; n++ {
		var id string
		cancels := r.IntN(20) == 0
		err := pgx.BeginFunc(a.Context(), a.pool, func(tx pgx.Tx) error {
			group, delay := "orders", time.Duration(0)
			if cancels { // the cancellation then finds either the row or the message
				group, delay = "cancelled", time.Second
			}
			call, err := mailTask.Submit(a.Context(), aNote, tasks.WithTx(tx), tasks.WithGroup(group), tasks.WithDelay(delay))
			if id = call.ID; err != nil {
				return err
			}
			attempted.Store(id, group)
			time.Sleep(time.Duration(r.IntN(30)) * time.Millisecond) // sleeps so that rows commit out of order
			if _, err = tx.Exec(a.Context(), "INSERT INTO orders VALUES ($1)", id); err == nil && r.IntN(4) == 0 {
				return errUndo
			}
			return err
		})
		if err != nil && !errors.Is(err, errUndo) {
			time.Sleep(50 * time.Millisecond) // sleeps while the server is down
		} else if err == nil && cancels {
			brief, cancel := context.WithTimeout(ctx, time.Second)
			if a.api.CancelInvocation(brief, a.name, id) == nil {
				cancelled.Store(id, true)
			}
			cancel()
		}
	}
}

func (a *outboxApp) checkOrders(attempted, cancelled *sync.Map) {
	committed := map[string]bool{}
	for id := range strings.FieldsSeq(a.sql("SELECT call FROM orders")) {
		committed[id] = true
	}
	var orders, undone, cancellations uint64
	for key, group := range attempted.Range {
		id := key.(string)
		if !committed[id] {
			undone++
			_, err := a.api.Invocation(a.Context(), a.name, id)
			a.refused(err, "rolled back")
		} else if group == "orders" {
			orders++
			a.succeeds(id)
		} else if _, confirmed := cancelled.Load(id); confirmed {
			cancellations++
			if call, _ := a.wait(id); call.Status != wire.InvocationCancelled {
				a.Errorf("a cancelled call is %s", call.Status)
			}
		}
	}
	// A row that was moved twice would count twice.
	if got := a.c.group(a.T, "orders"); got.Total != orders || got.Succeeded != orders {
		a.Errorf("%d orders are committed, and their calls are %+v", orders, got)
	}
	if undone == 0 || cancellations == 0 {
		a.Error("the load has lacked rollbacks or cancellations")
	}
	a.Logf("%d commits, %d rollbacks and %d cancellations", orders, undone, cancellations)
}
