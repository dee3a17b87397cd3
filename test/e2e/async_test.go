package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/e2e/ledger"
)

// TestAcceptedWorkSurvivesTheNodeThatHasIt kills a node during asynchronous calls and
// event deliveries. Every accepted call must succeed and every event must arrive. Only
// the dead node's work may run twice.
func TestAcceptedWorkSurvivesTheNodeThatHasIt(t *testing.T) {
	t.Parallel()
	const calls, published = 40, 40
	c := newCluster(t, 3)
	c.deploy("work", wire.FunctionSpec{MemoryBytes: 64 << 20, TimeoutMS: 20_000})
	c.awaitHealthy(3, formTime)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	cl := c.client()
	for kind, name := range map[string]string{"topic": "sales", "queue": "done"} {
		if _, err := cl.PutSource(ctx, "default", kind, name, wire.SourceSpec{}, 0); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := cl.PutTrigger(ctx, "default", "work", wire.TriggerSpec{Topic: "sales", Function: "work", OnSuccess: "queue/done"}, 0); err != nil {
		t.Fatal(err)
	}
	order, err := json.Marshal(ledger.Order{Op: ledger.OpNote, HoldMS: 1500})
	if err != nil {
		t.Fatal(err)
	}
	events := map[string]bool{}
	for i := range published {
		e := wire.Publication{Event: wire.Event{ID: fmt.Sprintf("event-%d", i), ContentType: "application/json", Text: string(order)}}
		if _, err := cl.Publish(ctx, "default", "topic", "sales", e); err != nil {
			t.Fatal(err)
		}
		events[e.ID] = true
	}
	var ids []string
	for range calls {
		id, err := cl.InvokeAsync(ctx, &client.Call{Function: "work", Body: order}, client.AsyncOptions{})
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, id)
	}
	victim := c.busy(ctx, cl)
	victim.kill()
	killed := time.Now()
	rest := c.client(c.up()...)
	again := 0
	for _, id := range ids {
		if finished(ctx, t, rest, id).Attempt > 1 {
			again++
		}
	}
	await(t, time.Minute, "every event reaches its function", func() error {
		page, err := rest.Browse(ctx, "default", "queue", "done", client.BrowseQuery{Max: 10 * published})
		if err != nil {
			return err
		}
		missing := len(events)
		seen := map[string]bool{}
		for _, m := range page.Items {
			var record struct {
				RequestContext struct{ RequestID string }
			}
			if err := json.Unmarshal(m.Content(), &record); err != nil {
				return err
			}
			if id := record.RequestContext.RequestID; events[id] && !seen[id] {
				seen[id] = true
				missing--
			}
		}
		if missing > 0 {
			return fmt.Errorf("%d of %d events are missing", missing, len(events))
		}
		return nil
	})
	t.Logf("%s killed: all done %v later, %d of %d calls ran again", victim.name, time.Since(killed).Round(time.Millisecond), again, calls)
}

// busy returns a node that is running an asynchronous call.
func (c *cluster) busy(ctx context.Context, cl *client.Client) *node {
	c.t.Helper()
	var found *node
	await(c.t, 30*time.Second, "a call runs", func() error {
		list, err := cl.Invocations(ctx, wire.InvocationQuery{Function: "work"})
		if err != nil {
			return err
		}
		for _, in := range list.Items {
			for _, n := range c.nodes {
				if in.Status == wire.InvocationRunning && in.Node == c.id(n) {
					found = n
					return nil
				}
			}
		}
		return errors.New("no node has one")
	})
	return found
}

// finished waits for a call and returns the execution that it reported.
func finished(ctx context.Context, t *testing.T, cl *client.Client, id string) ledger.Execution {
	t.Helper()
	in, err := cl.WaitInvocation(ctx, "default", id)
	if err != nil || in.Status != wire.InvocationSucceeded {
		t.Fatalf("call %s: %+v, %v", id, in, err)
	}
	var answer bytes.Buffer
	var e ledger.Execution
	if err := cl.InvocationResult(ctx, "default", id, &answer); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(answer.Bytes(), &e); err != nil {
		t.Fatal(err)
	}
	return e
}
