package assign

import (
	"slices"

	"github.com/covey-dev/covey/cluster/state"
)

// Fleet is what a node knows about the members beyond the replicated state. Its methods must not block.
type Fleet interface {
	Alive(state.NodeID) bool
	Draining(state.NodeID) bool
}

// HandingOver reports whether the planner is about to move a draining node's share of a version,
// or of its function's concurrency limit, to another node.
func HandingOver(view *state.View, fleet Fleet, ver *state.Version, node state.NodeID) bool {
	reserved := view.Reservation(ver.Key.FunctionKey()).Of(node)
	share, _ := view.Share(ver.Key, node)
	holds := share.Max > 0 || reserved.Share+reserved.Releasing > 0
	if !holds || !fleet.Alive(node) || !fleet.Draining(node) {
		return false
	}
	return slices.ContainsFunc(view.Members(), func(m *state.Member) bool {
		return m.Eligible(ver.Config) && fleet.Alive(m.ID) && !fleet.Draining(m.ID)
	})
}

// HandedOver reports whether a draining node has no share left that another node could take.
func HandedOver(view *state.View, fleet Fleet, node state.NodeID) bool {
	for _, f := range view.Functions("") {
		for _, ver := range f.Versions {
			if HandingOver(view, fleet, ver, node) {
				return false
			}
		}
	}
	return true
}
