package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// submitAll makes an asynchronous call for each number below count.
func submitAll(t *testing.T, cl *client.Client, function string, count int) []string {
	t.Helper()
	ids := make([]string, count)
	var submitting errgroup.Group
	submitting.SetLimit(8)
	for i := range ids {
		submitting.Go(func() (err error) {
			ids[i], err = cl.InvokeAsync(t.Context(), &client.Call{Function: function, Body: fmt.Appendf(nil, `"%d"`, i)}, client.AsyncOptions{})
			return err
		})
	}
	check(t, submitting.Wait())
	return ids
}

func (o operator) awaitSaid(want, command string) {
	o.t.Helper()
	testenv.Poll(o.t, func() error {
		out, _ := covey(append(strings.Fields(command), "--data-dir", o.dir)...) // the status fails if something is critical
		if !strings.Contains(out, want) {
			return fmt.Errorf("covey %s does not say %q: %s", command, want, out)
		}
		return nil
	})
}

func TestIntegrationBacklogDoesNotFloodAPoolOfPostgres(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	db, sql := startPostgres(t)
	sql("ALTER ROLE postgres PASSWORD 'quail'")
	var paid sync.Map
	partner := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if _, twice := paid.LoadOrStore(path.Base(r.URL.Path), true); twice {
			t.Errorf("%s was paid twice", r.URL.Path)
		}
	}))
	defer partner.Close()
	c := newCluster(t, 3)
	c.awaitHealthy(3, formTime)
	o := operator{t, c.nodes[0].dir}
	o.do(approveLoopback)
	program := t.TempDir() + "/payments"
	shell(t, `CGO_ENABLED=0 go build -o "$1" ../fixtures/payments`, program)
	o.do("deploy pay %s --runtime go --set network=%s,%s --env DATABASE_URL=postgres://postgres:quail@%[2]s --env PARTNER_URL=http://%[3]s",
		program, db.addr, partner.Listener.Addr())
	cl := c.once()
	direct := 0
	medianCall := func(more func(calls int) bool) time.Duration {
		var took []time.Duration
		for more(len(took)) {
			direct++
			began := time.Now()
			_, err := cl.Invoke(t.Context(), &client.Call{Function: "pay", Body: fmt.Appendf(nil, `"direct-%d"`, direct)})
			check(t, err)
			took = append(took, time.Since(began))
		}
		slices.Sort(took)
		t.Logf("%d direct calls: median %v, longest %v", len(took), took[len(took)/2], took[len(took)-1])
		return took[len(took)/2]
	}
	alone := medianCall(func(calls int) bool { return calls < 15 })

	ids := submitAll(t, c.client(), "pay", 4000)
	o.awaitSaid("the queue's window lets", "describe pay")
	o.awaitSaid("set `maxConcurrency` and `adaptive: false`", "describe pay")
	beside := medianCall(func(calls int) bool {
		last, err := cl.Invocation(t.Context(), "default", ids[len(ids)-1])
		return calls == 0 || calls < 2000 && err == nil && !last.Done()
	})
	// Both mostly wait for the database's sleep, so the ratio counts the calls in line, whatever the machine's speed.
	if beside > 4*alone {
		t.Errorf("a direct call takes %v beside the backlog, and %v without it", beside, alone)
	}
	for _, id := range ids {
		if call, err := cl.WaitInvocation(t.Context(), "default", id); err != nil || call.Status != wire.InvocationSucceeded || call.Attempts != 1 {
			t.Fatalf("%+v, %v", call, err)
		}
	}
}

func TestOutageNeedsNoOperator(t *testing.T) {
	t.Parallel()
	c, o := execCluster(t, 1)
	o.deployLine("task", `echo the database is down >&2; exit 1`)
	o.do("trigger create calls task --async --set minBackoff=100ms")
	said := o.mapSays(false, "goes on in the background", "invoke task --async --wait --request-id first -d 1")
	if !strings.Contains(said, "attempt 3 failed") && !strings.Contains(said, "attempt 4 failed") || !strings.Contains(said, "the database is down") {
		t.Errorf("--wait said %s", said)
	}
	o.awaitSaid("async/task of app default has events that keep failing (1), such as first", "status")
	o.deployLine("task", "cat")
	o.do("queue retry async/task")
	if call, err := c.client().WaitInvocation(t.Context(), "default", "first"); err != nil || call.Status != wire.InvocationSucceeded || call.Attempts < 4 {
		t.Errorf("%+v, %v", call, err)
	}
}

func TestQueueRetryEndsABackoffThatBlocksAKey(t *testing.T) {
	t.Parallel()
	c, o := execCluster(t, 1)
	o.deployLine("task", `[ "$COVEY_ATTEMPT" -lt 3 ] && s=0.01 || s=3600
echo '{"errorType": "Down", "errorMessage": "no database", "retryAfterSeconds": '$s'}' >&2; exit 1`)
	o.do("queue create orders")
	o.do("trigger create orders task --queue orders --set attempts=12") // so that a requested delay counts as one
	for range 2 {
		o.do("queue send orders -d 1 --key customer-7")
	}
	o.do("queue send orders -d 1 --delay 2h")
	o.awaitSaid(`after 3 attempts: function: Down: no database; they block later events with their keys (1), such as ["customer-7"]`, "status")
	o.deployLine("task", "cat")
	o.expect(true, "messages made due: 1", "queue retry orders")
	testenv.Until(t, "only the delayed message is left", func() bool {
		b, err := c.client().Backlog(t.Context(), "default")
		return err == nil && slices.ContainsFunc(b.Queues, func(q wire.QueueStatus) bool {
			return q.Name == "orders" && q.Delayed == 1 && q.Ready+q.Leased+q.Dead == 0
		})
	})
}

func TestIntegrationErrorsCanBeFinalOrAskForADelay(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Program(t, "/usr/bin/python3")
	testenv.Program(t, "/usr/bin/node")
	c := newCluster(t, 1)
	o := operator{t, c.nodes[0].dir}
	o.deployLine("exec", `case $(cat) in
true) echo '{"errorType": "Card", "errorMessage": "declined", "final": true}' >&2;;
false) echo '{"errorType": "Card", "errorMessage": "later", "retryAfterSeconds": 7200}' >&2;;
*) exit 65;; esac; exit 1`)
	o.do("deploy python %s", folder(t, "main.py", `import covey
def handler(final, context):
    raise covey.Error("Card", "declined", final=True) if final else covey.Error("Card", "later", retry_after=7200)
`))
	o.do("deploy nodejs %s", folder(t, "index.js", `const { CoveyError } = require('covey');
exports.handler = async (final) => {
	throw final ? new CoveyError('Card', 'declined', { final }) : new CoveyError('Card', 'later', { retryAfterMs: 7200e3 });
};`))
	code := folder(t, "main.go", `package main
import ("context"; "time"; covey "github.com/covey-dev/covey/plugins/sdk/go")
func main() {
	covey.ServeJSON(func(_ context.Context, final bool) (any, error) {
		if final { return nil, covey.Final(covey.Errorf("Card", "declined")) }
		return nil, covey.RetryAfter(covey.Errorf("Card", "later"), 2*time.Hour)
	})
}`)
	shell(t, `CGO_ENABLED=0 go build -o "$1/go" "$1/main.go"; GOOS=wasip1 GOARCH=wasm go build -o "$1/main.wasm" "$1/main.go"`, code)
	o.do("deploy go %s/go --runtime go", code)
	o.do("deploy wasm %s/main.wasm --runtime wasm", code)
	cl := c.client()
	for _, function := range []string{"exec", "python", "nodejs", "go", "wasm"} {
		for body, want := range map[string]string{"true": "Card: declined", "false": "Card: later", "{": ""} {
			id, err := cl.InvokeAsync(t.Context(), &client.Call{Function: function, ContentType: "application/json", Body: []byte(body)}, client.AsyncOptions{})
			check(t, err)
			call, err := cl.WatchInvocation(t.Context(), "default", id, func(in *wire.Invocation) bool { return in.Next.IsZero() })
			check(t, err)
			delayed := time.Until(call.Next) > time.Hour
			if (call.Attempts == 0) != delayed || call.Attempts > 1 || !strings.HasSuffix(call.Reason, want) || delayed != (body == "false") || call.Final == delayed {
				t.Errorf("%s of %s: %+v", function, body, call)
			}
		}
	}
}

func TestIntegrationAResultThatCannotBeEncodedRepeatsNoWork(t *testing.T) {
	testenv.Slow(t)
	testenv.Program(t, "/usr/bin/python3")
	testenv.Program(t, "/usr/bin/node")
	t.Parallel()
	c := newCluster(t, 1)
	deploy := func(name string, args ...string) {
		c.covey(append(append([]string{"deploy", name}, args...), "--data-dir", c.nodes[0].dir)...)
	}
	python := folder(t, "main.py", "def handler(event, context): return object()\n")
	deploy("python", python)
	deploy("nodejs", folder(t, "index.js", "exports.handler = async () => 1n;"))
	deploy("lambda", python, "--runtime", "lambda", "--handler", "main.handler")
	code := folder(t, "main.go", `package main
import ("context"; covey "github.com/covey-dev/covey/plugins/sdk/go")
func main() { covey.ServeJSON(func(context.Context, any) (any, error) { return main, nil }) }`)
	shell(t, `CGO_ENABLED=0 go build -o "$1/go" "$1/main.go"`, code)
	deploy("go", code+"/go", "--runtime", "go")
	cl := c.client()
	for _, function := range []string{"python", "nodejs", "lambda", "go"} {
		id, err := cl.InvokeAsync(t.Context(), &client.Call{Function: function, ContentType: "application/json", Body: []byte("{}")}, client.AsyncOptions{})
		check(t, err)
		call, err := cl.WatchInvocation(t.Context(), "default", id, func(in *wire.Invocation) bool { return in.Next.IsZero() })
		check(t, err)
		if call.Attempts != 1 || !call.Final {
			t.Errorf("%s: %+v", function, call)
		}
	}
}

func TestWaitingForARateIsNoFailure(t *testing.T) {
	t.Parallel()
	c, o := execCluster(t, 1)
	o.deployLine("slow", "cat", "--set", "rate=0.001")
	o.deployLine("task", "cat", "--set", "rate=20")
	cl := c.client()
	submitAll(t, cl, "slow", 3)
	for _, id := range submitAll(t, cl, "task", 60) {
		if call, err := cl.WaitInvocation(t.Context(), "default", id); err != nil || call.Status != wire.InvocationSucceeded || call.Attempts != 1 {
			t.Fatalf("%+v, %v", call, err)
		}
	}
	o.awaitSaid("async/slow has 2 waiting and 0 running: the function's rate is 0.001 a second", "describe slow")
	if said := o.do("status"); strings.Contains(said, "failed") {
		t.Error(said)
	}
}

func TestMapTriesItsFailuresAgainAtItsEnd(t *testing.T) {
	t.Parallel()
	_, o := execCluster(t, 1)
	for _, tc := range []struct {
		name, line string
		attempts   int
	}{
		{"error", "exit 1", 6},
		{"final", "exit 65", 1},
		{"once", "exit 1", 1},
	} {
		o.deployLine(tc.name, tc.line)
		if tc.name == "once" {
			o.do("trigger create calls once --async --attempts 1")
		}
		if rows, _ := o.mapLines(tc.name, 1); len(rows) != 1 || rows[0].Status != "failed" || rows[0].Attempts != tc.attempts {
			t.Errorf("%s: %+v", tc.name, rows)
		}
	}
}

func TestIntegrationShareOfADeadNodeCanBeFreed(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c, o := execCluster(t, 3)
	c.awaitHealthy(3, formTime)
	o.deployLine("limited", "cat", "--set", "maxConcurrency=1", "--timeout", "15m")
	o.do("invoke limited -d 1")
	f, err := c.client().Function(t.Context(), "default", "limited")
	check(t, err)
	holder := c.named(f.Shares[slices.IndexFunc(f.Shares, func(s wire.Share) bool { return s.Share > 0 })].Name)
	o.dir = c.others(holder)[0].dir
	o.expect(false, "the node is up", "node free-shares %s", holder.name)
	holder.kill()
	o.awaitSaid("default/limited waits another 15m", "status")
	o.awaitSaid("`covey node free-shares "+holder.name+"`", "status")
	o.expect(true, "default/limited", "node free-shares %s", holder.name)
	o.awaitSaid("quail", "invoke limited -d quail")
}

func TestRateCountsCallsAndNotEvents(t *testing.T) {
	t.Parallel()
	c, o := execCluster(t, 1)
	backlog := func(name string) (q wire.QueueStatus) {
		b, err := c.client().Backlog(t.Context(), "default")
		check(t, err)
		return b.Queues[slices.IndexFunc(b.Queues, func(q wire.QueueStatus) bool { return q.Name == name })]
	}
	o.deployLine("filtered", "cat", "--set", "rate=0.001")
	o.do("queue create mixed")
	o.do(`trigger create mixed filtered --queue mixed --pattern {"detail":{"kind":["wanted"]}}`)
	for range 5 {
		o.do(`queue send mixed -d {"kind":"other"}`)
	}
	testenv.Until(t, "the filter has dropped all events", func() bool { q := backlog("mixed"); return q.Ready+q.Leased == 0 })

	o.deployLine("failing", "exit 65", "--set", "rate=0.001")
	o.do("queue create batched")
	for range 5 {
		o.do("queue send batched -d 1")
	}
	o.do("trigger create batched failing --queue batched --batch 5")
	o.awaitSaid("failing", "invocation list --failed")
	<-time.After(time.Second) // sleeps to give further calls the chance to begin
	if q := backlog("batched"); q.Dead > 1 {
		t.Errorf("each event of the failed batch got a call at once: %+v", q)
	}
}

func TestQueuedCallSaysThatItHasOnlyStartedAnExecution(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	c.deployDurable("order", wire.FunctionSpec{Rate: 1})
	cl := c.client()
	id, err := cl.InvokeAsync(t.Context(), &client.Call{App: "default", Function: "order", Body: []byte("{}")}, client.AsyncOptions{})
	check(t, err)
	if call, err := cl.WaitInvocation(t.Context(), "default", id); err != nil || !call.StartedExecution {
		t.Errorf("got %+v, %v", call, err)
	}
}

func TestExecutionsWaitForTheirRate(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	c.deployDurable("order", wire.FunctionSpec{Rate: 0.001})
	cl := c.client()
	for range 5 {
		_, err := cl.Submit(t.Context(), &client.Call{App: "default", Function: "order", Body: []byte("{}")}, client.AsyncOptions{})
		check(t, err)
	}
	testenv.Until(t, "one execution has started, and four calls wait", func() bool {
		b, err := cl.Backlog(t.Context(), "default")
		check(t, err)
		return slices.ContainsFunc(b.Queues, func(q wire.QueueStatus) bool { return q.Kind == "async" && q.Ready == 4 && q.Leased == 0 })
	})
}
