package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/durabletest"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// executionTime bounds a wait for an execution, which may need many invocations and cold starts.
const executionTime = 5 * testenv.Timeout

// lambdaAPI drives durable executions, and fails the test on any error.
type lambdaAPI struct {
	*durabletest.Client
	t testing.TB
}

// lambda returns a client that tries the nodes in their order, over TLS.
func (c *cluster) lambda(t testing.TB, nodes ...*node) lambdaAPI {
	l, roots := lambdaAPI{durabletest.NewClient(c.token), t}, x509.NewCertPool()
	for _, n := range slices.Concat(nodes, c.others(nodes...)) {
		l.Endpoints = append(l.Endpoints, "https://"+n.api)
	}
	ca, err := covey("cluster", "ca", "--data-dir", c.nodes[0].dir)
	check(t, err)
	roots.AppendCertsFromPEM([]byte(ca))
	l.HTTP.Transport.(*http.Transport).TLSClientConfig = &tls.Config{RootCAs: roots}
	return l
}

// bounded returns a context that ends the client's retries.
func (l lambdaAPI) bounded() context.Context {
	ctx, cancel := context.WithTimeout(l.t.Context(), executionTime)
	l.t.Cleanup(cancel)
	return ctx
}

func (l lambdaAPI) start(function, name string, in any) string {
	l.t.Helper()
	arn, err := l.Start(l.bounded(), function, name, in)
	check(l.t, err)
	return arn
}

// awaitSuspended returns the ID of the callback that the execution waits for, if any.
func (l lambdaAPI) awaitSuspended(arn string) (callback string) {
	l.t.Helper()
	ctx := l.bounded()
	testenv.Within(l.t, executionTime, "the execution waits", func() (err error) {
		callback, err = l.Suspended(ctx, arn)
		return err
	})
	return callback
}

func (l lambdaAPI) awaitStatus(arn, status, result string) (x durabletest.Execution) {
	l.t.Helper()
	ctx := l.bounded()
	testenv.Within(l.t, executionTime, "the execution is "+status, func() (err error) {
		if x, err = l.Get(ctx, arn); err == nil && x.Status != status && x.EndTimestamp == 0 {
			err = fmt.Errorf("%+v", x)
		}
		return err
	})
	if x.Status != status || x.Result != result {
		l.t.Fatalf("got %+v, want %s with the result %q", x, status, result)
	}
	return x
}

// deployDurable deploys test/fixtures/durable.
func (c *cluster) deployDurable(name string, spec wire.FunctionSpec) *wire.Version {
	c.t.Helper()
	spec.Durable = true
	return nodetest.Deploy(c.t, c.client(), name, builtExample("durable"), spec)
}

// awaitPruned waits until a version is gone, and returns the oldest that is left.
func (c *cluster) awaitPruned(function string, number uint64) uint64 {
	c.t.Helper()
	cl, left := c.client(), []uint64(nil)
	testenv.Until(c.t, fmt.Sprintf("version %d is pruned", number), func() bool {
		versions, err := cl.Versions(c.t.Context(), "default", function)
		left = nil
		for _, v := range versions {
			left = append(left, v.Number)
		}
		return err == nil && !slices.Contains(left, number)
	})
	return slices.Min(left)
}

// parked waits for a callback between two steps whose results are blobs.
var parked = durabletest.Order{Before: "first", Callback: true, After: "last", Padding: 200 << 10}

func TestIntegrationExecutionsOutliveDeploysAndARestore(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	c := newCluster(t, 1)
	first, l, cl := c.deployDurable("order", wire.FunctionSpec{}), c.lambda(t), c.client()
	deployed, restored := l.start("order", "deployed", parked), l.start("order", "restored", parked)
	callback := l.awaitSuspended(restored)
	for i := range 25 {
		first.Spec.Env = map[string]string{"DEPLOY": fmt.Sprint(i)}
		_, err := cl.Deploy(t.Context(), "default", "order", wire.DeployRequest{FunctionSpec: first.Spec, NoCheck: true})
		check(t, err)
	}
	// These share the node, and the time until its next sweep.
	testQueueStartsExecutions(t, c)
	testQuotaSparesCheckpoints(t, c)

	if oldest := c.awaitPruned("order", 2); oldest != 1 {
		t.Fatalf("the oldest version is %d, but version 1 has open executions", oldest)
	}
	check(t, l.Answer(l.bounded(), l.awaitSuspended(deployed), "succeed", nil))
	l.awaitStatus(deployed, "SUCCEEDED", "1")

	timer := l.start("order", "timer", durabletest.Order{Seconds: 5})
	file, n := filepath.Join(t.TempDir(), "covey.backup"), newNode(t, "restored")
	identity, err := age.GenerateX25519Identity() // without the key, a version with variables could not start
	check(t, err)
	c.covey("backup", "create", file, "--recipient", identity.Recipient().String(), "--data-dir", c.nodes[0].dir)
	c.nodes[0].kill()
	c.covey("backup", "restore", file, "--identity", folder(t, "key", identity.String())+"/key",
		"--data-dir", n.dir, "--name", n.name, "--peer", n.peer, "--gossip", n.gossip, "--advertise", "127.0.0.1")
	n.start()
	c = &cluster{t: t, nodes: []*node{n}, token: adminToken(t, n)}
	l = c.lambda(t)
	if again := l.start("order", "deployed", parked); again != deployed {
		t.Errorf("after the restore, the name of %s started %s", deployed, again)
	}
	check(t, l.Answer(l.bounded(), callback, "succeed", nil))
	l.awaitStatus(restored, "SUCCEEDED", "1")
	l.awaitStatus(timer, "SUCCEEDED", "26")
	c.awaitPruned("order", 1)
}

// awaitEmpty waits until a queue of the default app has no events left to deliver.
func (c *cluster) awaitEmpty(queue string) {
	c.t.Helper()
	cl := c.client()
	testenv.Until(c.t, queue+" is empty", func() bool {
		backlog, err := cl.Backlog(c.t.Context(), "default")
		return err == nil && !slices.ContainsFunc(backlog.Queues, func(q wire.QueueStatus) bool {
			return q.Name == queue && q.Ready+q.Delayed+q.Leased > 0
		})
	})
}

// subscribe creates a queue and a trigger for a function, and returns n equal events for it.
func (c *cluster) subscribe(queue, function string, n int) []wire.Publication {
	c.t.Helper()
	_, err := c.client().PutSource(c.t.Context(), "default", "queue", queue, wire.SourceSpec{}, 0)
	check(c.t, err)
	_, err = c.client().PutTrigger(c.t.Context(), "default", queue, wire.TriggerSpec{Function: function, Queue: queue}, 0)
	check(c.t, err)
	return slices.Repeat([]wire.Publication{{Event: wire.Event{ContentType: "application/json", Text: `{"Seconds":1}`}}}, n)
}

func testQueueStartsExecutions(t *testing.T, c *cluster) {
	c.deployDurable("packer", wire.FunctionSpec{})
	l, events := c.lambda(t), c.subscribe("parcels", "packer", 10)
	_, err := c.client().Publish(t.Context(), "default", "queue", "parcels", events...)
	check(t, err)
	c.awaitEmpty("parcels")
	all, err := l.List(l.bounded(), "packer")
	if len(all) != len(events) {
		t.Errorf("%d events started %d executions: %v", len(events), len(all), err)
	}
	for _, x := range all {
		l.awaitStatus(x.ARN, "SUCCEEDED", "1")
	}
}

func testQuotaSparesCheckpoints(t *testing.T, c *cluster) {
	c.deployDurable("full/order", wire.FunctionSpec{})
	l := c.lambda(t)
	open := l.start("full/order", "open", parked)
	callback := l.awaitSuspended(open)
	check(t, c.client().PutLimits(t.Context(), "full", wire.Limits{MaxStorageBytes: 1}, 0))
	if _, err := l.Start(l.bounded(), "full/order", "refused", parked); !strings.Contains(fmt.Sprint(err), "--max-storage") {
		t.Errorf("a start with a full quota: %v", err)
	}
	check(t, l.Answer(l.bounded(), callback, "succeed", "picked up"))
	check(t, c.client().PutLimits(t.Context(), "full", wire.Limits{}, 0)) // the next step waits for room
	l.awaitStatus(open, "SUCCEEDED", "1")
}
