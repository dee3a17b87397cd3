package trigger

import (
	"cmp"
	"slices"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
)

// maxJobsPerNode limits the jobs of one version on a node.
const maxJobsPerNode = 256

// versionOf returns the version that a trigger calls, or nil if it has none.
func versionOf(view *state.View, t *clusterpb.Trigger) *state.Version {
	v, _ := view.Resolve(state.AppName(t.GetApp()), state.FunctionName(t.GetFunction()), t.GetQualifier(), 0) // the call reports the error
	return v
}

// jobOf returns the version that a trigger calls, or nil unless that is a job.
func jobOf(view *state.View, t *clusterpb.Trigger) *state.Version {
	if v := versionOf(view, t); v != nil && v.IsJob() {
		return v
	}
	return nil
}

// jobPolicy adapts the policy of a trigger's queue if its messages may start jobs.
func (b *Bindings) jobPolicy(view *state.View, t *clusterpb.Trigger, p *events.Policy) {
	// A message may name any version.
	name := state.FunctionName(t.GetFunction())
	f := view.Owner(state.AppName(t.GetApp()), name)
	p.Exclusive = f != nil && slices.ContainsFunc(f.Versions, func(v *state.Version) bool { return cmp.Or(v.Entry(name), v).IsJob() })
	v := jobOf(view, t)
	if v == nil {
		return
	}
	p.Batch = 1
	p.Window = 0
	p.Slots = b.placement(v).Slots
	if limit := int(v.Config.GetMaxInstances()); limit > 0 { // it also counts the jobs of older versions
		p.MaxInFlight = min(p.MaxInFlight, limit)
	}
}

// jobSlots returns how many jobs of a version fit on a member that may run it.
func jobSlots(view *state.View, v *state.Version, m *state.Member) int {
	slots := int(min(max(m.MemoryBytes/v.Config.GetMemoryBytes(), 1), maxJobsPerNode))
	if share, _ := view.Share(v.Key, m.ID); share.Max > 0 {
		slots = min(slots, share.Max)
	}
	if v.Config.GetMaxConcurrency() > 0 {
		slots = min(slots, view.Reservation(v.Key.FunctionKey()).Of(m.ID).Share)
	}
	return slots
}

// versionRule returns r, or an adapted copy if the version that the trigger calls is a job or has its own retention of results.
func versionRule(view *state.View, t *clusterpb.Trigger, r *dispatch.Rule) *dispatch.Rule {
	v := versionOf(view, t)
	if v == nil || r == nil {
		return r
	}
	retention := millis(v.Config.GetResultRetentionMs())
	shortens := retention > 0 && r.ResultRetention > 0
	if !v.IsJob() && !shortens {
		return r
	}
	own := *r
	own.Job = v.IsJob()
	own.ResultRetention = cmp.Or(retention, ResultRetention)
	if own.Job && r.Retry.MaxAge > 0 { // or a job that fails after hours would be too old for a retry
		own.Retry.MaxAge += time.Duration(r.Retry.Attempts) * v.Timeout()
	}
	return &own
}
