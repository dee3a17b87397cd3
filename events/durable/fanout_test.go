package durable

import (
	"fmt"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/plugins"
)

func raise(e plugins.FunctionError) *plugins.Result { return &plugins.Result{FunctionError: &e} }

func TestChainedCallFollowsTheRetriesOfItsCalleesTrigger(t *testing.T) {
	twice := &dispatch.Retry{Attempts: 2, MinBackoff: 5 * time.Second, MaxBackoff: 5 * time.Second, FreeDelays: true, MaxAge: time.Minute}
	for name, tc := range map[string]struct {
		retry   *dispatch.Retry
		failure plugins.FunctionError
		calls   int
		pause   time.Duration
	}{
		"no trigger":          {nil, plugins.FunctionError{Type: "Down"}, 1, 0},
		"a trigger":           {twice, plugins.FunctionError{Type: "Down"}, 2, 5 * time.Second},
		"a final error":       {twice, plugins.FunctionError{Type: "Bad", Final: true}, 1, 0},
		"delays, for its age": {twice, plugins.FunctionError{Type: "Later", RetryAfter: 19 * time.Second}, 4, 19 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f *fixture) {
				f.retry.Store(tc.retry)
				in := f.begin("a")
				in.checkpoint(chained("i", "plain"))
				call := f.next(0)
				in.reply(pending)
				for range tc.calls - 1 {
					call.reply(raise(tc.failure))
					call = f.next(tc.pause)
					f.equal(call.call.Function, "plain")
				}
				call.reply(raise(tc.failure))
				f.equal(statuses(f.next(0).InitialExecutionState), "i:FAILED")
			})
		})
	}
}

// item returns the updates that start an item of the map m, whose call has the item's ID after "call-".
func item(id string) []string {
	return []string{id + ` CONTEXT START "ParentId":"m","SubType":"MapIteration"`, chained("call-"+id, "plain") + `,"ParentId":"` + id + `"`}
}

const noLuck = `"Error":{"ErrorMessage":"no luck"}`

func TestRepairRepeatsOnlyTheFailedItemsOfAMapThatEndedTheExecution(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		in.checkpoint(`m CONTEXT START "SubType":"Map"`)
		calls := map[string]*invocation{}
		for _, id := range []string{"good", "bad", "late", "latebad", "slow"} {
			in.checkpoint(item(id)...)
			calls[id] = f.next(0)
		}
		calls["good"].reply("1")
		calls["bad"].reply(raise(plugins.FunctionError{Message: "no luck"}))
		in.reply(pending)
		in = f.next(0)
		in.checkpoint("good CONTEXT SUCCEED", "bad CONTEXT FAIL "+noLuck, `m CONTEXT SUCCEED "Payload":"{\"completionReason\":\"FAILURE_TOLERANCE_EXCEEDED\"}"`)
		in.reply(bug)
		calls["late"].reply("2")
		calls["latebad"].reply(raise(plugins.FunctionError{Message: "no luck"}))
		f.equal(f.letters(), "[Bug]")

		repaired := f.repair(in.ref, "")
		f.next(0).reply(pending)
		f.ok(repaired())
		in = f.next(0)
		f.equal(statuses(in.InitialExecutionState), "m:STARTED good:SUCCEEDED bad:STARTED late:STARTED call-late:SUCCEEDED latebad:STARTED slow:STARTED")
		for _, id := range []string{"bad", "latebad"} {
			in.checkpoint(item(id)[1])
			again := f.next(0)
			f.equal(again.call.RequestID, calls[id].call.RequestID)
			again.reply("3")
		}
		in.checkpoint(item("slow")[1])
		f.quiet(10 * time.Second) // its first call still runs
		calls["slow"].reply("4")
		f.quiet(10 * time.Second)
		in.reply(pending)
		f.has(statuses(f.next(0).InitialExecutionState), "call-bad:SUCCEEDED", "call-latebad:SUCCEEDED", "call-slow:SUCCEEDED")
	})
}

func TestRepairReopensAMapOnlyIfItsFailureEndedTheExecution(t *testing.T) {
	const raised, reopened = `{"Status":"FAILED",` + noLuck + `}`, "m:STARTED x:STARTED y:SUCCEEDED"
	for name, tc := range map[string]struct {
		result, end string
		after       []string
		want        string
	}{
		"it gave up":          {`{"completionReason":"FAILURE_TOLERANCE_EXCEEDED"}`, bug, nil, reopened},
		"the same in Python":  {`{"t":"br","v":{"completionReason":{"t":"s","v":"FAILURE_TOLERANCE_EXCEEDED"}}}`, bug, nil, reopened},
		"the code raised":     {`{"completionReason":"ALL_COMPLETED"}`, raised, nil, reopened},
		"a first success won": {`{"all":["FAILURE_TOLERANCE_EXCEEDED"],"completionReason":"MIN_SUCCESSFUL_REACHED"}`, bug, nil, "m:SUCCEEDED"},
		"the code went on":    {`{"completionReason":"FAILURE_TOLERANCE_EXCEEDED"}`, raised, []string{"refund STEP SUCCEED"}, "m:SUCCEEDED refund:SUCCEEDED"},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f *fixture) {
				in := f.begin("a")
				const inMap = `"ParentId":"m","SubType":"ParallelBranch"`
				in.checkpoint(`m CONTEXT START "SubType":"Parallel"`, "x CONTEXT FAIL "+inMap+","+noLuck, "y CONTEXT SUCCEED "+inMap)
				in.checkpoint(append([]string{fmt.Sprintf(`m CONTEXT SUCCEED "Payload":%q`, tc.result)}, tc.after...)...)
				in.reply(tc.end)
				f.redrive()
				f.next(0).reply(pending)
				f.equal(statuses(f.next(0).InitialExecutionState), tc.want)
			})
		})
	}
}

func TestChainedCallsKeepTheGroupLimitOfTheirCalleesTrigger(t *testing.T) {
	simulate(t, func(f *fixture) {
		f.retry.Store(new(dispatch.DefaultRetry()))
		f.cluster.Deploy("shop", "free", nil)
		f.cluster.Trigger(trigger.WithDefaults(&clusterpb.Trigger{
			App: "shop", Name: "calls", Function: "plain", From: &clusterpb.Trigger_Async{Async: new(clusterpb.AsyncCalls)}, PerGroup: &clusterpb.GroupLimits{MaxConcurrency: 1},
		}))
		in := f.begin("a")
		in.checkpoint(chained("1", "plain"), chained("2", "plain"))
		first := f.next(0)
		f.quiet(5 * time.Second)
		in.checkpoint(chained("3", "free"))
		f.equal(f.next(0).call.Function, "free")
		f.begin("b").checkpoint(chained("1", "plain")) // another group
		f.equal(f.next(0).call.Function, "plain")
		first.reply("1")
		f.equal(f.next(0).call.Function, "plain")

		f.cluster.Do(&clusterpb.Command{Op: &clusterpb.Command_DeleteFunction{DeleteFunction: &clusterpb.DeleteFunction{App: "shop", Name: "order"}}})
		for range 2 { // the first stops the executions
			f.ok(f.Reconcile(f.Context(), "shop"))
		}
		_, left, err := f.queues(f.Context(), "chain/")
		f.equal([]any{len(left), err}, []any{0, nil})
	})
}

// A node leases a queue's messages only while their function has places, so in a shared queue a full callee would stop the others.
func TestEachCalleeHasAQueueOfItsOwn(t *testing.T) {
	simulate(t, func(f *fixture) {
		f.cluster.Deploy("shop", "other", nil)
		in := f.begin("a")
		for _, callee := range []string{"plain", "other"} {
			in.checkpoint(chained("call-"+callee, callee))
			f.equal(f.next(0).call.Event.Queue, "chain/shop/order/shop/"+callee)
		}
	})
}

func TestCallsOfAnExecutionCountInItsGroup(t *testing.T) {
	both := &eventspb.GroupInfo{Succeeded: 1, Failed: 1}
	for name, tc := range map[string]struct{ given, group string }{
		"its own":          {"", "order:a"},
		"an inherited one": {"acme", "acme"},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f *fixture) {
				call := plugins.NewCall("", "shop", "order", "", nil)
				call.Execution, call.Detach, call.Group = "a", true, tc.given
				_, err := f.Invoke(f.Context(), f.cluster.View().Function("shop", "order").Newest(), &call)
				f.ok(err)
				in := f.next(0)
				executions := func(want GroupCounts) {
					found, err := f.CountGroups(f.Context(), "shop", []string{tc.group, "other"})
					f.ok(err)
					if len(found) != 1 || len(found[tc.group]) != 1 || found[tc.group][0] != want {
						t.Errorf("the groups have the executions %+v, want %+v", found, want)
					}
				}
				executions(GroupCounts{Function: "order", Open: 1})
				in.checkpoint(chained("good", "plain"))
				f.next(0).reply("1")
				in.checkpoint(chained("c", "child"))
				child := f.next(0)
				child.checkpoint(chained("bad", "plain"))
				f.next(0).reply(raise(plugins.FunctionError{Type: "Down"}))
				child.reply(succeeded)
				in.reply(succeeded)
				counts, err := f.broker.CountGroup(f.Context(), "shop", tc.group, time.Second)
				f.ok(err)
				counts.Queues = nil
				f.equal(counts, both)
				executions(GroupCounts{Function: "order", Succeeded: 1})
			})
		})
	}
}

func TestProblemSaysWhatCanResumeAnExecution(t *testing.T) {
	for step, want := range map[string]Problem{
		`s STEP FAIL "Name":"charge"`:    {Way: ByRedrive},
		`s STEP SUCCEED "Name":"charge"`: {Way: ByRedrive, NeedsCode: true},
		"s STEP SUCCEED":                 {Way: ByConfirmation, NeedsCode: true},
	} {
		t.Run(step, func(t *testing.T) {
			simulate(t, func(f *fixture) {
				in := f.begin("a")
				in.checkpoint(step)
				in.reply(bug)
				found, err := f.Problems(f.Context())
				f.ok(err)
				f.equal([]any{found[0].Way, found[0].NeedsCode, found[0].Oldest.GetName()}, []any{want.Way, want.NeedsCode, "a"})
				f.cluster.Deploy("shop", "order", nil) // which is not durable
				found, err = f.Problems(f.Context())
				f.equal([]any{found[0].Way, err}, []any{ByAnotherVersion, nil})
				f.quiet(110 * time.Second)
				found, err = f.Problems(f.Context())
				f.equal([]any{found[0].Way, err}, []any{NoWay, nil})
			})
		})
	}
}
