package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/e2e/ledger"
	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationCallsKeepTheirStatesAndKeysInAnUpgrade(t *testing.T) {
	testenv.Slow(t)
	previous := testenv.OtherBuild(t, "build-previous")
	t.Parallel()
	c := newClusterOf(t, previous, previous, previous)
	u := upgradedCalls{t, c.client()}
	for _, name := range []string{"work", "paused"} {
		c.deploy(name, upgradedSpec("first"))
		hour := uint64(time.Hour.Milliseconds())
		_, err := u.PutTrigger(t.Context(), "default", name, wire.TriggerSpec{
			Function: name, Async: true, Paused: name == "paused", Attempts: 5, MinBackoffMS: hour, MaxBackoffMS: hour,
		}, 0)
		check(t, err)
	}
	c.awaitMayRestart()
	stored := u.store()
	finishLoad := u.load()
	defer finishLoad()

	mixed := func(stage string) {
		t.Logf("%s: the leader runs %s", stage, c.eventsLeader().bin)
		for _, n := range c.nodes {
			through := upgradedCalls{t, c.client(n)}
			c.deploy("work", upgradedSpec(stage+n.name), n)
			through.checkKept(stored)
			through.cancelAndReplace(stage + "-" + n.name)
		}
		c.awaitAgreement()
	}
	last := c.eventsLeader()
	followers := c.others(last)
	c.restartWith(followers[0], coveyBin)
	mixed("one-new")
	c.restartWith(followers[1], coveyBin)
	c.restartWith(last, previous) // it hands over to a new node
	mixed("two-new")
	c.restartWith(last, coveyBin)
	u.checkKept(stored)

	accepted := finishLoad()
	for _, id := range accepted {
		u.await(id, wire.InvocationSucceeded)
	}
	u.counts(wire.Group{Group: "load", Succeeded: uint64(len(accepted))})
	u.checkNewRules()
	c.awaitAgreement()
}

func upgradedSpec(label string) wire.FunctionSpec {
	return wire.FunctionSpec{MemoryBytes: 64 << 20, TimeoutMS: 600_000, Concurrency: 16, Labels: map[string]string{"stage": label}}
}

// upgradedCalls makes and checks calls through some nodes of a cluster that is being upgraded.
type upgradedCalls struct {
	t *testing.T
	*client.Client
}

func (u upgradedCalls) try(function, id string, order ledger.Order, options client.AsyncOptions) (wire.Accepted, error) {
	body, _ := json.Marshal(order) // it has only strings and numbers
	return u.Submit(u.t.Context(), &client.Call{Function: function, RequestID: id, Body: body}, options)
}

// submit submits a call that succeeds, and wants an ID in the answer.
func (u upgradedCalls) submit(function, id string, options client.AsyncOptions, want string) {
	u.t.Helper()
	got, err := u.try(function, id, ledger.Order{Op: ledger.OpNote}, options)
	if err != nil || got.ID != want {
		u.t.Fatalf("the submission of %s got %+v, %v; want the ID %s", id, got, err, want)
	}
}

func (u upgradedCalls) status(id string) *wire.Invocation {
	u.t.Helper()
	in, err := u.Invocation(u.t.Context(), "default", id)
	check(u.t, err)
	return in
}

func (u upgradedCalls) await(id, status string) (in *wire.Invocation) {
	u.t.Helper()
	testenv.Eventually(u.t, id+" is "+status, func() error {
		if in = u.status(id); in.Status != status {
			return fmt.Errorf("it is %+v", in)
		}
		return nil
	})
	return in
}

func (u upgradedCalls) counts(want wire.Group) {
	u.t.Helper()
	want.Total = want.Waiting + want.Running + want.Succeeded + want.Failed + want.Cancelled
	if got, err := u.Group(u.t.Context(), "default", want.Group); err != nil || *got != want {
		u.t.Errorf("the counts are %+v, %v; want %+v", got, err, want)
	}
}

// store leaves a call in each state, whose ID is also its idempotency key, and returns their statuses.
func (u upgradedCalls) store() map[string]*wire.Invocation {
	const note, fail = ledger.OpNote, ledger.OpFail
	stored := map[string]*wire.Invocation{}
	for _, call := range []struct {
		function, id, op, status string
		options                  client.AsyncOptions
	}{
		{"paused", "ready", note, wire.InvocationWaiting, client.AsyncOptions{Priority: wire.PriorityLow}},
		{"work", "delayed", note, wire.InvocationWaiting, client.AsyncOptions{Delay: time.Hour, OrderKey: "line"}},
		{"work", "blocked", note, wire.InvocationWaiting, client.AsyncOptions{Priority: wire.PriorityHigh, OrderKey: "line"}},
		{"work", "retrying", fail, wire.InvocationWaiting, client.AsyncOptions{}},
		{"work", "succeeded", note, wire.InvocationSucceeded, client.AsyncOptions{Priority: wire.PriorityHigh}},
		{"work", "failed", fail, wire.InvocationFailed, client.AsyncOptions{OrderKey: "other"}},
		{"work", "cancelled", note, wire.InvocationWaiting, client.AsyncOptions{Delay: time.Hour}},
		{"work", "replaced", note, wire.InvocationWaiting, client.AsyncOptions{Delay: time.Hour, Key: "draft", Replace: true}},
		{"work", "draft", note, wire.InvocationWaiting, client.AsyncOptions{Delay: time.Hour, Replace: true}},
	} {
		call.options.Group = "old"
		if call.options.Key == "" {
			call.options.Key = call.id
		}
		_, err := u.try(call.function, call.id, ledger.Order{Op: call.op, Marker: "halfway", Final: call.id == "failed"}, call.options)
		check(u.t, err)
		stored[call.id] = u.await(call.id, call.status)
	}
	check(u.t, u.CancelInvocation(u.t.Context(), "default", "cancelled"))
	testenv.Until(u.t, "an attempt has failed", func() bool { return !u.status("retrying").Next.IsZero() })
	for id := range stored {
		stored[id] = u.lasting(id)
	}
	if string(stored["retrying"].Progress) != `"halfway"` || stored["replaced"].ReplacedBy != "draft" {
		u.t.Fatalf("the previous build has stored %+v and %+v", stored["retrying"], stored["replaced"])
	}
	return stored
}

// lasting returns the part of a status that an upgrade must keep. A delay stands still during an election.
func (u upgradedCalls) lasting(id string) *wire.Invocation {
	in := u.status(id)
	in.WaitReason = ""
	if !in.Next.IsZero() {
		in.Next = in.Accepted
	}
	return in
}

func (u upgradedCalls) checkKept(stored map[string]*wire.Invocation) {
	u.t.Helper()
	for _, id := range slices.Sorted(maps.Keys(stored)) {
		if stored[id].Status != wire.InvocationCancelled {
			u.submit(stored[id].Function, "", client.AsyncOptions{Key: id}, id)
		}
		if diff := cmp.Diff(stored[id], u.lasting(id)); diff != "" {
			u.t.Errorf("the call %s has changed:\n%s", id, diff)
		}
	}
	u.counts(wire.Group{Group: "old", Waiting: 5, Succeeded: 1, Failed: 1, Cancelled: 2})
}

// load submits calls until the returned function is called, which returns their IDs.
func (u upgradedCalls) load() (finish func() []string) {
	ctx, stop := context.WithCancel(u.t.Context())
	var accepted []string
	var sender sync.WaitGroup
	sender.Go(func() {
		for n, tick := 0, time.Tick(50*time.Millisecond); ctx.Err() == nil; n++ {
			options := client.AsyncOptions{Group: "load", OrderKey: []string{"", "a", "b", "c"}[n%4], Delay: time.Duration(n%3) * 100 * time.Millisecond}
			got, err := u.try("work", fmt.Sprint("load-", n), ledger.Order{Op: ledger.OpNote, HoldMS: 20}, options)
			if err != nil {
				u.t.Errorf("submit under load: %v", err)
				return
			}
			accepted = append(accepted, got.ID)
			<-tick
		}
	})
	return func() []string { stop(); sender.Wait(); return accepted }
}

// cancelAndReplace checks what the previous build can do, with calls of a new group.
func (u upgradedCalls) cancelAndReplace(group string) {
	t, ctx := u.t, u.t.Context()
	later := client.AsyncOptions{Group: group, Delay: time.Hour}
	draft := client.AsyncOptions{Group: group, Delay: time.Hour, Key: group, Replace: true}
	u.submit("work", group+"-waiting", later, group+"-waiting")
	u.submit("work", group+"-draft", draft, group+"-draft")
	u.submit("work", group+"-final", draft, group+"-final")
	if in := u.await(group+"-draft", wire.InvocationCancelled); in.ReplacedBy != group+"-final" {
		t.Errorf("the replaced call is %+v", in)
	}
	_, err := u.try("work", group+"-running", ledger.Order{Op: ledger.OpNote, HoldMS: time.Hour.Milliseconds()}, client.AsyncOptions{Group: group})
	check(t, err)
	u.await(group+"-running", wire.InvocationRunning)
	for _, id := range []string{group + "-waiting", group + "-running"} {
		check(t, u.CancelInvocation(ctx, "default", id))
		u.await(id, wire.InvocationCancelled)
	}
	if n, err := u.CancelInvocations(ctx, "default", wire.Selector{Group: group}); err != nil || n != 1 {
		t.Errorf("cancelling the rest of %s took %d calls: %v", group, n, err)
	}
	if err := u.CancelInvocation(ctx, "default", "succeeded"); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("cancelling a call that has ended: %v", err)
	}
	u.counts(wire.Group{Group: group, Cancelled: 4})
}

// checkNewRules applies the rules of this build to the calls that store has left.
func (u upgradedCalls) checkNewRules() {
	t, ctx := u.t, u.t.Context()
	for _, q := range []wire.InvocationQuery{{}, {Function: "work"}, {Group: "old"}} {
		q.Status = wire.InvocationFailed
		if got, err := u.Invocations(ctx, q); err != nil || len(got.Items) != 1 || got.Items[0].ID != "failed" {
			t.Errorf("the list for %+v is %+v, %v", q, got, err)
		}
	}
	for _, id := range []string{"delayed", "retrying"} {
		if reason := u.status(id).WaitReason; reason != id {
			t.Errorf("the call %s waits because it is %q", id, reason)
		}
		check(t, u.CancelInvocation(ctx, "default", id))
		u.submit("work", id+"-again", client.AsyncOptions{Key: id}, id+"-again")
		u.await(id+"-again", wire.InvocationSucceeded)
	}
	u.await("blocked", wire.InvocationSucceeded)

	for _, key := range []string{"draft", "failed"} {
		u.submit("work", key+"-again", client.AsyncOptions{Key: key, Replace: true}, key+"-again")
		u.await(key+"-again", wire.InvocationSucceeded)
	}
	if n, err := u.RedriveInvocations(ctx, "default", wire.Selector{Group: "old"}); err != nil || n != 0 {
		t.Errorf("a redrive has brought back %d replaced calls: %v", n, err)
	}
	_, err := u.ResumeTrigger(ctx, "default", "paused")
	check(t, err)
	u.await("ready", wire.InvocationSucceeded)
	u.counts(wire.Group{Group: "old", Succeeded: 3, Failed: 1, Cancelled: 5})
}
