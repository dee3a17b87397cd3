package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/e2e/ledger"
	"github.com/covey-dev/covey/test/testenv"
)

// submitMany submits calls of the ledger function, and returns their IDs.
func (c *cluster) submitMany(t *testing.T, function, group string, count int, hold time.Duration) (ids []string) {
	t.Helper()
	order, err := json.Marshal(ledger.Order{Op: ledger.OpNote, HoldMS: hold.Milliseconds()})
	check(t, err)
	for i := range count {
		ids = append(ids, fmt.Sprintf("%s-%x-%d", function, group, i))
	}
	for some := range slices.Chunk(ids, 250) {
		in := wire.Submissions{Key: some[0]}
		for _, id := range some {
			in.Calls = append(in.Calls, wire.Submission{ID: id, Body: order, CallOptions: wire.CallOptions{Group: group}})
		}
		_, err := c.client().SubmitInvocations(t.Context(), "default", function, in)
		check(t, err)
	}
	return ids
}

func (c *cluster) group(t *testing.T, name string) wire.Group {
	t.Helper()
	counts, err := c.client().Group(t.Context(), "default", name)
	check(t, err)
	return *counts
}

func (c *cluster) awaitRunning(t *testing.T, group string, want uint64) {
	t.Helper()
	testenv.Eventually(t, fmt.Sprint(want, " calls of ", group, " run"), func() error {
		if got := c.group(t, group); got.Running < want {
			return fmt.Errorf("it has %+v", got)
		}
		return nil
	})
}

func TestGroupsShareAQueue(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	spec := wire.FunctionSpec{MemoryBytes: 64 << 20, TimeoutMS: 600_000}
	c.deploy("limited", spec)
	c.deploy("paused", spec)
	spec.MaxConcurrency = 4
	c.deploy("shared", spec)
	c.awaitHealthy(3, formTime)
	cl := c.client()
	at := []string{"--addr", c.nodes[0].api, "--token-file", filepath.Join(c.nodes[0].dir, "admin.token")}
	says := func(t *testing.T, want string, args ...string) {
		t.Helper()
		if got := strings.Join(strings.Fields(c.covey(append(args, at...)...)), " "); !strings.Contains(got, want) {
			t.Errorf("covey %s printed %q, want %q", strings.Join(args, " "), got, want)
		}
	}

	t.Run("a small group passes a large one", func(t *testing.T) {
		const big = "big customer/1" // the name must survive a path
		c.submitMany(t, "shared", big, 2000, 200*time.Millisecond)
		c.awaitRunning(t, big, 4)
		c.submitMany(t, "shared", "small", 1, 0)
		says(t, "small 0 0 1 0 0 1", "invocation", "count", "--group", "small", "--wait")
		if got := c.group(t, big); got.Waiting < 1000 {
			t.Errorf("the small group has waited for the large one, which has %+v", got)
		}
		says(t, "calls cancelled: ", "invocation", "cancel", "--group", big, "--yes")
		got, err := cl.WaitGroup(t.Context(), "default", big)
		if err != nil || got.Total != 2000 || got.Cancelled < 1000 || got.Failed > 0 {
			t.Errorf("after its cancellation, the large group has %+v, %v", got, err)
		}
	})

	t.Run("a group's limit holds on all nodes", func(t *testing.T) {
		says(t, "", "trigger", "create", "limited", "limited", "--async", "--set", "perGroup.maxConcurrency=1")
		for _, group := range []string{"a", "b"} {
			c.submitMany(t, "limited", group, 10, time.Hour)
			c.awaitRunning(t, group, 1)
		}
		if got := c.group(t, "a"); got.Running != 1 || got.Waiting != 9 {
			t.Errorf("the first group has %+v", got)
		}
		says(t, "limited-61-0 limited running", "invocation", "list", "--group", "a", "--status", "running")
		says(t, "calls cancelled: 20", "invocation", "cancel", "--function", "limited", "--yes")
		says(t, "b 0 0 0 0 10 10", "invocation", "count", "--group", "b", "--wait")
	})

	t.Run("a backlog can go", func(t *testing.T) {
		_, err := cl.PutTrigger(t.Context(), "default", "paused", wire.TriggerSpec{Function: "paused", Async: true, Paused: true}, 0)
		check(t, err)
		ids := c.submitMany(t, "paused", "", 1500, 0)
		says(t, "calls cancelled: 1500", "queue", "purge", "async/paused", "--yes")
		if in, err := cl.Invocation(t.Context(), "default", ids[len(ids)-1]); err != nil || in.Status != wire.InvocationCancelled {
			t.Errorf("the last call is %+v, %v", in, err)
		}
		if _, err := cl.CancelInvocations(t.Context(), "default", wire.Selector{}); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("an empty selector: %v", err)
		}
	})

	t.Run("a queue's messages", func(t *testing.T) {
		says(t, "", "queue", "create", "mail")
		for _, m := range [][]string{{"x1", "x", "normal"}, {"x2", "x", "normal"}, {"x3", "x", "normal"}, {"y1", "y", "normal"}, {"z1", "z", "high"}} {
			_, err := cl.Publish(t.Context(), "default", "queue", "mail", wire.Publication{Event: wire.Event{Text: m[0], Group: m[1], Priority: m[2]}})
			check(t, err)
		}
		for _, want := range []string{"z1", "x1", "y1"} {
			got, err := cl.Receive(t.Context(), "default", "mail", wire.ReceiveRequest{Max: 1, WaitMS: 10_000})
			if err != nil || len(got) != 1 || got[0].Text != want {
				t.Fatalf("received %+v, %v; want %s", got, err, want)
			}
			check(t, cl.Settle(t.Context(), "default", "mail", wire.Settlement{Lease: got[0].Lease, Verdict: "dead"}))
		}
		says(t, "messages deleted: 2", "queue", "purge", "mail", "--group", "x", "--yes")
		says(t, "messages redriven: 1", "dlq", "redrive", "mail", "--group", "x")
		says(t, "x 1 0 0 0 2 3", "invocation", "count", "--group", "x")
		says(t, "y1", "dlq", "list", "mail", "--group", "y")
	})
}
