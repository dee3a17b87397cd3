package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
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
// must be shown as waiting, and must not count as lost when their node dies.
func TestBacklogWaitsInItsQueue(t *testing.T) {
	t.Parallel()
	for _, attempts := range []uint32{1, 3} {
		t.Run(fmt.Sprint(attempts, " attempts"), func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, 1)
			c.deploy("work", wire.FunctionSpec{MemoryBytes: 64 << 20, TimeoutMS: 600_000, MaxInstances: 1, Concurrency: 1})
			cl := c.client()
			if _, err := cl.PutTrigger(t.Context(), "default", "work", wire.TriggerSpec{Async: true, Function: "work", Attempts: attempts}, 0); err != nil {
				t.Fatal(err)
			}
			ids := submitBacklog(t, cl, 40, ledger.Order{Op: ledger.OpHold})
			awaitOneRunning(t, cl, ids, 0)
			c.nodes[0].kill()
			c.nodes[0].start()
			awaitOneRunning(t, cl, ids, 1)
		})
	}
}

// awaitOneRunning waits until one of the calls is shown as running, and so many have lost their node.
func awaitOneRunning(t *testing.T, cl *client.Client, ids []string, wantLost int) {
	t.Helper()
	await(t, time.Minute, "one call is shown as running", func() error {
		running, lost := 0, 0
		for _, id := range ids {
			in, err := cl.Invocation(t.Context(), "default", id)
			if err != nil {
				return err
			}
			current := uint32(0)
			if in.Status == wire.InvocationRunning {
				running++
				current = 1
			}
			if in.LostNodes > 0 {
				lost++
			}
			if in.Attempts > current && !in.Done() {
				return fmt.Errorf("a call has lost an attempt: %+v", in)
			}
		}
		if running != 1 || lost != wantLost {
			return fmt.Errorf("%d are running, and %d have lost their node", running, lost)
		}
		return nil
	})
}

// TestNestedCallOfAClientPassesABacklog lets a function that mostly runs events call one that has a single slot.
// The events' calls would never free that slot.
func TestNestedCallOfAClientPassesABacklog(t *testing.T) {
	t.Parallel()
	const forever, events = 600_000, 2
	c := newCluster(t, 1)
	c.deploy("work", wire.FunctionSpec{MemoryBytes: 64 << 20, TimeoutMS: forever, MaxInstances: 1})
	c.deploy("store", wire.FunctionSpec{MemoryBytes: 64 << 20, TimeoutMS: forever, MaxInstances: 1, Concurrency: 1})
	cl := c.client()
	awaitCalls := func(running, queued int) {
		await(t, time.Minute, "the calls have arrived", func() error {
			nodes, err := c.list(c.nodes[0])
			if err == nil && (nodes[0].InFlight != running || nodes[0].Queued != queued) {
				return fmt.Errorf("%d run and %d wait, want %d and %d", nodes[0].InFlight, nodes[0].Queued, running, queued)
			}
			return err
		})
	}
	var callers sync.WaitGroup
	defer callers.Wait()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	holding, release := context.WithCancel(ctx)
	defer release()
	callers.Go(func() { _, _ = call(holding, cl, "store", ledger.Order{Op: ledger.OpNote, HoldMS: forever}, nil) })
	awaitCalls(1, 0)
	submitBacklog(t, cl, events, ledger.Order{Op: ledger.OpNote, Then: "store", ThenHoldMS: forever})
	awaitCalls(1+events, events)
	answered := make(chan error, 1)
	callers.Go(func() {
		_, err := call(ctx, cl, "work", ledger.Order{Op: ledger.OpNote, Then: "store"}, nil)
		answered <- err
	})
	awaitCalls(2+events, 1+events)
	release()
	if err := <-answered; err != nil {
		t.Errorf("the client got %v", err)
	}
	c.nodes[0].kill() // a stop would wait for the events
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
