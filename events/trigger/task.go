package trigger

import (
	"cmp"
	"fmt"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
)

// A task's settings apply to each queue that calls it, wherever the queue's trigger has a default.

// NoSchedule is the schedule that takes away the one in a task's code.
const NoSchedule = "none"

// ScheduleName returns the name of the trigger that runs a task on its schedule.
func ScheduleName(task string) string { return fmt.Sprintf("%.54s.schedule", task) }

// taskOf returns the settings of the task that a trigger calls, or nil.
func taskOf(view *state.View, t *clusterpb.Trigger) *clusterpb.Task {
	if v := versionOf(view, t); v != nil {
		return v.Task
	}
	return nil
}

// taskRule returns r, or a copy with the retries and the priority of the trigger's task.
func taskRule(view *state.View, t *clusterpb.Trigger, r *dispatch.Rule) *dispatch.Rule {
	task := taskOf(view, t)
	if task == nil || r == nil {
		return r
	}
	own := *r
	own.Priority = task.GetPriority()
	retry, defaults := &own.Retry, dispatch.DefaultRetry()
	if retry.MinBackoff == defaults.MinBackoff {
		retry.MinBackoff = cmp.Or(millis(task.GetMinBackoffMs()), min(retry.MinBackoff, cmp.Or(millis(task.GetMaxBackoffMs()), retry.MinBackoff)))
	}
	if t.GetRetry().GetAttempts() == 0 && task.GetAttempts() > 0 {
		retry.Attempts = int(task.GetAttempts())
		retry.Patient = false
		retry.FreeDelays = false
		retry.MaxBackoff = min(retry.MaxBackoff, defaults.MaxBackoff)
	}
	retry.MaxBackoff = max(cmp.Or(millis(task.GetMaxBackoffMs()), retry.MaxBackoff), retry.MinBackoff)
	if t.GetRetry().GetMaxAgeMs() == 0 && task.GetMaxAgeMs() > 0 {
		retry.MaxAge = millis(task.GetMaxAgeMs())
		retry.FreeWaits = false
	}
	return &own
}

// taskPolicy adapts the policy of a trigger's queue if it calls a task.
func taskPolicy(view *state.View, t *clusterpb.Trigger, p *events.Policy) {
	v := versionOf(view, t)
	if v == nil || v.Task == nil {
		return
	}
	task := v.Task
	attempts := int(cmp.Or(t.GetRetry().GetAttempts(), task.GetAttempts()))
	p.Attempts = max(p.Attempts, attempts+spareAttempts)
	p.MaxInFlight = cmp.Or(p.MaxInFlight, int(task.GetMaxConcurrency()))
	p.PerGroup.MaxConcurrency = cmp.Or(p.PerGroup.MaxConcurrency, int(task.GetGroupMaxConcurrency()))
	p.PerGroup.Rate.PerSecond = cmp.Or(p.PerGroup.Rate.PerSecond, task.GetGroupRate())
	if v.IsJob() || p.Batch > 1 { // a node counts their places in other units
		return
	}
	p.Task = events.SharedTask{Pool: "tasks/" + v.Key.FunctionKey().String(), Name: task.GetName(), SingleAttempt: attempts == 1}
	if t.GetAsync() == nil { // a call has got its task's priority when it was accepted
		p.Task.Priority = events.ParsePriority(task.GetPriority())
	}
}
