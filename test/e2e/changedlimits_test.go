package e2e

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"

	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/e2e/ledger"
	"github.com/covey-dev/covey/test/testenv"
)

// scripts/build-next lists the limits that differ.
func TestIntegrationUpgradeChangesLimits(t *testing.T) {
	testenv.Slow(t)
	next := testenv.OtherBuild(t, "build-next")
	t.Parallel()
	ctx := t.Context()
	c := newClusterOf(t, coveyBin, coveyBin, next)
	first, second, third := c.nodes[0], c.nodes[1], c.nodes[2]
	idle := wire.FunctionSpec{IdleTTLMS: 20 * setting.Hour}   // only this build allows it
	slow := wire.FunctionSpec{TimeoutMS: 20 * setting.Minute} // only the next one does
	longAlias := strings.Repeat("a", 200)
	alias := func(function, name string) error {
		_, err := c.client().PutAlias(ctx, "default", function, name, wire.AliasChange{Version: 1}, 0)
		return err
	}
	deploy := func(via *node, name string, spec wire.FunctionSpec) error {
		_, err := c.client(via).Deploy(ctx, "default", name, wire.DeployRequest{FunctionSpec: spec, NoCheck: true})
		return err
	}
	refused := func(err error, words string) {
		t.Helper()
		if !strings.Contains(fmt.Sprint(err), words) {
			t.Fatalf("got %v, want a refusal with %q", err, words)
		}
	}

	c.leadWith(first, second)
	idle.Artifacts = c.deploy("idle", idle, first).Spec.Artifacts
	slow.Artifacts = idle.Artifacts
	_, err := c.client().PutSource(ctx, "default", "queue", "jobs", wire.SourceSpec{}, 0)
	check(t, err)
	_, err = c.client().PutSource(ctx, "default", "queue", "unread", wire.SourceSpec{}, 0)
	check(t, err)
	_, err = c.client().PutTrigger(ctx, "default", "wordy", wire.TriggerSpec{Function: "idle", Queue: "jobs", Description: strings.Repeat("x", 1000)}, 0)
	check(t, err, alias("idle", "a"), alias("idle", "b"), alias("idle", "c"))
	refused(deploy(third, "slow", slow), "at most 15m")
	refused(alias("idle", longAlias), "1 to 128")
	c.checkReplicas("idle", "idle:c")

	c.restartWith(second, next) // it replays its journal with the new limits
	c.leadWith(second, third)
	check(t, deploy(third, "slow", slow), alias("slow", longAlias))
	refused(deploy(first, "idle", idle), "at most 12h")
	refused(alias("idle", "d"), "limit of 3 aliases")
	c.checkReplicas("idle", "idle:c", "slow:"+longAlias)

	c.restartWith(second, coveyBin) // a changed limit leaves the way back open
	c.checkReplicas("idle", "idle:c", "slow:"+longAlias)

	c.restartWith(second, next)
	c.restartWith(first, next)
	_, err = c.client().PauseTrigger(ctx, "default", "wordy")
	check(t, err)
	_, err = c.client().ResumeTrigger(ctx, "default", "wordy")
	check(t, err)
	releases, err := c.client().Releases(ctx, "default")
	check(t, err, c.client().DeleteTrigger(ctx, "default", "wordy"), deploy(first, "idle", slow))
	plan, err := c.client().RollbackApp(ctx, "default", wire.AppRollback{To: releases[0].Number, DryRun: true})
	check(t, err)
	_, err = c.client().RollbackApp(ctx, "default", wire.AppRollback{To: releases[0].Number, Base: plan.Base})
	check(t, err)
	if f, err := c.client().Function(ctx, "default", "idle"); err != nil || f.Live != 1 {
		t.Fatalf("after the rollback: %+v, %v", f, err)
	}
	check(t, c.client().DeleteTrigger(ctx, "default", "wordy"), c.client().DeleteFunction(ctx, "default", "idle"))
	c.checkReplicas("slow")
}

// checkReplicas requires that every node can call the functions, and that the replicas of both groups agree.
func (c *cluster) checkReplicas(functions ...string) {
	c.t.Helper()
	for _, n := range c.nodes {
		for _, function := range functions {
			name, qualifier, _ := strings.Cut(function, ":")
			testenv.Eventually(c.t, "call "+function+" through "+n.name, func() error {
				_, err := c.once(n).Invoke(c.t.Context(), &client.Call{Function: name, Qualifier: qualifier, Body: []byte(`{"op":"` + ledger.OpNote + `"}`)})
				return err
			})
		}
	}
	// Each replica stores when the key expires.
	_, err := c.client().Publish(c.t.Context(), "default", "queue", "unread", wire.Publication{Event: wire.Event{Text: "x"}, Dedup: rand.Text()})
	check(c.t, err)
	c.awaitAgreement()
}
