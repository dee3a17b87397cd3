package durable

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/plugins"
)

func TestExecutionReplaysItsStepsAfterAWait(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		news := in.checkpoint(`p CONTEXT START`, `s STEP START "ParentId":"p","Name":"pay"`, `s STEP SUCCEED`, `p CONTEXT SUCCEED "Payload":"5"`, wait("w", 30))
		f.equal(statuses(news), "p:SUCCEEDED s:SUCCEEDED w:STARTED")
		f.has(news, `"ScheduledEndTimestamp":946684830}`)
		in.reply(pending)
		in = f.next(30 * time.Second)
		f.equal(statuses(in.InitialExecutionState), "p:SUCCEEDED w:SUCCEEDED")
		f.has(in, `"ScheduledEndTimestamp":946684830000}`, `"InputPayload":"1"`, `"Result":"5"`, `"UpdatedOperationIds":["w"]`)
		in.reply(succeeded)
		f.equal(f.history(in.ref, true), "ExecutionSucceeded InvocationCompleted WaitSucceeded InvocationCompleted WaitStarted ContextSucceeded StepSucceeded StepStarted ContextStarted ExecutionStarted")
		step, _ := f.spans.Load("step pay")
		f.has(step, `"Parent":"trace of start shop/order"`)
		f.equal(in.call.Trace, "trace of start shop/order")
	})
}

func TestAnExecutionOnOneNodeReadsOnlyItsOutcome(t *testing.T) {
	simulate(t, func(f *fixture) {
		f.Engine = f.worker
		results := make(chan string)
		go func() {
			res, err := f.invoke("a", "1", false)
			if err != nil {
				results <- err.Error()
				return
			}
			results <- string(res.Body)
		}()
		in := f.next(0)
		for _, id := range []string{"a", "b", "c"} {
			in.checkpoint(id+" STEP START", id+" STEP SUCCEED")
		}
		in.reply(succeeded)
		f.equal(<-results, "42")
		// The start, the invocation's beginning, the steps and the end; the head and the last record.
		f.equal([]int32{f.broker.commits.Load(), f.broker.gets.Load(), f.broker.ranges.Load()}, "[6 2 0]")
	})
}

func TestNameStartsNothingTwiceUntilItsRetentionHasPassed(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		time.AfterFunc(45*time.Second, func() { in.replies <- succeeded })
		begun := time.Now()
		res, err := f.invoke("a", "1", false)
		f.ok(err)
		f.equal([]any{string(res.Body), time.Since(begun)}, "[42 45s]")
		_, err = f.invoke("a", "2", false)
		f.is(err, ErrNameTaken)
		res, err = f.invoke("a", "2", true)
		f.ok(err)
		f.equal(res.ExecutionARN, in.DurableExecutionArn)
		f.quiet(102 * time.Second)
		sizes, err := f.broker.Sizes(f.Context(), "shop")
		f.ok(err)
		f.equal(sizes, "map[execution/shop/order:0 open/shop/:0 run/shop/order:0]")

		in = f.begin("a")
		f.is(f.Delete(f.Context(), in.ref), errdefs.ErrConflict)
		in.reply(succeeded)
		f.ok(f.Delete(f.Context(), in.ref))
		f.begin("a")
	})
}

func TestRequestIDTakesNoName(t *testing.T) {
	simulate(t, func(f *fixture) {
		call := plugins.NewCall("order-42", "shop", "order", "", nil)
		call.Deadline = time.Now().Add(time.Second)
		_, err := f.Invoke(f.Context(), f.cluster.View().Function("shop", "order").Newest(), &call)
		f.is(err, plugins.ErrTimeout)
		f.next(0).reply(succeeded)
		f.begin("order-42")
	})
}

func TestLostResponsesChangeNothingTwice(t *testing.T) {
	simulate(t, func(f *fixture) {
		f.broker.mute.Store(true)
		in := f.begin("a")
		q := batch(in.CheckpointToken, `c CALLBACK START`)
		q.ClientToken = "x"
		news, next, err := f.Checkpoint(f.Context(), in.ref, q)
		f.ok(err)
		again, same, err := f.newEngine().Checkpoint(f.Context(), in.ref, q)
		f.equal([]any{statuses(again), same, err}, []any{"c:STARTED", next, nil})
		q.ClientToken = "y"
		_, _, err = f.Checkpoint(f.Context(), in.ref, q)
		f.is(err, ErrToken)
		in.reply(pending)
		f.ok(f.Callback(f.Context(), news.Operations[0].CallbackDetails.CallbackID, Answer{}))
		f.next(0).reply(succeeded)
		f.equal(f.history(in.ref, false), "CallbackStarted InvocationCompleted CallbackSucceeded InvocationCompleted ExecutionSucceeded")
	})
}

func TestHeartbeatsPostponeATimeoutOutsideTheHistory(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		id := in.checkpoint(`c CALLBACK START "CallbackOptions":{"HeartbeatTimeoutSeconds":10}`, wait("w", 20)).Operations[0].CallbackDetails.CallbackID
		in.reply(pending)
		for range 2 {
			f.quiet(8 * time.Second)
			f.ok(f.Callback(f.Context(), id, Answer{Heartbeat: true}))
		}
		f.next(4 * time.Second).reply(pending)
		f.has(f.next(6*time.Second), `"ErrorType":"Callback.Heartbeat"`)
		f.is(f.Callback(f.Context(), id, Answer{}), ErrCallbackClosed)
	})
}

// The branch that waits for the callback may have given up before the function learns of the answer.
func TestAnswerDuringAnInvocationLeadsToAnother(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		id := in.checkpoint(`c CALLBACK START`, wait("w", 200)).Operations[0].CallbackDetails.CallbackID
		f.ok(f.newEngine().Callback(f.Context(), id, Answer{Result: []byte("yes")}))
		f.quiet(time.Second)
		f.equal(statuses(in.checkpoint()), "c:SUCCEEDED")
		in.reply(pending)
		f.next(0).reply(pending)
		f.quiet(time.Minute)
	})
}

func TestFailedInvocationsAreReportedAndRepeatedUntilTheTimeout(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		in.reply(dispatch.ErrSaturated) // it does not count
		f.next(0).reply(pending)        // nothing is pending
		for i, seconds := range []time.Duration{1, 1, 2, 3, 5, 8, 13, 21, 34, 55, 89} {
			f.next(seconds * time.Second).reply(&plugins.FunctionError{Type: "Boom"})
			found, err := f.Problems(f.Context())
			if f.equal([]any{len(found), err}, []any{min(i, 1), nil}); i > 0 {
				f.has(found, "Boom")
			}
		}
		f.has(f.describe(in.ref), `"Status":"FAILED"`, `"ErrorType":"Boom"`)
	})
}

func TestStoppingNodesDelayNoExecution(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		for range 2 * chainAttempts {
			in.reply(plugins.ErrInterrupted)
			in = f.next(0)
		}
		found, err := f.Problems(f.Context())
		f.equal([]any{len(found), err}, []any{0, nil})
		in.checkpoint(chained("p", "plain"))
		for range 2 * chainAttempts {
			f.next(0).reply(plugins.ErrInterrupted)
		}
		f.next(0).reply("8")
		in.reply(pending)
		f.has(f.next(0), `"Result":"8"`)
	})
}

func TestHandlerWithoutTheSDKFailsAtOnce(t *testing.T) {
	simulate(t, func(f *fixture) {
		f.begin("a").reply(`"hello"`)
		res, err := f.invoke("a", "1", false)
		f.ok(err)
		f.has(res.FunctionError, "wrap its handler")
	})
}

func TestPauseReachesARunningInvocation(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		x, err := f.Pause(f.Context(), in.ref, "audit", true)
		in.checkpoint(wait("w", 5), "s STEP SUCCEED")
		f.equal([]any{x.GetStatus(), err, in.CheckpointToken}, []any{Pausing, nil, ""})
		in.reply(`{"Status":"FAILED"}`) // as the JavaScript SDK does without a token
		f.quiet(310 * time.Second)      // past the timeout
		_, err = f.Resume(f.Context(), in.ref, "")
		f.ok(err)
		in = f.next(0)
		in.checkpoint(wait("v", 5))
		_, err = f.Stop(f.Context(), in.ref, nil)
		f.ok(err)
		_, _, err = f.Checkpoint(f.Context(), in.ref, batch(in.CheckpointToken))
		f.is(err, ErrToken)
		in.reply(succeeded)
		f.quiet(10 * time.Second)
		f.equal(f.history(in.ref, false), "WaitStarted StepSucceeded InvocationCompleted ExecutionPaused WaitSucceeded ExecutionResumed WaitStarted ExecutionStopped")
	})
}

func TestChainedCallsEndAfterTheCallersInvocation(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		f.has(in.checkpoint(chained("x", "missing"), chained("y", "other/plain")), "ResourceNotFoundException", "AccessDeniedException")
		in.checkpoint(chained("p", "plain"))
		f.next(0).reply(&plugins.UnknownOutcomeError{Err: errors.New("its node died")})
		f.next(time.Second).reply(&plugins.StartError{})
		f.next(2 * time.Second).reply("8")
		f.limit(&clusterpb.Limits{Executions: 1}) // the caller must not block its own call
		in.checkpoint(chained("c", "child:$LATEST"))
		child, large := f.next(0), strings.Repeat("9", 200_000)
		child.reply(`{"Status":"SUCCEEDED","Result":"` + large + `"}`)
		f.ok(f.Delete(f.Context(), child.ref))
		f.quiet(2 * time.Second)
		f.equal(statuses(in.checkpoint()), "c:STARTED")
		in.reply(pending)
		f.has(f.next(0), `"Result":"8"`, large)
		f.has(f.history(in.ref, false), "InvocationCompleted ChainedInvokeSucceeded ChainedInvokeSucceeded")
	})
}

func TestChainedCallFailsOnceIfItsResultCannotBeKept(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		in.checkpoint(chained("binary", "plain"))
		f.next(0).reply("\x89PNG")
		in.checkpoint(chained("endless", "plain"))
		f.next(0).reply(&plugins.Result{Stream: io.NopCloser(strings.NewReader(strings.Repeat("9", 7<<20)))})
		f.quiet(5 * time.Second)
		in.reply(pending)
		f.has(f.next(0), "is not UTF-8", "--max-body")
	})
}

func TestLargestBatchesFitAndAreReplayedInPages(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		var steps, waits []string
		for i := range maxUpdates {
			steps = append(steps, fmt.Sprintf(`%064d STEP SUCCEED "Name":"%0256[1]d","Payload":"%03000[1]d"`, i))
			waits = append(waits, wait(fmt.Sprint("w", i), 5))
		}
		in.checkpoint(steps...)
		in.checkpoint(waits...)
		f.quiet(6 * time.Second)
		in.reply(pending)
		in = f.next(0)
		all := in.InitialExecutionState
		for f.has(all, "NextMarker"); all.NextMarker != ""; {
			page, err := f.State(f.Context(), in.ref, in.CheckpointToken, Paging{Marker: all.NextMarker})
			f.ok(err)
			all = Page{append(all.Operations, page.Operations...), page.NextMarker}
		}
		f.equal(strings.Count(statuses(all), Succeeded), 2*maxUpdates)
		for i := range maxUpdates {
			f.equal(*all.Operations[1+i].StepDetails.Result, fmt.Sprintf("%03000d", i))
		}
	})
}

func TestLostPayloadStallsAnExecutionThatCanStillBeStopped(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		in.checkpoint(fmt.Sprintf(`s STEP SUCCEED "Payload":"%0100000d"`, 1), wait("w", 1))
		in.reply(pending)
		f.blobs.Clear()
		f.quiet(70 * time.Second)
		synctest.Wait()
		found, err := f.Problems(f.Context())
		f.ok(err)
		f.has(found, "the blob is lost")
		_, err = f.newEngine().Stop(f.Context(), in.ref, nil)
		f.ok(err)
	})
}

func TestLimitsRefuseStartsButNoCheckpoint(t *testing.T) {
	simulate(t, func(f *fixture) {
		f.limit(&clusterpb.Limits{Executions: 1, HistoryBytes: 5000})
		in := f.begin("a")
		_, err := f.invoke("b", "1", true)
		f.has(err, "--max-executions")
		f.broker.full.Store(true)
		_, err = f.invoke("b", "1", true)
		f.is(err, events.ErrQuota)
		_, err = f.invoke("a", "1", true)
		f.ok(err)
		in.checkpoint(`s STEP SUCCEED`)
		in.checkpoint(fmt.Sprintf(`t STEP SUCCEED "Payload":"%05000d"`, 1))
		f.equal(in.CheckpointToken, "")
		f.has(f.describe(in.ref), `"Status":"FAILED"`, "--max-history")
		f.broker.full.Store(false)
		f.begin("b")
	})
}

func TestExecutionWaitsForRoomBetweenSteps(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		f.broker.noRoom.Store(true)
		in.checkpoint("x STEP START")
		in.checkpoint("x STEP SUCCEED")
		f.equal(in.CheckpointToken, "")
		in.reply(pending)
		f.quiet(time.Minute)
		f.broker.noRoom.Store(false)
		again := <-f.calls
		f.ok(json.Unmarshal(again.call.Body, again))
		f.equal(statuses(again.InitialExecutionState), "x:SUCCEEDED")
	})
}

func TestOverlappingStepsEndWhenTheQuotaIsOverdrawn(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		f.broker.noRoom.Store(true)
		callback := in.checkpoint("c CALLBACK START", "x STEP START", "y STEP START").Operations[0].CallbackDetails.CallbackID
		in.checkpoint("x STEP SUCCEED", "z STEP START")
		f.broker.overdrawn.Store(true)
		in.checkpoint("y STEP SUCCEED")
		f.equal(in.CheckpointToken, "")
		in.reply(pending)
		f.quiet(time.Minute)
		_, err := f.Stop(f.Context(), in.ref, &Failure{Message: fmt.Sprintf("%0100000d", 1)})
		f.is(err, events.ErrQuota)
		_, err = f.Resume(f.Context(), in.ref, "")
		f.is(err, events.ErrQuota)
		f.is(f.Callback(f.Context(), callback, Answer{Result: []byte("yes")}), events.ErrQuota)
		f.broker.overdrawn.Store(false)
		f.broker.noRoom.Store(false)
		again := <-f.calls
		f.ok(json.Unmarshal(again.call.Body, again))
		f.has(statuses(again.InitialExecutionState), "x:SUCCEEDED", "y:SUCCEEDED", "z:STARTED")
	})
}

func TestListMergesVersionsAndFunctions(t *testing.T) {
	simulate(t, func(f *fixture) {
		for _, name := range []string{"a", "b", "c", "d"} {
			if in := f.begin(name); name == "b" {
				in.reply(succeeded)
				f.deploy("order")
			}
			time.Sleep(time.Second)
		}
		for want, q := range map[string]Query{
			"dcba": {}, "abcd": {Paging: Paging{Reverse: true}}, "dca": {Status: Running}, "b": {Function: "order", Status: Succeeded},
			"ba": {Version: 1}, "dc": {Open: true, Version: 2}, "c": {Function: "order", Name: "c"}, "": {Function: "child"},
			"d": {After: time.Now().Add(-1500 * time.Millisecond)},
		} {
			got := ""
			for q.Limit = 1; len(got) < 10; {
				page, next, err := f.List(f.Context(), "shop", q)
				if f.ok(err); len(page) > 0 {
					got += page[0].Name
				}
				if q.Marker = next; next == "" {
					break
				}
			}
			f.equal(got, want)
		}
	})
}

func TestVersionIsKeptForItsOpenExecutions(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		f.deploy("order")
		f.ok(f.IfUnused(f.Context(), versionKey("shop", "order", 2), func(context.Context) error {
			_, err := f.invoke("late", "1", true)
			f.has(err, "being pruned")
			return nil
		}))
		for range 25 {
			f.deploy("order")
		}
		sweep := func() []*state.Version {
			ctx, cancel := context.WithTimeout(f.Context(), 1500*time.Millisecond)
			defer cancel()
			f.Sweep(ctx, time.Second)
			return f.cluster.View().Function("shop", "order").Versions
		}
		f.equal([]any{sweep()[0].Key.Number, len(sweep())}, []any{1, state.KeepVersions + 1})
		in.reply(succeeded)
		f.equal(len(sweep()), state.KeepVersions)
	})
}

func TestDeletingAFunctionStopsItsExecutionsAndTellsTheirCallers(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		in.checkpoint(chained("c", "child"))
		in.reply(pending)
		child := f.next(0)
		f.cluster.Do(&clusterpb.Command{Op: &clusterpb.Command_DeleteFunction{DeleteFunction: &clusterpb.DeleteFunction{App: "shop", Name: "child"}}})
		f.ok(f.Reconcile(f.Context(), "shop"))
		f.has(f.next(0), `"Status":"STOPPED"`, "FunctionDeleted")
		_, _, err := f.Get(f.Context(), child.ref)
		f.is(err, ErrNotFound)
	})
}

func TestWaitingCallersLeaveMemoryToTheirExecutions(t *testing.T) {
	simulate(t, func(f *fixture) {
		memory, app := budget.New(100<<20), budget.Share{Kind: budget.App, Name: "shop"}
		ctx, hold := memory.Hold(f.Context(), app)
		f.ok(hold.Take(40 << 20))
		call, ended := plugins.NewCall("", "shop", "order", "", nil), make(chan error, 1)
		go func() {
			_, err := f.Invoke(ctx, f.cluster.View().Function("shop", "order").Newest(), &call)
			ended <- err
		}()
		in := f.next(0)
		release, err := memory.Reserve(app, 15<<20)
		f.ok(err)
		release()
		in.reply(plugins.ResponseTooLarge(4096)) // which is final
		f.ok(<-ended)
		f.has(f.describe(in.ref), "4096 bytes", "--max-body")
	})
}
