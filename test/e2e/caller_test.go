package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client/caller"
	"github.com/covey-dev/covey/test/loopback"
	"github.com/covey-dev/covey/test/testenv"
)

func (c *cluster) caller() *caller.Client {
	cfg := caller.Config{Token: c.token}
	for _, n := range c.nodes {
		cfg.Addresses = append(cfg.Addresses, n.api)
	}
	cl, err := caller.New(cfg)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(cl.Close)
	return cl
}

func TestCallerCallsNowAndLater(t *testing.T) {
	t.Parallel()
	c, o := execCluster(t, 1)
	o.deployLine("double", `n=$(cat); [ "$n" != 0 ] && exec expr "$n" + "$n"
echo '{"errorType": "Zero", "errorMessage": "nothing to double", "final": true}' >&2; exit 1`)
	ctx, double := t.Context(), caller.NewFunction[int, int](c.caller(), "default/double:live")
	submit := func(n int, opts ...caller.Option) caller.Receipt {
		t.Helper()
		receipt, err := double.Submit(ctx, n, opts...)
		check(t, err)
		return receipt
	}
	if n, err := double.Invoke(ctx, 2); n != 4 || err != nil {
		t.Errorf("got %d, %v", n, err)
	}
	_, direct := double.Invoke(ctx, 0)
	_, awaited := double.Wait(ctx, submit(0).ID)
	for _, err := range []error{direct, awaited} {
		if failure, ok := errors.AsType[*caller.Error](err); !ok || failure.Type != "Zero" {
			t.Errorf("got %v", err)
		}
	}

	tomorrow := submit(3, caller.WithDelay(24*time.Hour), caller.WithDedup("k"))
	if n, err := double.Wait(ctx, submit(4, caller.WithDelay(time.Second)).ID); n != 8 || err != nil {
		t.Errorf("got %d, %v", n, err)
	}
	if again := submit(3, caller.WithDedup("k")); tomorrow.Duplicate || again != (caller.Receipt{ID: tomorrow.ID, Duplicate: true, Status: "waiting"}) {
		t.Errorf("got %+v after %+v", again, tomorrow)
	}
	check(t, double.Cancel(ctx, tomorrow.ID))
	if again := submit(3, caller.WithDedup("k")); again.Duplicate || again.ID == tomorrow.ID {
		t.Errorf("got %+v, although the cancellation has freed the key", again)
	}
	if _, err := double.Wait(ctx, tomorrow.ID); !errors.Is(err, caller.ErrCancelled) {
		t.Errorf("got %v", err)
	}
	if _, err := double.Submit(ctx, 1, caller.WithDelay(367*24*time.Hour)); err == nil {
		t.Error("a delay of over a year was accepted")
	}
}

// patientHandlers wait until they are cancelled if their input is not 0. With 2 they start a child first. They return when they started.
var patientHandlers = map[string]map[string]string{
	"go": {"go.mod": "module f\ngo 1.26.0\n", "main.go": `package main
import ("context"; "os/exec"; "time"; covey "github.com/covey-dev/covey/plugins/sdk/go")
var started = time.Now().String()
func main() {
	covey.ServeJSON(func(ctx context.Context, n int) (string, error) {
		if n == 2 { if err := exec.Command("/bin/sleep", "600").Start(); err != nil { return "", err } }
		if n > 0 { <-ctx.Done() }
		return started, ctx.Err()
	})
}`},
	"python": {"main.py": `import asyncio, subprocess, time
started = time.time()
async def handler(n, context):
    if n == 2: subprocess.Popen(["/bin/sleep", "600"])
    if n: await asyncio.sleep(600)
    return started
`},
	"nodejs": {"index.mjs": `import {spawn} from 'node:child_process';
import {setTimeout} from 'node:timers/promises';
const started = Date.now();
export async function handler(n, context) {
	if (n === 2) spawn('/bin/sleep', ['600']);
	if (n) await setTimeout(600000, null, {signal: context.signal});
	return started;
}`},
}

func TestIntegrationTimeoutSparesAHandlerThatReturns(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := newCluster(t, 1)
	o := operator{t, c.nodes[0].dir}
	for runtime, files := range patientHandlers {
		o.do("deploy %s %s --timeout 2s --max-instances 1", runtime, testenv.Tree(t, files))
		f := caller.NewFunction[int, any](c.caller(), runtime)
		startedAfter := func(input int) any {
			if _, err := f.Invoke(t.Context(), input); input != 0 && !errors.Is(err, caller.ErrTimeout) {
				t.Errorf("%s: got %v", runtime, err)
			}
			started, err := f.Invoke(t.Context(), 0)
			check(t, err)
			return started
		}
		first := startedAfter(0)
		if startedAfter(1) != first {
			t.Errorf("%s: the timeout has ended the process", runtime)
		}
		if startedAfter(2) == first {
			t.Errorf("%s: the process has outlived a timeout with a child", runtime)
		}
	}
}

func TestIntegrationStatusNamesALeakUntilItIsFixed(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	c := newCluster(t, 1)
	o := operator{t, c.nodes[0].dir}
	dir := testenv.Tree(t, map[string]string{"main.py": "kept = []\ndef handler(n, context): kept.append(b'x' * n)\n"})
	o.do("deploy leaky %s --memory 64MiB --concurrency 1", dir)
	leaky := caller.NewFunction[int, any](c.caller(), "leaky")
	for range 300 {
		_, _ = leaky.Invoke(t.Context(), 1<<20) // one in fifty is killed
	}
	o.awaitSaid("default/leaky:1 keeps running out of memory", "status")
	o.do("deploy leaky %s --memory 1GiB --yes", dir)
	testenv.Until(t, "the status has calmed down", func() bool { return !strings.Contains(o.do("status"), "out of memory") })
}

// guideFiles returns the named files of a guide.
func guideFiles(t *testing.T, name string) map[string]string {
	page, err := os.ReadFile("../../docs/guides/" + name)
	check(t, err)
	files := map[string]string{}
	for _, m := range regexp.MustCompile("(?s)\\*\\*`([^`]+)`\\*\\*\n\n```\\w+\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		files[m[1]] = m[2]
	}
	return files
}

// shopCall is one request to the guide's service.
type shopCall struct {
	id    string
	began time.Time
	err   error
}

func TestIntegrationServiceOutlivesDeploysRestartsAndASilentMachine(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	db, sql := startPostgres(t)
	sql("ALTER ROLE postgres PASSWORD 'quail'; CREATE TABLE payments (number bigserial, id text PRIMARY KEY, cents int)")
	c := newCluster(t, 3)
	c.awaitHealthy(3, formTime)
	o := operator{t, c.nodes[0].dir}
	o.do(approveLoopback)
	c.setSecret("DATABASE_URL", "postgres://postgres:quail@"+db.addr)
	dir, service := buildShop(t, c, db.addr)
	o.do("deploy --yes %s/charge", dir)

	var calls []shopCall
	stop := offerOrders(service, func(call shopCall) { calls = append(calls, call) })
	defer stop()
	mostConnections := 0
	for build := range 30 {
		o.do("deploy --yes %s/charge --env BUILD=%d", dir, build)
		n, err := strconv.Atoi(sql("SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend'"))
		check(t, err)
		mostConnections = max(mostConnections, n)
	}
	o.do("rollback charge")
	for _, n := range c.nodes {
		c.awaitMayRestart()
		c.restartWith(n, n.bin)
	}
	victim := c.leader()
	lost := time.Now()
	victim.pause()
	time.Sleep(25 * time.Second) // sleeps long enough for a client to return to it by mistake
	stop()

	var accepted []string
	for _, call := range calls {
		nearLoss := call.began.After(lost.Add(-shopDeadline)) && call.began.Before(lost.Add(5*time.Second))
		if call.err == nil {
			accepted = append(accepted, call.id)
		} else if !nearLoss {
			t.Errorf("call %s, %v after the loss: %v", call.id, call.began.Sub(lost), call.err)
		}
	}
	t.Logf("%d of %d calls were accepted; PostgreSQL had at most %d connections", len(accepted), len(calls), mostConnections)
	testenv.Within(t, 3*time.Minute, "every accepted call is booked", func() error {
		booked := strings.Fields(sql("SELECT id FROM payments"))
		for _, id := range accepted {
			if !slices.Contains(booked, id) {
				return fmt.Errorf("%s is missing", id)
			}
		}
		return nil
	})
	if log, err := os.ReadFile(db.dir + "/log"); err != nil || bytes.Contains(log, []byte("too many clients")) {
		t.Errorf("PostgreSQL has refused connections: %v", err)
	}
	victim.resume()
}

// buildShop compiles the guide's function, and starts its service. It returns their folder and the service's URL.
func buildShop(t *testing.T, c *cluster, database string) (dir, url string) {
	files := guideFiles(t, "go-service.md")
	address := loopback.Address(t)
	files["web/main.go"] = strings.ReplaceAll(files["web/main.go"], "127.0.0.1:8080", address)
	files["charge/covey.yaml"] = strings.ReplaceAll(files["charge/covey.yaml"], "127.0.0.1:5432", database) + "code: charge\n"
	dir = testenv.Tree(t, files)
	shell(t, `export GOWORK=off CGO_ENABLED=0; pgx=$(grep -o 'github.com/jackc/pgx/v5 v[^ ]*' ../../go.mod | tr ' ' @); cp ../../go.sum "$1"; cd "$1"
"$2" function sdk go; go mod init example.com/shop; go mod edit -replace github.com/covey-dev/covey=./.covey/sdk -require "$pgx"
go build -mod=mod -o charge/charge ./charge; go build -mod=mod -o service ./web`, dir, c.nodes[0].bin)
	var addresses []string
	for _, n := range c.nodes {
		addresses = append(addresses, n.api)
	}
	service := exec.Command(dir + "/service")
	service.Env = []string{"COVEY_ADDR=" + strings.Join(addresses, ","), "COVEY_TOKEN=" + c.token}
	check(t, service.Start())
	t.Cleanup(func() { _ = service.Process.Kill(); _ = service.Wait() })
	testenv.Poll(t, func() error {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return dir, "http://" + address
}

// shopDeadline is how long a customer waits. It is shorter than a client needs to give up on a silent node.
const shopDeadline = 9 * time.Second

// offerOrders sends twenty orders a second to the service until stop, half of them for the background. The calls of report do not overlap.
func offerOrders(service string, report func(shopCall)) (stop func()) {
	var stopped atomic.Bool
	var sending sync.WaitGroup
	var mu sync.Mutex
	customer := &http.Client{Timeout: shopDeadline}
	sending.Go(func() {
		for i := 0; i < 20*30*60 && !stopped.Load(); i++ {
			time.Sleep(50 * time.Millisecond) // sleeps to pace the load
			sending.Go(func() {
				route := []string{"now", "later"}[i%2]
				call := shopCall{id: fmt.Sprint(route, i), began: time.Now()}
				resp, err := customer.Post(service+"/"+route, "application/json", strings.NewReader(fmt.Sprintf(`{"id": %q, "cents": 5}`, call.id)))
				if call.err = err; err == nil {
					defer resp.Body.Close()
					if text, _ := io.ReadAll(resp.Body); resp.StatusCode != http.StatusOK {
						call.err = errors.New(string(text))
					}
				}
				mu.Lock()
				defer mu.Unlock()
				report(call)
			})
		}
	})
	return func() {
		stopped.Store(true)
		sending.Wait()
	}
}

func TestCallerReachesGroupsAndData(t *testing.T) {
	t.Parallel()
	c, o := execCluster(t, 1)
	o.deployLine("echo", `n=$(cat); [ "$n" != '"fail"' ] || exit 65; printf %s "$n"`)
	for _, kind := range []string{"queue", "table", "bucket"} {
		o.do("%s create data", kind)
	}
	ctx, cl := t.Context(), c.caller()
	equal := func(got, want any) {
		t.Helper()
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}

	const name = "Müller & Söhne/1"
	echo, group := caller.NewFunction[string, string](cl, "echo"), cl.Group(name)
	calls := []caller.Submission[string]{
		{Input: "a", Options: []caller.Option{caller.WithDedup("a"), caller.WithOrderKey("k"), caller.WithPriority(caller.High)}},
		{Input: "again", Options: []caller.Option{caller.WithDedup("a")}},
		{Input: strings.Repeat("large", 10_000)},
		{Input: "fail"},
	}
	for range 300 { // more than a request takes
		calls = append(calls, caller.Submission[string]{Options: []caller.Option{caller.WithDelay(300 * 24 * time.Hour), caller.WithGroup("later")}})
	}
	receipts, err := echo.SubmitAll(ctx, calls, caller.WithGroup(name))
	check(t, err)
	equal(receipts[1], caller.Receipt{ID: receipts[0].ID, Duplicate: true})
	counts, err := group.Wait(ctx)
	check(t, err)
	equal([]any{counts.Succeeded, counts.Failed, counts.Total}, "[2 1 3]")
	first, err := echo.Status(ctx, receipts[0].ID)
	check(t, err)
	equal([]string{first.Group, first.Priority, first.OrderKey}, []string{name, "high", "k"})
	var failed []string
	for call, err := range cl.Select(caller.Selector{Group: name, Status: "failed"}).List(ctx) {
		check(t, err)
		failed = append(failed, call.ID)
	}
	equal(failed, []string{receipts[3].ID})
	equal(fmt.Sprint(group.Redrive(ctx)), "1 <nil>")
	equal(fmt.Sprint(cl.Group("later").Cancel(ctx)), "300 <nil>")
	_, err = cl.Group("").Redrive(ctx)
	equal(errors.Is(err, caller.ErrInvalid), true)

	inputs := folder(t, "in.jsonl", "1\n\"fail\"\n3\n")
	o.expect(false, "", "map echo %s/in.jsonl --resume nightly --priority low", inputs)
	counts, err = cl.Group("map:nightly").Wait(ctx)
	check(t, err)
	equal([]any{counts.Succeeded, counts.Failed, counts.Map.Status, counts.Map.Total, counts.Map.Failed}, "[2 1 finished 3 1]")
	o.expect(true, "last failure", "invocation count --group map:nightly")
	o.expect(true, "\nline 2 ", "invocation count --group map:nightly")

	queue := caller.NewQueue[string](cl, "data")
	for _, text := range []string{"draft", "final"} {
		_, err := queue.Send(ctx, text, caller.WithGroup("acme"), caller.WithDedup("doc"), caller.WithReplace())
		check(t, err)
	}
	if waiting := o.expect(true, `group="acme"`, "queue peek data"); strings.Contains(waiting, "draft") {
		t.Errorf("the queue has:\n%s", waiting)
	}

	table := caller.NewTable[[]int](cl, "data")
	revision, err := table.Put(ctx, "a/1", []int{1}, caller.IfRevision(0))
	check(t, err)
	_, err = table.Put(ctx, "a/1", nil, caller.IfRevision(0))
	equal(errors.Is(err, caller.ErrConflict), true)
	var items []caller.Item[[]int]
	for item, err := range table.List(ctx, "a/") {
		check(t, err)
		items = append(items, item)
	}
	equal(items, []caller.Item[[]int]{{Key: "a/1", Value: []int{1}, Revision: revision}})
	check(t, table.Delete(ctx, "a/1"))
	_, err = table.Get(ctx, "a/1")
	equal(errors.Is(err, caller.ErrNotFound), true)

	bucket := caller.NewBucket(cl, "data")
	check(t, bucket.Put(ctx, "in/a b.txt", "text/plain", strings.NewReader("text")))
	var text strings.Builder
	for object, err := range bucket.List(ctx, "in/") {
		check(t, err)
		check(t, bucket.Get(ctx, object.Key, &text))
	}
	equal(text.String(), "text")
	check(t, bucket.Delete(ctx, "in/a b.txt"))
	equal(errors.Is(bucket.Get(ctx, "in/a b.txt", &text), caller.ErrNotFound), true)
}
