package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// A hundred small instances on a node with 1 GiB grow to 5 GiB together, beside a larger instance
// of another app. Gates keep the node from learning of the growth in time, so it has to kill some.
func TestIntegrationInstancesOutgrowTheNode(t *testing.T) {
	testenv.Slow(t)
	testenv.Root(t)
	const instances = 100
	n := newNode(t, "node-1")
	n.bin, _ = n.limitMemory(1 << 30)
	n.start("--init", "--node-memory", "0", "--normal-priority=false") // undoes the harness's settings
	defer n.kill()                                                     // before its cgroup is removed
	c := &cluster{t: t, nodes: []*node{n}, token: adminToken(t, n)}
	cl, program := c.once(), filepath.Join(filepath.Dir(coveyBin), "greedy")
	grow := func(app string, mib int) *client.Call {
		return &client.Call{App: app, Function: "f", Body: fmt.Append(nil, "grow ", mib)}
	}
	nodetest.Deploy(t, c.client(), "steady/f", program, wire.FunctionSpec{MemoryBytes: 256 << 20, Concurrency: 1})
	testenv.Poll(t, func() error { _, err := cl.Invoke(t.Context(), grow("steady", 100)); return err })
	ctx, stop := context.WithCancel(t.Context())
	var steady sync.WaitGroup
	defer steady.Wait()
	defer stop()
	steady.Go(func() {
		for ctx.Err() == nil {
			if _, err := cl.Invoke(t.Context(), grow("steady", 100)); err != nil {
				t.Errorf("the other app got %v", err)
				return
			}
		}
	})

	nodetest.Deploy(t, c.client(), "hog/f", program, wire.FunctionSpec{
		MemoryBytes: 64 << 20, Concurrency: 1, MinInstances: instances, TimeoutMS: 600_000, Env: map[string]string{"GATES": "gates"},
	})
	c.covey("--data-dir", n.dir, "table", "create", "hog/gates")
	open := func(gate string) {
		testenv.Poll(t, func() error {
			_, err := cl.PutItem(ctx, "hog", "gates", gate, []byte("true"), client.ItemWrite{})
			return err
		})
	}
	testenv.Poll(t, func() error {
		nodes, err := c.list(n)
		if err == nil && nodes[0].Instances <= instances {
			err = fmt.Errorf("the node has %d instances", nodes[0].Instances)
		}
		return err
	})

	var events errgroup.Group
	for range instances {
		events.Go(func() error {
			id, err := cl.InvokeAsync(ctx, grow("hog", 50), client.AsyncOptions{})
			if err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(ctx, 2*testenv.Timeout)
			defer cancel()
			result, err := c.client().WaitInvocation(ctx, "hog", id)
			if err == nil && (result.Status != wire.InvocationSucceeded || result.Attempts != 1) {
				err = fmt.Errorf("an event ended as %+v", result)
			}
			return err
		})
	}
	testenv.Poll(t, func() error {
		const tooMany = 25 // calls of 50 MiB
		f, err := cl.Function(ctx, "hog", "f")
		if err == nil && (len(f.Placements) == 0 || f.Placements[0].InFlight < tooMany) {
			err = fmt.Errorf("fewer than %d calls are running: %+v", tooMany, f.Placements)
		}
		return err
	})
	open("grow")
	killed := regexp.MustCompile(`exits_total.*hog/f.*pressure.* [1-9]`)
	testenv.Until(t, "the node kills an instance", func() bool { return killed.MatchString(c.metricsText()) })
	open("finish")
	if err := events.Wait(); err != nil {
		t.Error(err)
	}
	if status, err := c.status(n); err != nil || !strings.Contains(fmt.Sprint(status), "killed instances of hog/f") {
		t.Errorf("the status is %+v, %v", status, err)
	}
}

// The module of this function can run only once in an instance, and takes longer than a call may.
func TestIntegrationPythonModuleThatAllowsOneWorker(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "/usr/bin/python3")
	o := operator{t, newCluster(t, 1).nodes[0].dir}
	o.do("deploy f %s --runtime python --concurrency 4 --timeout 2s --set startTimeout=1m", folder(t, "main.py", `
import time
time.sleep(2.5)
lock = open("/tmp/lock", "x")
def handler(seconds, context):
    time.sleep(seconds)
`))
	o.expect(false, "timed out", "invoke f -d 60")
	var calls errgroup.Group
	for range 4 {
		calls.Go(func() error { _, err := covey("--data-dir", o.dir, "invoke", "f", "-d", "0.1"); return err })
	}
	if err := calls.Wait(); err != nil {
		t.Error(err)
	}
}

const queriesAtImportTime = `
import os, random, numpy, psycopg
connection = psycopg.connect(os.environ["DATABASE"], autocommit=True)
def handler(event, context):
    answer = connection.execute("SELECT %s::int, pg_sleep(0.02)", [event]).fetchone()[0]
    return {"Answer": answer, "Draws": [random.random(), numpy.random.random()]}
`

const drawsAtImportTime = `
import random, time, numpy
generator = numpy.random.default_rng()
numpy.random.random()
def handler(event, context):
    time.sleep(0.02)
    return {"Answer": event, "Draws": [random.random(), numpy.random.random(), generator.random()]}
`

func TestIntegrationPythonWorkersKeepApart(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c, code, db := clusterWithPostgres(t, 300)
	for _, module := range []string{"queries", "draws"} {
		operator{t, c.nodes[0].dir}.do(deployWithDatabase+" --concurrency 16", module, code, db)
		checkAnswersAndDraws(t, c.once(), module, testenv.Size(10, 200), testenv.Size(300, 10_000))
	}
}

// Each instance holds a connection, and PostgreSQL allows 100 by default.
func TestIntegrationManyCallersStayWithinTheConnectionsOfPostgres(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c, code, db := clusterWithPostgres(t, 100)
	operator{t, c.nodes[0].dir}.do(deployWithDatabase, "queries", code, db)
	checkAnswersAndDraws(t, c.once(), "queries", 100, testenv.Size(1000, 5000))
}

// deployWithDatabase takes a module, its folder and the database's address.
const deployWithDatabase = "deploy %s %s --runtime python --handler %[1]s.handler --set network=%[3]s" +
	" --env DATABASE=postgres://postgres:quail@%[3]s --set startTimeout=1m --timeout 2m"

// clusterWithPostgres starts a node and a database. code is a folder with the modules queries and draws.
func clusterWithPostgres(t *testing.T, maxConnections int) (c *cluster, code, addr string) {
	t.Helper()
	testenv.Root(t)
	testenv.Program(t, "/usr/bin/python3")
	packages := testenv.Dependency(t, "numeric-python")
	db, sql := startPostgres(t)
	sql(fmt.Sprint("ALTER SYSTEM SET max_connections = ", maxConnections))
	sql("ALTER ROLE postgres PASSWORD 'quail'")
	db.restart()
	sql("SELECT")
	c = newCluster(t, 1)
	code = folder(t, "queries.py", queriesAtImportTime, "draws.py", drawsAtImportTime)
	shell(t, `cp -r "$1"/* "$2"`, packages, code)
	operator{t, c.nodes[0].dir}.do(approveLoopback)
	return c, code, db.addr
}

// checkAnswersAndDraws checks that each call gets its own answer, and that no random number repeats.
func checkAnswersAndDraws(t *testing.T, cl *client.Client, function string, atOnce, calls int) {
	t.Helper()
	var callers errgroup.Group
	callers.SetLimit(atOnce)
	var drawn sync.Map
	for i := range calls {
		callers.Go(func() error {
			reply, err := cl.Invoke(t.Context(), &client.Call{App: "default", Function: function, ContentType: "application/json", Body: fmt.Append(nil, i)})
			if err != nil {
				return err
			}
			var got struct {
				Answer int
				Draws  []float64
			}
			if err := json.Unmarshal(reply.Body, &got); err != nil || got.Answer != i {
				return fmt.Errorf("call %d got %s", i, reply.Body)
			}
			for _, number := range got.Draws {
				if _, repeated := drawn.LoadOrStore(number, true); repeated {
					return fmt.Errorf("%v was drawn twice", number)
				}
			}
			return nil
		})
	}
	if err := callers.Wait(); err != nil {
		t.Errorf("%s: %v", function, err)
	}
}

// Each handler keeps its caller in a global or a file while it waits, as code for Lambda may.
func TestIntegrationHandlersHaveTheirProcessToThemselves(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "/usr/bin/python3")
	testenv.Program(t, "/usr/bin/node")
	c := newCluster(t, 1)
	for name, file := range map[string][]string{
		"nodejs": {"index.js", `let caller;
exports.handler = async (event) => { caller = event; await new Promise((r) => setTimeout(r, 20)); return caller; };`},
		"asyncio": {"main.py", `import asyncio
async def handler(event, context):
    global caller
    caller = event
    await asyncio.sleep(0.02)
    return caller`},
		"python": {"main.py", `import pathlib, time
def handler(event, context):
    pathlib.Path("/tmp/caller").write_text(str(event))
    time.sleep(0.02)
    return int(pathlib.Path("/tmp/caller").read_text())`},
	} {
		operator{t, c.nodes[0].dir}.do("deploy %s %s --max-instances 2 --set startTimeout=1m --timeout 2m", name, folder(t, file...))
		var callers errgroup.Group
		callers.SetLimit(8)
		cl := c.once()
		for i := range 80 {
			callers.Go(func() error {
				reply, err := cl.Invoke(t.Context(), &client.Call{App: "default", Function: name, ContentType: "application/json", Body: fmt.Append(nil, i)})
				if err == nil && string(reply.Body) != fmt.Sprint(i) {
					return fmt.Errorf("caller %d got the data of caller %s", i, reply.Body)
				}
				return err
			})
		}
		if err := callers.Wait(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
