package e2e

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/durabletest"
	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationWhatACallSubmitsInheritsItsGroup(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := newCluster(t, 1)
	o, cl := operator{t, c.nodes[0].dir}, c.client()
	o.do("deploy --yes %s", testenv.Tree(t, map[string]string{
		"main.py": `import covey, time
def chain(event, context):
    covey.submit("chain", 0, delay=3600)
    covey.submit_all("chain", [0], delay=3600)
    covey.submit("chain", 0, delay=3600, group="named")
    covey.submit("chain", 0, delay=3600, group="")
    covey.queue("unread").send(0)
    return [context.group]
def parent(children, context):
    for call in [covey.submit("parent", 0) for _ in range(children)]:
        covey.wait(call)
def gather(event, context):
    covey.submit("parent", 0)
    return covey.group(context.group).wait()["running"]
def broken(event, context):
    raise ValueError("no")
def export(n, context):
    covey.table("t").put("report", n)
    if n == 1:
        context.cancelled.wait(100)
        time.sleep(3)
        covey.table("t").delete("report")
`,
		"covey.yaml": `app: default
defaults: {runtime: python, timeout: 2m}
sources: {table/t: {}, queue/unread: {}, queue/dead: {}}
functions:
  chain: {handler: main.chain}
  parent: {handler: main.parent, triggers: {parents: {async: true, attempts: 1, perGroup: {maxConcurrency: 1}}}}
  gather: {handler: main.gather, concurrency: 2}
  broken: {handler: main.broken, triggers: {failures: {async: true, attempts: 1, deadLetter: queue/dead}}}
  export: {handler: main.export, job: true}
`,
	}))
	expect := func(t *testing.T, group, want string) {
		t.Helper()
		n := c.group(t, group)
		if got := fmt.Sprint(n.Waiting, n.Running, n.Succeeded, n.Failed, n.Cancelled); got != want {
			t.Errorf("the group %s has %+v, want %s", group, n, want)
		}
	}
	submit := func(t *testing.T, line string) string {
		return strings.TrimSpace(operator{t, o.dir}.do("invoke --async %s", line))
	}
	t.Run("a successor", func(t *testing.T) {
		o := operator{t, o.dir}
		o.expect(true, `["acme"]`, "invoke chain -d 1 --async --wait --group acme")
		expect(t, "acme", "2 0 1 0 0")
		expect(t, "named", "1 0 0 0 0")
		o.expect(true, "calls cancelled: 2", "invocation cancel --group acme --yes")
	})
	t.Run("a map counts only its inputs", func(t *testing.T) {
		if _, err := (operator{t, o.dir}).mapLines("chain", 2); err != nil {
			t.Fatal(err)
		}
		waiting, err := cl.Invocations(t.Context(), wire.InvocationQuery{App: "default", Function: "chain", Status: wire.InvocationWaiting})
		check(t, err)
		for _, call := range waiting.Items {
			if strings.HasPrefix(call.Group, "map:") {
				t.Errorf("a successor has joined the map: %+v", call)
			}
		}
		if len(waiting.Items) != 10 {
			t.Errorf("%d calls wait", len(waiting.Items))
		}
	})
	t.Run("parents wait within a limit of one", func(t *testing.T) {
		for range 3 {
			submit(t, "parent -d 2 --group limited")
		}
		operator{t, o.dir}.do("invocation count --group limited --wait")
		expect(t, "limited", "0 0 9 0 0")
	})
	t.Run("handlers wait for their own group", func(t *testing.T) {
		for range 2 {
			submit(t, "gather -d 0 --group gathered")
		}
		operator{t, o.dir}.do("invocation count --group gathered --wait")
		expect(t, "gathered", "0 0 4 0 0")
	})
	t.Run("a dead letter", func(t *testing.T) {
		submit(t, "broken -d 0 --group unlucky --priority high")
		o := operator{t, o.dir}
		o.do("invocation count --group unlucky --wait")
		expect(t, "unlucky", "0 0 0 1 0")
		o.expect(true, "priority=high", "queue peek dead --group unlucky")
	})
	t.Run("a cancelled job holds its key", func(t *testing.T) {
		first := submit(t, "export -d 1 --order-key acme")
		testenv.Eventually(t, "the job has begun", func() error {
			_, _, err := cl.Item(t.Context(), "default", "t", "report")
			return err
		})
		check(t, cl.CancelInvocation(t.Context(), "default", first))
		o := operator{t, o.dir}
		o.do("invoke export -d 2 --order-key acme --wait")
		o.expect(true, "cancelled", "invocation show %s", first)
		o.expect(true, "2", "item get t:report")
	})
}

func TestAGroupsCountIncludesItsSuspendedExecutions(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	c.deployDurable("flow", wire.FunctionSpec{})
	order, err := json.Marshal(durabletest.Order{Callback: true})
	check(t, err)
	o := operator{t, c.nodes[0].dir}
	o.do("invoke flow --async --group acme -d %s", order)
	testenv.Until(t, "the execution is suspended", func() bool {
		calls := c.group(t, "acme")
		return calls.Done()
	})
	var counts wire.Group
	check(t, json.Unmarshal([]byte(o.do("invocation count --group acme -o json")), &counts))
	if counts.Waiting+counts.Running != 1 {
		t.Errorf("the group has %+v", counts)
	}
}

func TestDurableFunctionTakesCallsInBulk(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	c.deployDurable("flow", wire.FunctionSpec{})
	in := wire.Submissions{Key: "k", Calls: []wire.Submission{
		{ID: "a", Body: []byte(`{}`)},
		{ID: "not-json", Body: []byte(`{`)},
		{ID: "b", Body: []byte(`{}`), CallOptions: wire.CallOptions{Dedup: "order-7"}},
		{ID: "later", Body: []byte(`{}`), CallOptions: wire.CallOptions{DelayMS: time.Hour.Milliseconds()}},
	}}
	for range 2 { // a repeated request adds nothing
		out, err := c.client().SubmitInvocations(t.Context(), "default", "flow", in)
		if err != nil || len(out.Refused) != 1 || out.Refused[0].ID != "not-json" {
			t.Fatalf("got %+v, %v", out, err)
		}
	}
	o := operator{t, c.nodes[0].dir}
	if list := o.do("execution list flow -o json"); strings.Count(list, `"name"`) != 2 {
		t.Errorf("the executions are %s", list)
	}
	o.expect(true, "waiting", "invocation show later")
}
