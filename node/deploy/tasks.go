package deploy

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/appconfig"
	"github.com/covey-dev/covey/node/client/wire"
)

// proposedConcurrency leaves most of PostgreSQL's default of 100 connections to the web servers.
const proposedConcurrency = "10"

// expectsTasks reports whether a new version is known to have tasks before it has started.
func expectsTasks(cfg *clusterpb.VersionConfig) bool {
	return state.HasTasks(cfg) || len(cfg.GetTaskOverrides()) > 0
}

// declareTasks completes a new version's configuration with the tasks that its check has found. live is the version that it follows, or nil.
func (d *Deployer) declareTasks(cfg *clusterpb.VersionConfig, checked Checked, live *state.Version) error {
	keepsTasks := live != nil && len(live.Tasks) > 0
	if !checked.Listed && (expectsTasks(cfg) || keepsTasks) {
		return errdefs.New(ErrNoNode, "nothing was deployed, because only a start of the new version can list its tasks; "+
			"deploy it without --no-check, while a node that can run it is up")
	}
	tasks, err := appconfig.ParseTasks(checked.Tasks)
	cfg.DeclaredTasks = tasks
	for i, applied := range state.TasksOf(cfg) {
		lacksTimeout := applied.GetTimeoutMs() == 0 && cfg.GetTimeoutIsDefault()
		if d.FunctionTimeout > 0 {
			tasks[i].TimeoutMs = 0
		} else if applied.GetJob() && lacksTimeout { // the default is stored, so that all replicas agree on it
			tasks[i].TimeoutMs = uint64(state.DefaultJobTimeout.Milliseconds())
		}
	}
	if err = errors.Join(err, appconfig.CheckTasks(cfg), checkSchedules(cfg)); err != nil {
		return errdefs.New(errdefs.ErrInvalid, "nothing was deployed: "+err.Error())
	}
	return nil
}

// scheduleOf returns the trigger that runs a task on its schedule, and whether the task has one.
func scheduleOf(task *clusterpb.Task) (wire.TriggerSpec, bool) {
	spec := wire.TriggerSpec{Function: task.GetName(), Schedule: task.GetSchedule(), Zone: task.GetZone(), Input: "null"}
	return spec, spec.Schedule != "" && spec.Schedule != trigger.NoSchedule
}

func checkSchedules(cfg *clusterpb.VersionConfig) error {
	var errs errdefs.Problems
	for _, t := range state.TasksOf(cfg) {
		if spec, ok := scheduleOf(t); ok {
			_, err := trigger.Parse("", trigger.ScheduleName(t.GetName()), spec.Function, setting.StructOf(&spec))
			errs.Check(err == nil, "task %.80s: %w", t.GetName(), err)
		}
	}
	return errs.Err()
}

// proposeConcurrency proposes a limit for a function with tasks that may reach a database, unless its live version could already.
func proposeConcurrency(cfg *clusterpb.VersionConfig, live *state.Version) []wire.ProposedSetting {
	database := unlimitedDatabase(cfg)
	proposedBefore := live != nil && len(live.Tasks) > 0 && unlimitedDatabase(live.Config) != ""
	if database == "" || !state.HasTasks(cfg) || proposedBefore {
		return nil
	}
	return []wire.ProposedSetting{{Name: "maxConcurrency", Value: proposedConcurrency, Reason: database + ", and each running call of its tasks may hold a connection"}}
}

// StrandedCalls describes the waiting calls of the tasks that a change of an app takes away, or of a function that
// it gives tasks, as in "remove task resize, whose 3 waiting calls become dead letters". It returns "" if there are none.
func (d *Deployer) StrandedCalls(ctx context.Context, before, after *state.View, app state.AppName) (string, error) {
	var risks []string
	for _, f := range before.Functions(app) {
		next := after.Function(app, f.Name)
		if next == nil || next == f { // the purpose of a deletion is plain
			continue
		}
		for _, entry := range f.LiveEntries() {
			if v, err := after.Resolve(app, entry.Name(), "", 0); err == nil && v.CheckCallable() == nil {
				continue
			}
			queue := events.Name(events.KindAsync, string(app), string(entry.Name()))
			found, err := d.Queues(ctx, queue)
			if err != nil {
				return "", err
			}
			if waiting, _ := countIn(found, queue); waiting > 0 {
				risks = append(risks, fmt.Sprintf("remove task %s, whose %d waiting calls become dead letters", entry.Name(), waiting))
			}
		}
	}
	return strings.Join(risks, ", and "), nil
}
