package node_test

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/covey-dev/covey/node"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

const rentedNode = "a node with pool=rented"

func rentedPool() map[string]string { return map[string]string{"pool": "rented"} }

// startRenting starts one server. The nodes that join it have the labels of rentedPool.
func startRenting(t *testing.T) (*nodetest.Cluster, *client.Client) {
	c := nodetest.Start(t, 1, func(cfg *node.Config) {
		if cfg.Name != "node-1" {
			cfg.Labels = rentedPool()
		}
	})
	cl := c.Client()
	t.Cleanup(cl.Close)
	return c, cl
}

// awaitNotes waits until the status says of n functions that they wait. It must name none as a problem.
func awaitNotes(t *testing.T, cl *client.Client, n int) {
	t.Helper()
	testenv.Poll(t, func() error {
		s, err := cl.Status(t.Context())
		if err != nil {
			return err
		}
		if strings.Count(fmt.Sprint(s.Notes), "wait for "+rentedNode) != n || strings.Contains(fmt.Sprint(s.Problems), "default/") {
			return fmt.Errorf("notes %q, problems %q", s.Notes, s.Problems)
		}
		return nil
	})
}

func TestWorkWaitsForAMachine(t *testing.T) {
	t.Parallel()
	c, cl := startRenting(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*testenv.Timeout)
	defer cancel()
	work := func(function string, seconds int) string {
		return fmt.Sprintf("covey_waiting_work_cpu_seconds{function=%q} %d\n", "default/"+function, seconds)
	}
	specs := map[string]wire.FunctionSpec{"plain": {}, "limited": {MaxInstances: 1, MaxConcurrency: 1}, "job": {Job: true}, "moved": {}}
	deploy(t, c, "moved", "echo", wire.FunctionSpec{}) // the servers can still run this version
	for name, spec := range specs {
		spec.NodeSelector = rentedPool()
		deploy(t, c, name, "echo", spec)
	}
	consume(t, cl, "orders", "plain")
	awaitNotes(t, cl, 0)
	awaitText(t, c, "/metrics", work("plain", 0))
	awaitText(t, c, "/v1/apps/default/functions/plain", `"waits_for":"`+rentedNode)
	for _, name := range []string{"plain", "limited"} {
		for range 20 { // enough to count as failing
			_, err := cl.Invoke(ctx, &client.Call{Function: name})
			if refusal, ok := errors.AsType[*client.Error](err); !ok || refusal.Resend != wire.ResendNo || !strings.Contains(refusal.Detail, rentedNode) {
				t.Fatalf("a call of %s: %v", name, err)
			}
		}
	}

	var ids []string
	for name := range specs {
		id, err := cl.InvokeAsync(ctx, &client.Call{Function: name, Body: []byte("{}")}, client.AsyncOptions{})
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, id)
	}
	if _, err := cl.Publish(ctx, "default", "queue", "orders", wire.Publication{Event: wire.Event{Text: "{}"}}); err != nil {
		t.Fatal(err)
	}
	awaitNotes(t, cl, len(specs))
	awaitText(t, c, "/metrics", work("plain", 2), work("job", 1))

	rented := c.AddEphemeral()
	for _, id := range ids {
		if in, err := cl.WaitInvocation(ctx, "", id); err != nil || in.Status != wire.InvocationSucceeded || in.Attempts != 1 {
			t.Errorf("got %+v, %v", in, err)
		}
	}
	awaitText(t, c, "/metrics", work("plain", 0), work("job", 0))
	if page, err := readPage(c, c.Nodes[0], "/metrics"); err != nil || regexp.MustCompile(`errors_total{function="default/moved"} [1-9]`).MatchString(page) {
		t.Errorf("a call that has only waited counts as failed, or: %v", err)
	}
	if page, err := readPage(c, rented, "/metrics"); err != nil || strings.Contains(page, "covey_waiting_work") {
		t.Errorf("a second node reports the work, or fails: %v", err)
	}
	rented.Stop()
	awaitNotes(t, cl, 0)
	if err := cl.DeleteFunction(ctx, "default", "job"); err != nil {
		t.Fatal(err)
	}
	if page, err := readPage(c, c.Nodes[0], "/metrics"); err != nil || strings.Contains(page, work("job", 0)) {
		t.Errorf("the deleted function still has its series, or: %v", err)
	}
}

func TestMapSaysWhichMachineItWaitsFor(t *testing.T) {
	t.Parallel()
	c, cl := startRenting(t)
	deploy(t, c, "echo", "echo", wire.FunctionSpec{NodeSelector: rentedPool()})
	inputs := make(chan client.MapInput, 1)
	var progress atomic.Pointer[client.MapProgress]
	var mapping sync.WaitGroup
	defer mapping.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	mapping.Go(func() {
		_, err := cl.Map(ctx, inputs, client.MapOptions{
			Call: client.Call{Function: "echo"}, Run: "night",
			Result:   func(r client.MapResult) error { return r.Err },
			Progress: func(p client.MapProgress) { progress.Store(&p) },
		})
		if !errors.Is(err, context.Canceled) {
			t.Errorf("the map has ended: %v", err)
		}
	})
	await := func(succeeded int, waitsFor string) {
		t.Helper()
		testenv.Poll(t, func() error {
			if p := progress.Load(); p == nil || p.Succeeded != succeeded || p.WaitsFor != waitsFor {
				return fmt.Errorf("the progress is %+v", p)
			}
			return nil
		})
	}
	for done := range 2 { // at the start, and after the first machine has gone
		inputs <- client.MapInput{Number: uint32(done + 1), Body: []byte("{}")}
		await(done, rentedNode)
		rented := c.AddEphemeral()
		await(done+1, "")
		rented.Stop()
	}
}
