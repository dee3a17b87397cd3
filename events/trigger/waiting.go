package trigger

import (
	"math"
	"slices"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// awaitsNode reports whether every version that a trigger's messages may call has a node selector, and
// no member that can run it. The messages then stay in their queue, where they cost nothing.
func awaitsNode(view *state.View, t *clusterpb.Trigger) bool {
	f := view.Owner(state.AppName(t.GetApp()), state.FunctionName(t.GetFunction()))
	if f == nil {
		return false
	}
	versions := f.Versions // an asynchronous call may name any
	if t.GetAsync() == nil {
		// These are the two versions of a weighted alias.
		other, _ := view.Resolve(f.App, state.FunctionName(t.GetFunction()), t.GetQualifier(), 0)
		primary, _ := view.Resolve(f.App, state.FunctionName(t.GetFunction()), t.GetQualifier(), math.Nextafter(1, 0))
		versions = []*state.Version{other, primary}
	}
	anyNode := func(state.NodeID) bool { return true }
	return !slices.ContainsFunc(versions, func(v *state.Version) bool { return v == nil || !view.Awaits(v.Config, anyNode) })
}

// DueCalls returns how many calls it takes to process the ready, leased and announced messages of queues. It
// attributes them to the version that each queue calls by default, and leaves out paused triggers.
func (b *Bindings) DueCalls(view *state.View, queues []*eventspb.QueueInfo) map[state.VersionKey]uint64 {
	calls := map[state.VersionKey]uint64{}
	for _, q := range queues {
		messages := q.GetReady() + q.GetLeased() + q.GetUpcoming()
		if messages == 0 {
			continue
		}
		t, _ := b.trigger(view, q.GetQueue())
		if kind, app, function, _ := events.Split(q.GetQueue()); kind == events.KindRun {
			t = &clusterpb.Trigger{App: app, Function: function}
		}
		v, err := view.Resolve(state.AppName(t.GetApp()), state.FunctionName(t.GetFunction()), t.GetQualifier(), 0)
		if err != nil || t.GetPaused() {
			continue
		}
		batch := max(uint64(t.GetBatch()), 1)
		if v.IsJob() || v.Config.GetDurable() {
			batch = 1
		}
		calls[v.Key] += (messages + batch - 1) / batch
	}
	return calls
}
