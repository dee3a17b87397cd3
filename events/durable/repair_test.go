package durable

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/plugins"
)

const bug, misfit = `{"Status":"FAILED","Error":{"ErrorType":"Bug"}}`, `{"Status":"FAILED","Error":{"ErrorType":"NonDeterministic"}}`

// repair begins a Repair, and returns the function that waits for its error.
func (f *fixture) repair(ref Ref, qualifier string) (wait func() error) {
	result := make(chan error, 1)
	go func() {
		_, err := f.Repair(f.Context(), ref, qualifier, "")
		result <- err
	}()
	synctest.Wait()
	return func() error { return <-result }
}

// letters returns the reasons of the dead letters.
func (f *fixture) letters() (reasons []string) {
	page, err := f.broker.Browse(f.Context(), &eventspb.BrowseRequest{Queue: "run/shop/order", Dead: true, Max: 10})
	f.ok(err)
	for _, m := range page.GetMessages() {
		reasons = append(reasons, m.GetReason())
	}
	return reasons
}

func (f *fixture) redrive() {
	_, err := f.broker.Broker.Commit(f.Context(), &eventspb.Txn{Redrives: []*eventspb.Redrive{{Queue: "run/shop/order"}}})
	f.ok(err)
}

func (f *fixture) versionsInUse() any {
	keys, err := f.VersionsInUse(f.Context(), "shop")
	f.ok(err)
	return keys
}

func TestRepairRepeatsOnlyTheFailuresThatTheCodeDidNotHandle(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		in.checkpoint("card STEP FAIL", "invoice STEP SUCCEED", "pack CONTEXT START", `box STEP SUCCEED "ParentId":"pack"`,
			`label STEP FAIL "ParentId":"pack"`, "pack CONTEXT FAIL")
		in.reply(bug)
		end, _ := f.endings.Load("a")
		f.equal([]any{f.letters(), end.(dispatch.Ending).Failure.Type}, "[[Bug] Bug]")
		found, err := f.Problems(f.Context())
		f.has([]any{found, err}, `"Failed":1`)

		f.deploy("order")
		repaired := f.repair(in.ref, "")
		trial := f.next(0)
		f.equal(statuses(trial.InitialExecutionState), "card:FAILED invoice:SUCCEEDED pack:PENDING box:SUCCEEDED label:PENDING covey-hold:SUCCEEDED")
		trial.reply(pending)
		f.ok(repaired())
		again := f.next(0)
		f.equal([]any{again.call.Qualifier, again.DurableExecutionArn, f.letters()}, []any{2, in.DurableExecutionArn, "[]"})
		f.equal(statuses(again.InitialExecutionState), "card:FAILED invoice:SUCCEEDED pack:STARTED box:SUCCEEDED label:READY")
		again.checkpoint("label STEP SUCCEED", "pack CONTEXT SUCCEED", wait("w", 200))
		again.reply(pending)
		f.next(200 * time.Second).reply(succeeded) // past the retention of its failure
		x, err := f.Find(f.Context(), "shop", "order", "a")
		f.equal([]any{x.GetStatus(), err, f.versionsInUse()}, []any{Succeeded, nil, "[]"})
		f.is(f.repair(in.ref, "2")(), errdefs.ErrConflict)
	})
}

func TestCodeThatDoesNotFitLeavesAnExecutionAsItWas(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		in.checkpoint(wait("w", 60))
		in.reply(pending)
		_, err := f.Pause(f.Context(), in.ref, "", false)
		f.ok(err)
		f.deploy("order")
		repaired := f.repair(in.ref, "live")
		trial := f.next(0)
		f.is(f.IfUnused(f.Context(), versionKey("shop", "order", 1), func(context.Context) error { return nil }), ErrInUse)
		open, _, err := f.List(f.Context(), "shop", Query{Open: true})
		f.equal([]any{len(open), err}, []any{1, nil})
		trial.reply(misfit)
		f.has(repaired().Error(), "stays on version 1", "NonDeterministic")
		f.has(f.describe(in.ref), `"Status":"PAUSED"`, `"Version":"1"`)
		f.equal(f.versionsInUse(), "[shop/order:1]")

		f.ok(f.repair(in.ref, "")())
		f.next(0).reply(bug)
		f.endings.Clear()
		repaired = f.repair(in.ref, "")
		f.next(0).reply(&plugins.FunctionError{Type: "Crash"})
		f.is(repaired(), errdefs.ErrConflict)
		_, reportedAgain := f.endings.Load("a")
		f.equal(reportedAgain, false)
		f.has(f.describe(in.ref), `"Status":"FAILED"`, `"Version":"1"`, `"ErrorType":"Bug"`)
		f.equal(f.letters(), "[Bug]")
		f.ok(f.Delete(f.Context(), in.ref))
		f.equal(f.letters(), "[]")
	})
}

func TestRepairWaitsForARunningStepAndKeepsItsCaller(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		result := make(chan *plugins.Result, 1)
		go func() {
			res, _ := f.invoke("a", "1", false)
			result <- res
		}()
		in.checkpoint("s STEP START")
		f.deploy("order")
		repaired := f.repair(in.ref, "2")
		f.quiet(5 * time.Second)
		in.checkpoint("s STEP SUCCEED")
		f.equal(in.CheckpointToken, "")
		in.reply(pending)
		f.next(0).reply(pending)
		f.ok(repaired())
		f.equal(f.versionsInUse(), "[shop/order:2]")
		f.next(0).reply(succeeded)
		f.equal(string((<-result).Body), "42")
	})
}

func TestRedriveResumesAnExecutionOnce(t *testing.T) {
	simulate(t, func(f *fixture) {
		late := f.begin("a")
		f.quiet(301 * time.Second) // it times out during its invocation
		f.has(f.letters(), "timed out")
		f.broker.mute.Store(true)
		f.redrive()
		trial := f.next(0)
		late.reply(bug)
		trial.reply(pending)
		in := f.next(0)
		f.broker.mute.Store(false)
		f.quiet(10 * time.Second)
		in.reply(bug)

		f.quiet(110 * time.Second)
		f.redrive()
		f.quiet(time.Second)
		f.has(f.letters(), "retention has passed")
	})
}

func TestRepairReachesTheExecutionOfAChainedCall(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		in.checkpoint(chained("i", "child"))
		child := f.next(0)
		in.reply(pending)
		child.checkpoint("charge STEP SUCCEED", "ship STEP FAIL")
		child.reply(bug)
		f.next(0).reply(bug)

		f.deploy("child")
		f.redrive()
		f.next(0).reply(pending)
		in = f.next(0)
		f.equal(statuses(in.InitialExecutionState), "")
		in.checkpoint(chained("i", "child"))
		f.next(0).reply(pending)
		again := f.next(0)
		in.reply(pending)
		f.equal([]any{again.ref, again.call.Qualifier, statuses(again.InitialExecutionState)}, []any{child.ref, 2, "charge:SUCCEEDED ship:READY"})
		again.reply(succeeded)
		f.equal(statuses(f.next(0).InitialExecutionState), "i:SUCCEEDED")
	})
}

func TestStoppingNodeEndsAnInvocationOnlyBetweenSteps(t *testing.T) {
	for _, role := range []string{"holds the lease", "runs the instance"} {
		t.Run(role, func(t *testing.T) {
			simulate(t, func(f *fixture) {
				in := f.begin("a")
				map[string]*Engine{"holds the lease": f.worker, "runs the instance": f.Engine}[role].Yield()
				synctest.Wait()
				in.checkpoint("x STEP START", "y STEP START")
				in.checkpoint("x STEP SUCCEED")
				in.checkpoint()
				last := batch(in.CheckpointToken, "y STEP SUCCEED")
				last.IgnoresRevocation = true
				_, _, err := f.Checkpoint(f.Context(), in.ref, last)
				f.is(err, ErrToken)
				in.reply(bug)
				f.equal([]any{statuses(f.next(0).InitialExecutionState), f.renewals.Load()}, "[x:SUCCEEDED y:SUCCEEDED 2]")
			})
		})
	}
}

func TestFractionOfASecondIsRoundedUp(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		in.checkpoint(`w WAIT START "WaitOptions":{"WaitSeconds":1.5}`)
		in.reply(pending)
		f.next(2 * time.Second)
	})
}

func TestCodeThatSkipsWhatAnExecutionWaitsForIsRefused(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		in.checkpoint("approval CALLBACK START")
		in.reply(pending)
		f.deploy("order")
		repaired := f.repair(in.ref, "2")
		f.next(0).reply(succeeded)
		f.is(repaired(), errdefs.ErrConflict)
		f.has(f.describe(in.ref), `"Status":"RUNNING"`, `"Version":"1"`)
	})
}

func TestRepairAtTheLimitOfAHistoryFails(t *testing.T) {
	simulate(t, func(f *fixture) {
		f.limit(&clusterpb.Limits{HistoryBytes: 2000})
		in := f.begin("a")
		in.checkpoint(`s STEP SUCCEED "Payload":"` + strings.Repeat("x", 3000) + `"`)
		in.reply(bug)
		f.endings.Clear()
		err := f.repair(in.ref, "")()
		f.is(err, errdefs.ErrConflict)
		f.has(err.Error(), "--max-history")
		_, reportedAgain := f.endings.Load("a")
		f.equal([]any{reportedAgain, len(f.letters())}, []any{false, 1})
	})
}

func TestAbandonedBranchDoesNotHoldUpAPause(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		in.checkpoint("race CONTEXT START", `loser STEP START "ParentId":"race"`, "race CONTEXT SUCCEED")
		_, err := f.Pause(f.Context(), in.ref, "", false)
		f.ok(err)
		in.checkpoint("next STEP SUCCEED")
		f.equal(in.CheckpointToken, "")
	})
}

func TestPauseHoldsTheStepsOfAMapAndKeepsItsToken(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		in.checkpoint(`map CONTEXT START "SubType":"Map"`, `x STEP START "ParentId":"map"`)
		_, err := f.Pause(f.Context(), in.ref, "", false)
		f.ok(err)
		f.equal(statuses(in.checkpoint("x STEP SUCCEED")), "x:SUCCEEDED covey-hold:SUCCEEDED")
		in.checkpoint(`y STEP START "ParentId":"map"`, "y STEP SUCCEED") // a flat branch was already at work
		_, err = f.Resume(f.Context(), in.ref, "")
		f.ok(err)
		in.reply(pending)
		f.equal(statuses(f.next(0).InitialExecutionState), "map:STARTED x:SUCCEEDED y:SUCCEEDED")
	})
}

func TestCodeThatReturnsBeforeAFailedStepIsRefused(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		in.checkpoint("charge STEP SUCCEED", "ship STEP FAIL")
		in.reply(bug)
		repaired := f.repair(in.ref, "")
		f.next(0).reply(succeeded)
		f.is(repaired(), errdefs.ErrConflict)
	})
}

func TestRepeatedCallOfAPlainFunctionKeepsItsID(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		in.checkpoint(chained("i", "plain"))
		first := f.next(0)
		in.reply(bug)
		first.reply(raise(plugins.FunctionError{Type: "Down"}))
		f.redrive()
		f.next(0).reply(pending)
		f.next(0).checkpoint(chained("i", "plain"))
		f.equal(f.next(0).call.RequestID, first.call.RequestID)
	})
}

func TestRepairStartsAChildThatWasRefused(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		in.checkpoint(strings.Replace(chained("i", "child"), "7", "no JSON", 1))
		in.reply(pending)
		f.next(0).reply(bug)
		f.redrive()
		f.next(0).reply(pending)
		f.next(0).checkpoint(chained("i", "child"))
		f.equal(f.next(0).call.Function, "child")
	})
}

func TestDeadLetterExpiresWithItsExecution(t *testing.T) {
	simulate(t, func(f *fixture) {
		f.begin("a").reply(bug)
		f.quiet(60 * time.Second)
		f.begin("b").reply(misfit)
		f.quiet(60 * time.Second)
		f.ok(f.Reconcile(f.Context(), ""))
		f.equal(f.letters(), "[NonDeterministic]")
	})
}

func TestTrialCannotEndAContextBeforeItsHistory(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		in.checkpoint("pay CONTEXT START", `approval CALLBACK START "ParentId":"pay"`)
		in.reply(pending)
		f.deploy("order")
		for _, update := range []string{"pay CONTEXT SUCCEED", "pay CONTEXT FAIL", "result EXECUTION SUCCEED"} {
			repaired := f.repair(in.ref, "2")
			trial := f.next(0)
			_, _, err := f.Checkpoint(f.Context(), in.ref, batch(trial.CheckpointToken, update))
			f.is(err, errdefs.ErrInvalid)
			trial.reply(bug)
			f.is(repaired(), errdefs.ErrConflict)
			old := f.next(0)
			f.equal([]any{old.call.Qualifier, statuses(old.InitialExecutionState)}, "[1 pay:STARTED approval:STARTED]")
			old.reply(pending)
		}
	})
}

func TestNewBranchDoesNotEndTheTrialOfTheOthers(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		in.checkpoint(`all CONTEXT START "SubType":"Parallel"`, `old CALLBACK START "ParentId":"all"`)
		in.reply(pending)
		f.deploy("order")
		repaired := f.repair(in.ref, "2")
		trial := f.next(0)
		trial.checkpoint(`new CONTEXT START "ParentId":"all"`, `ask CALLBACK START "ParentId":"new"`, "new CONTEXT SUCCEED")
		trial.reply(misfit)
		f.is(repaired(), errdefs.ErrConflict)
		f.has(f.describe(in.ref), `"Status":"RUNNING"`, `"Version":"1"`)
	})
}

func TestInterruptedStepsAreReportedOnce(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		in.checkpoint("race CONTEXT START", `loser STEP START "ParentId":"race"`, "race CONTEXT SUCCEED",
			"done STEP SUCCEED", "x STEP START", `y STEP START "Name":"charge"`)
		in.reply(&plugins.FunctionError{Type: "Crash"})
		f.next(time.Second).reply(bug)
		_, entries, _, err := f.History(f.Context(), in.ref, Paging{})
		f.ok(err)
		f.has(entries, `"interrupted":2,"interrupted_name":"charge"`)
		metrics, err := f.worker.cfg.Registerer.(prometheus.Gatherer).Gather()
		f.ok(err)
		for _, m := range metrics {
			if m.GetName() == "covey_execution_interrupted_steps_total" {
				f.equal(m.Metric[0].Counter.GetValue(), 2)
				return
			}
		}
		f.Error("no metric counts them")
	})
}

func TestPauseLetsJavaScriptRecordAStepThatBeganDuringACheckpoint(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		_, err := f.Pause(f.Context(), in.ref, "", false)
		f.ok(err)
		first := batch(in.CheckpointToken, "x STEP SUCCEED")
		first.IgnoresRevocation = true
		news, next, err := f.Checkpoint(f.Context(), in.ref, first)
		f.ok(err)
		f.equal(statuses(news), "x:SUCCEEDED covey-hold:SUCCEEDED")
		in.CheckpointToken = next
		in.checkpoint("y STEP START", "y STEP SUCCEED", wait("w", 60))

		call := batch(in.CheckpointToken, chained("payout", "plain"))
		call.IgnoresRevocation = true
		_, _, err = f.Checkpoint(f.Context(), in.ref, call)
		f.is(err, ErrToken)
		in.reply(bug)
		f.quiet(time.Second)
		f.has(f.describe(in.ref), `"Status":"PAUSED"`)
	})
}

func TestARepairPastUnnamedStepsIsARisk(t *testing.T) {
	for want, history := range map[bool][]string{
		true:  {"card STEP SUCCEED"},
		false: {`card STEP SUCCEED "Name":"card"`, `ask CONTEXT START "SubType":"WaitForCallback"`, `send STEP SUCCEED "ParentId":"ask"`, "ask CONTEXT SUCCEED"},
	} {
		t.Run(fmt.Sprint(want), func(t *testing.T) {
			simulate(t, func(f *fixture) {
				in := f.begin("a")
				risky := func() bool {
					risk, err := f.RepairRisk(f.Context(), in.ref, "")
					f.ok(err)
					return risk != ""
				}
				in.checkpoint(append(history, "label STEP FAIL")...)
				in.reply(bug)
				f.equal(risky(), false)
				f.deploy("order")
				f.equal(risky(), want)
			})
		})
	}
}
