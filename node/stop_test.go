package node_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/node"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/plugintest/program"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// rental is one server, and the workers that a test adds. Each node's label "pool" says which it is.
type rental struct {
	*nodetest.Cluster
	t      *testing.T
	server *nodetest.Node
	cl     *client.Client
}

func startRental(t *testing.T, drainTimeout time.Duration) *rental {
	testenv.Nodes(t, 3)
	c := nodetest.Start(t, 1, func(cfg *node.Config) {
		cfg.Labels = map[string]string{"pool": "server"}
		cfg.DrainTimeout = time.Second
		if cfg.Name != "node-1" {
			cfg.Labels["pool"] = "worker"
			cfg.DrainTimeout = drainTimeout
		}
	})
	cl := c.Client()
	t.Cleanup(func() { cl.Close() })
	return &rental{Cluster: c, t: t, server: c.Nodes[0], cl: cl}
}

// submit deploys a function to a pool, and calls it asynchronously. A failed attempt would delay the next one for good.
func (r *rental) submit(name, pool string, job bool, attempts uint32, in program.Input) (id string) {
	r.t.Helper()
	spec := wire.FunctionSpec{Job: job, NodeSelector: map[string]string{"pool": pool}}
	if job {
		spec.StopTimeoutMS = uint64(time.Minute.Milliseconds())
	}
	r.deploy(name, spec, attempts)
	return r.call(order(name, in))
}

// submitByKey is like submit, for a function with affinity and a key that leads to a node.
func (r *rental) submitByKey(name string, home *nodetest.Node, attempts uint32, in program.Input) (id string) {
	r.t.Helper()
	r.deploy(name, wire.FunctionSpec{Affinity: "key"}, attempts)
	call := order(name, program.Input{Op: program.OpHash})
	testenv.Until(r.t, "a key leads to the node", func() bool {
		call.Key = rand.Text()
		reply, err := r.cl.Invoke(r.t.Context(), call)
		return err == nil && reply.Node == string(home.Cluster().ID())
	})
	call.Body = order(name, in).Body
	return r.call(call)
}

func (r *rental) deploy(name string, spec wire.FunctionSpec, attempts uint32) {
	r.t.Helper()
	const long = uint64(10 * time.Minute / time.Millisecond)
	spec.TimeoutMS = long
	nodetest.Deploy(r.t, r.cl, name, functions+"/conformance", spec)
	trigger := wire.TriggerSpec{Function: name, Async: true, Attempts: attempts, MinBackoffMS: long, MaxBackoffMS: long}
	if _, err := r.cl.PutTrigger(r.t.Context(), "default", name, trigger, 0); err != nil {
		r.t.Fatal(err)
	}
}

func (r *rental) call(call *client.Call) (id string) {
	r.t.Helper()
	id, err := r.cl.InvokeAsync(r.t.Context(), call, client.AsyncOptions{})
	if err != nil {
		r.t.Fatal(err)
	}
	return id
}

// awaitCalls waits until that many calls have reached their handlers on a node, and any others.
func awaitCalls(t *testing.T, n *nodetest.Node, want int, others ...*nodetest.Node) {
	t.Helper()
	testenv.Until(t, "the calls have begun", func() bool {
		busy := 0
		for _, n := range append(others, n) {
			for _, in := range n.Executor().Instances() {
				busy += in.InFlight
			}
		}
		return busy == want
	})
}

func (r *rental) awaitStatus(id, status string, attempts uint32, reason string) {
	r.t.Helper()
	testenv.Poll(r.t, func() error {
		in, err := r.cl.Invocation(r.t.Context(), "default", id)
		if err == nil && (in.Status != status || in.Attempts != attempts || !strings.Contains(in.Reason, reason)) {
			err = fmt.Errorf("got %+v, want %s in attempt %d, after %q", in, status, attempts, reason)
		}
		return err
	})
}

// awaitLogs waits until the answer to a query has all parts.
func (r *rental) awaitLogs(query wire.LogQuery, parts ...string) {
	r.t.Helper()
	query.App = "default"
	testenv.Poll(r.t, func() error {
		var text strings.Builder
		for line, err := range r.cl.Logs(r.t.Context(), query) {
			if err != nil {
				return err
			}
			text.WriteString(line.Text + "\n")
		}
		for _, part := range parts {
			if strings.Count(text.String(), part) != 1 {
				return fmt.Errorf("the logs for %+v do not have %q once: %s", query, part, &text)
			}
		}
		return nil
	})
}

func TestPlannedStopCostsNoAttempt(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name           string
		add            func(*nodetest.Cluster) *nodetest.Node
		job            bool
		leases, runsOn string
	}{
		{name: "a job on an ephemeral node", add: (*nodetest.Cluster).AddEphemeral, job: true, leases: "worker", runsOn: "worker"},
		{name: "a call on an ephemeral node", add: (*nodetest.Cluster).AddEphemeral, leases: "worker", runsOn: "worker"},
		{name: "a call that was forwarded to the node", add: (*nodetest.Cluster).Add, leases: "server", runsOn: "worker"},
		{name: "a call that the node has forwarded", add: (*nodetest.Cluster).AddEphemeral, leases: "worker", runsOn: "server"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			r := startRental(t, 2*time.Second)
			nodes := map[string]*nodetest.Node{"server": r.server, "worker": tc.add(r.Cluster)}
			for pool, n := range nodes {
				if pool != tc.leases {
					n.StopLeasing()
				}
			}
			submit := func(name string, attempts uint32) string {
				if tc.leases != tc.runsOn {
					return r.submitByKey(name, nodes[tc.runsOn], attempts, program.Input{Op: program.OpWait})
				}
				return r.submit(name, tc.runsOn, tc.job, attempts, program.Input{Op: program.OpWait})
			}
			again, once := submit("again", 2), submit("once", 1)
			awaitCalls(t, nodes[tc.runsOn], 2)

			nodes["worker"].Stop()
			stopped := plugins.ErrInterrupted.Error()
			r.awaitStatus(once, wire.InvocationFailed, 1, stopped)
			if tc.runsOn == "worker" {
				r.awaitLogs(wire.LogQuery{RequestID: once}, stopped)
			}
			nodes["worker"] = r.AddEphemeral()
			r.awaitStatus(again, wire.InvocationRunning, 1, "")
			awaitCalls(t, nodes["worker"], 1, r.server)
		})
	}
}

// Stop allows 30 s, like a spot instance.
func TestEphemeralNodeStopsInTimeWithoutAQuorum(t *testing.T) {
	t.Parallel()
	r := startRental(t, 0)
	worker := r.AddEphemeral()
	r.submit("hang", "worker", true, 2, program.Input{Op: program.OpHang})
	awaitCalls(t, worker, 1)
	r.server.Stop()
	worker.Stop()
}

func TestDepartedNodeWaitsForNoCall(t *testing.T) {
	t.Parallel()
	r := startRental(t, time.Hour)
	worker := r.AddEphemeral()
	r.submit("hang", "worker", true, 2, program.Input{Op: program.OpHang})
	awaitCalls(t, worker, 1)
	if err := r.server.Cluster().RemoveMember(t.Context(), worker.Cluster().ID()); err != nil {
		t.Fatal(err)
	}
	if err := worker.AwaitExit(); !errors.Is(err, cluster.ErrDeparted) || !node.StartsAgain(err) {
		t.Errorf("the node ended with %v", err)
	}
}

func TestLastLinesOfAFailedCallOutliveItsNode(t *testing.T) {
	t.Parallel()
	r := startRental(t, time.Second)
	worker := r.AddEphemeral()
	failed := r.submit("fails", "worker", false, 1, program.Input{Op: program.OpError, Type: "Oops", Data: "no such row"})
	fine := r.submit("works", "worker", false, 1, program.Input{Op: program.OpLog, Data: "all is well"})
	r.awaitStatus(failed, wire.InvocationFailed, 1, "no such row")
	r.awaitStatus(fine, wire.InvocationSucceeded, 1, "")
	r.awaitLogs(wire.LogQuery{}, "no such row", "all is well")

	worker.Stop()
	r.awaitStatus(failed, wire.InvocationFailed, 1, "no such row")
	for _, query := range []wire.LogQuery{{RequestID: failed}, {Function: "fails"}, {Level: "error"}} {
		r.awaitLogs(query, "no such row", "node node-2 has left the cluster")
	}
	r.awaitLogs(wire.LogQuery{RequestID: fine}, "took its logs with it")
}

func TestLastLinesStandInForANodeThatIsDown(t *testing.T) {
	t.Parallel()
	r := startRental(t, time.Second)
	worker := r.Add()
	failed := r.submit("fails", "worker", false, 1, program.Input{Op: program.OpError, Type: "Oops", Data: "no such row"})
	r.awaitStatus(failed, wire.InvocationFailed, 1, "no such row")
	worker.Stop()
	r.awaitLogs(wire.LogQuery{RequestID: failed}, "no such row", "lines of node node-2 may be missing")
}
