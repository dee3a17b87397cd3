package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/e2e/ledger"
	"github.com/covey-dev/covey/test/testenv"
)

func TestStoppingSingleNodeRunsNestedCalls(t *testing.T) {
	t.Parallel()
	for name, deploy := range map[string]func(*cluster){
		"limited": func(c *cluster) { c.deploy("inner", wire.FunctionSpec{MaxInstances: 1, MaxConcurrency: 1}) },
		"durable": func(c *cluster) { c.deployDurable("inner", wire.FunctionSpec{}) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, 1)
			deploy(c)
			c.deploy("outer", wire.FunctionSpec{TimeoutMS: 120_000})
			stopDuringNestedCall(t, c, c.nodes[0], c.nodes[0])
		})
	}
}

func TestNestedCallReturnsToTheStoppingNode(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, 2, func(i int) []string { return []string{"--node-label", fmt.Sprint("n=", i)} })
	c.deploy("inner", wire.FunctionSpec{MaxInstances: 1, MaxConcurrency: 1, NodeSelector: map[string]string{"n": "1"}})
	c.deploy("outer", wire.FunctionSpec{TimeoutMS: 120_000, NodeSelector: map[string]string{"n": "0"}})
	for _, n := range c.nodes {
		testenv.Until(t, "each node reaches the callee", func() bool {
			_, err := call(t.Context(), c.once(n), "inner", ledger.Order{Op: ledger.OpNote}, nil)
			return err == nil
		})
	}
	stopDuringNestedCall(t, c, c.nodes[1], c.nodes[0])
}

// stopDuringNestedCall calls the function "outer" through n, and stops n. The call, which runs on
// host, then calls the function "inner".
func stopDuringNestedCall(t *testing.T, c *cluster, n, host *node) {
	cl := c.once(n)
	var running sync.WaitGroup
	defer running.Wait()
	mustCall(t, cl, "inner", ledger.Order{Op: ledger.OpNote}, nil)
	idle := len(host.instanceDirs())
	running.Go(func() {
		if _, err := call(t.Context(), cl, "outer", ledger.Order{Op: ledger.OpHold, Then: "inner"}, nil); err != nil {
			t.Errorf("the call that was running at the stop: %v", err)
		}
	})
	testenv.Until(t, "the call runs", func() bool { return len(host.instanceDirs()) > idle })
	homes := host.instanceDirs()
	running.Go(n.stop)
	testenv.Until(t, "the node refuses clients", func() bool {
		_, err := call(t.Context(), cl, "inner", ledger.Order{Op: ledger.OpNote}, nil)
		refusal, ok := errors.AsType[*client.Error](err)
		return ok && refusal.Code == wire.CodeDraining
	})
	time.Sleep(time.Second) // sleeps because nothing shows that the node has left an idle instance alone
	for _, home := range homes {
		if _, err := os.Stat(home); err != nil {
			t.Errorf("an instance was stopped while a call could still need it: %v", err)
		}
	}
	for _, home := range homes {
		_ = os.WriteFile(home+"/"+ledger.ReleaseFile, nil, 0o644) // only the waiting instance matters
	}
}

// TestRollingRestartsFailNothing restarts all nodes in turn, so each leader and each holder of a
// share stops. As behind a load balancer, requests enter through the other nodes. None is retried.
func TestRollingRestartsFailNothing(t *testing.T) {
	t.Parallel()
	flags := []string{"--node-label", "n=0", "--runtimes", "http"}
	c := newClusterWith(t, 3, func(int) []string { return flags })
	c.awaitHealthy(3, formTime)
	c.deploy("plain", wire.FunctionSpec{})
	c.deploy("outer", wire.FunctionSpec{MaxInstances: 1, TimeoutMS: 60_000})
	c.deploy("one", wire.FunctionSpec{MaxInstances: 1})
	c.deploy("serial", wire.FunctionSpec{MaxConcurrency: 1})
	c.deploySite(t, "site", "--max-instances", "1")
	admin := c.client()
	if _, err := admin.PutSource(t.Context(), "default", "queue", "in", wire.SourceSpec{}, 0); err != nil {
		t.Fatal(err)
	}
	if _, err := admin.PutSource(t.Context(), "default", "queue", "done", wire.SourceSpec{}, 0); err != nil {
		t.Fatal(err)
	}
	// With a single attempt, an event whose call fails never reaches the second queue.
	trigger := wire.TriggerSpec{Queue: "in", Function: "plain", Attempts: 1, OnSuccess: "queue/done"}
	if _, err := admin.PutTrigger(t.Context(), "default", "in", trigger, 0); err != nil {
		t.Fatal(err)
	}
	var sent atomic.Int64
	requests := restartRequests(c, &sent)
	for range testenv.Size(1, 10) {
		for _, n := range c.nodes {
			during(t, requests, c.others(n), func() {
				n.stop()
				n.start(flags...)
				c.awaitHealthy(3, formTime)
			})
		}
	}
	testenv.Eventually(t, "every event has succeeded", func() error {
		backlog, err := admin.Backlog(t.Context(), "default")
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(backlog.Queues, func(q wire.QueueStatus) bool { return q.Name == "done" && int64(q.Ready) == sent.Load() }) {
			return fmt.Errorf("after %d events, the queues are %+v", sent.Load(), backlog.Queues)
		}
		return nil
	})
}

// restartRequests returns one request of each kind, by name. sent counts the events.
func restartRequests(c *cluster, sent *atomic.Int64) map[string]func(entry *node) error {
	ctx, clients := c.t.Context(), map[*node]*client.Client{}
	for _, n := range c.nodes {
		clients[n] = c.once(n)
	}
	note, nested := ledger.Order{Op: ledger.OpNote, HoldMS: 50}, ledger.Order{Op: ledger.OpNote, HoldMS: 200, Then: "one"}
	invoke := func(function string, order ledger.Order) func(*node) error {
		return func(n *node) error {
			_, err := call(ctx, clients[n], function, order, nil)
			return err
		}
	}
	event, _ := json.Marshal(nested) // plain data always encodes
	return map[string]func(*node) error{
		"call": invoke("plain", note), "nested call": invoke("outer", nested), "max 1": invoke("one", note), "maxConcurrency 1": invoke("serial", note),
		"web request": func(n *node) error {
			if got := (site{n.api, "/app/site"}).do("POST", "id", nil); !strings.HasPrefix(got, "200 ") {
				return errors.New(got)
			}
			return nil
		},
		"event": func(n *node) error {
			sent.Add(1)
			_, err := clients[n].Publish(ctx, "default", "queue", "in", wire.Publication{Event: wire.Event{ContentType: "application/json", Text: string(event)}})
			return err
		},
	}
}

// during repeats each request from before work starts until it has ended.
func during(t *testing.T, requests map[string]func(*node) error, entries []*node, work func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var started, callers sync.WaitGroup
	defer callers.Wait()
	defer cancel()
	for name, request := range requests {
		started.Add(1)
		callers.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				entry := entries[i%len(entries)]
				if err := request(entry); err != nil {
					t.Errorf("%s through %s: %v", name, entry.name, err)
				}
				if i == 0 {
					started.Done()
				}
				pace(ctx)
			}
		})
	}
	started.Wait()
	work()
}
