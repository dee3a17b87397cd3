package e2e

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/test/e2e/callmodel"
	"github.com/covey-dev/covey/test/e2e/ledger"
	"github.com/covey-dev/covey/test/nodetest"
)

// modelCallees are a function with one handler, which gets two episodes of five, and three tasks.
var modelCallees = []string{"model", "stays", "model", "moves", "follows"}

// moveInterval is the time between two deploys that move tasks.
const moveInterval = 3 * time.Second

// deployCallees makes the first of the two layouts live.
func (m *modelRun) deployCallees() {
	spec := wire.FunctionSpec{MemoryBytes: 64 << 20, Concurrency: 64, TimeoutMS: 120_000, Network: []string{"internet", m.handlers}}
	plain := spec
	plain.MinInstances = 3
	model := m.deploy("model", plain)
	spec.Artifacts = nodetest.Upload(m.t, m.client(), taskWorkerBin())
	stage := func(function string, names ...string) wire.AppFunction {
		var tasks []frame.Task
		for _, name := range names {
			tasks = append(tasks, frame.Task{Name: name, Attempts: callmodel.Attempts, MinBackoffMS: 50, MaxBackoffMS: 300})
		}
		declared, _ := json.Marshal(tasks)
		spec.Env = map[string]string{ledger.TasksVariable: string(declared)}
		v, err := m.client().Deploy(m.t.Context(), "default", function, wire.DeployRequest{FunctionSpec: spec, Staged: true})
		check(m.t, err)
		return wire.AppFunction{Version: v.Number}
	}
	triggers := map[string]wire.TriggerSpec{}
	for _, name := range modelCallees {
		t := wire.TriggerSpec{Function: name, Async: true, Adaptive: new(false), MaxConcurrency: 128}
		if name == "model" {
			t.Attempts, t.MinBackoffMS, t.MaxBackoffMS = callmodel.Attempts, 50, 300
		}
		triggers[name] = t
	}
	m.layouts = [...]wire.AppSpec{
		{Triggers: triggers, Functions: map[string]wire.AppFunction{"left": stage("left", "stays", "moves", "follows"), "right": stage("right", "idles")}},
		{Triggers: triggers, Functions: map[string]wire.AppFunction{"left": stage("left", "stays"), "right": stage("right", "idles", "moves", "follows")}},
	}
	for _, layout := range m.layouts {
		layout.Functions["model"] = wire.AppFunction{Version: model.Number}
	}
	check(m.t, m.release(m.t.Context(), m.layouts[0]))
}

func (m *modelRun) release(ctx context.Context, layout wire.AppSpec) error {
	ctx, cancel := context.WithTimeout(ctx, 2*longFreeze)
	defer cancel()
	plan, err := m.client().PlanRelease(ctx, "default", layout)
	if err != nil {
		return err
	}
	// Going back to a lower version counts as a choice made by hand.
	_, err = m.client().CreateRelease(ctx, "default", wire.ReleaseRequest{AppSpec: layout, Base: plan.Base, Confirmed: []string{"function/left", "function/right"}})
	return err
}

// moveTasks changes between the layouts until the returned function is called. A fault may make a release fail.
func (m *modelRun) moveTasks() (finish func()) {
	ctx, stop := context.WithCancel(m.t.Context())
	var moving sync.WaitGroup
	moving.Go(func() {
		moves := 0
		for tick := time.Tick(moveInterval); ctx.Err() == nil; <-tick {
			if err := m.release(ctx, m.layouts[(moves+1)%2]); err == nil {
				moves++
			} else if ctx.Err() == nil {
				m.t.Log("a move has failed:", err)
			}
		}
		if m.t.Logf("the tasks have moved %d times", moves); moves < 2 {
			m.t.Error("the tasks have not moved there and back")
		}
	})
	return func() { stop(); moving.Wait() }
}
