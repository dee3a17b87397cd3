package e2e

import (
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

// submitBacklog makes n asynchronous calls of the function "work", and returns their IDs.
func submitBacklog(t *testing.T, cl *client.Client, n int, order ledger.Order) (ids []string) {
	t.Helper()
	body, err := json.Marshal(order)
	if err != nil {
		t.Fatal(err)
	}
	for range n {
		id, err := cl.InvokeAsync(t.Context(), &client.Call{Function: "work", Body: body}, client.AsyncOptions{})
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, id)
	}
	return ids
}

// TestBacklogWaitsInItsQueue gives 40 calls to a function that runs one at a time. Those that wait
// must be shown as waiting, and must not lose an attempt when their node dies.
func TestBacklogWaitsInItsQueue(t *testing.T) {
	t.Parallel()
	// One call runs, a few wait for its instance, and the node has leased one ahead.
	const calls, held = 40, 8
	c := newCluster(t, 1)
	c.deploy("work", wire.FunctionSpec{MemoryBytes: 64 << 20, TimeoutMS: 600_000, MaxInstances: 1, Concurrency: 1})
	cl := c.client()
	ids := submitBacklog(t, cl, calls, ledger.Order{Op: ledger.OpHold})
	settled := func(retriedAtLeast int) (retried int) {
		await(t, time.Minute, "only a few calls are shown as running", func() error {
			running := 0
			retried = 0
			for _, id := range ids {
				in, err := cl.Invocation(t.Context(), "default", id)
				if err != nil {
					return err
				}
				first := uint32(0)
				if in.Status == wire.InvocationRunning {
					running++
					first = 1
				}
				if in.Attempts > first {
					retried++
				}
			}
			if running == 0 || running > held || retried < retriedAtLeast {
				return fmt.Errorf("%d are running, and %d have lost an attempt", running, retried)
			}
			return nil
		})
		return retried
	}
	settled(0)
	c.nodes[0].kill()
	c.nodes[0].start()
	if retried := settled(1); retried > calls/4 {
		t.Errorf("%d of %d calls have lost an attempt", retried, calls)
	}
}

// TestNestedCallsOfABacklogAreNotRefused is the tutorial's gallery: each event has one attempt, and
// calls a function that has far less capacity than its caller.
func TestNestedCallsOfABacklogAreNotRefused(t *testing.T) {
	t.Parallel()
	const photos = 100
	c := newCluster(t, 1)
	c.deploy("work", wire.FunctionSpec{MemoryBytes: 64 << 20, TimeoutMS: 600_000})
	c.deploy("thumbnail", wire.FunctionSpec{MemoryBytes: 64 << 20, MaxInstances: 1, Concurrency: 1})
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	cl := c.client()
	for _, name := range []string{"photos", "done", "failed"} {
		if _, err := cl.PutSource(ctx, "default", "queue", name, wire.SourceSpec{}, 0); err != nil {
			t.Fatal(err)
		}
	}
	order, err := json.Marshal(ledger.Order{Op: ledger.OpNote, Then: "thumbnail", ThenHoldMS: 50})
	if err != nil {
		t.Fatal(err)
	}
	for range photos {
		e := wire.Publication{Event: wire.Event{ContentType: "application/json", Text: string(order)}}
		if _, err := cl.Publish(ctx, "default", "queue", "photos", e); err != nil {
			t.Fatal(err)
		}
	}
	spec := wire.TriggerSpec{Queue: "photos", Function: "work", Format: "raw", Attempts: 1, OnSuccess: "queue/done", OnFailure: "queue/failed"}
	if _, err := cl.PutTrigger(ctx, "default", "work", spec, 0); err != nil {
		t.Fatal(err)
	}
	await(t, 2*time.Minute, "every event succeeds", func() error {
		done, doneErr := cl.Browse(ctx, "default", "queue", "done", client.BrowseQuery{Max: photos})
		failed, failedErr := cl.Browse(ctx, "default", "queue", "failed", client.BrowseQuery{Max: 1})
		if err := errors.Join(doneErr, failedErr); err != nil {
			return err
		}
		if len(failed.Items) > 0 {
			t.Fatalf("an event has failed: %s", failed.Items[0].Content())
		}
		if len(done.Items) < photos {
			return fmt.Errorf("%d of %d are done", len(done.Items), photos)
		}
		return nil
	})
}
