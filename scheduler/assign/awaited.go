package assign

import (
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
)

// Awaited describes what a version with a node selector lacks, such as "a node with pool=rented".
// It returns "" if the version has no selector, or if a node that takes calls can run it.
func Awaited(view *state.View, fleet Fleet, cfg *clusterpb.VersionConfig) string {
	if !view.Awaits(cfg, func(node state.NodeID) bool { return fleet.Alive(node) && !fleet.Draining(node) }) {
		return ""
	}
	node := "a node with " + state.Selector(cfg)
	anyNode := func(state.NodeID) bool { return true }
	if !view.Unmatched(cfg) && view.Awaits(cfg, anyNode) {
		return node + " that can run it; `covey status` says why the present ones cannot"
	}
	return node
}

// Absent reports whether a version awaits a node, and selects no permanent one. Unlike a restart, that may last for days, and is no fault.
func Absent(view *state.View, fleet Fleet, cfg *clusterpb.VersionConfig) bool {
	return view.MayWait(cfg) && Awaited(view, fleet, cfg) != ""
}
