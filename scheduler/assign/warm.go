package assign

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
)

// SpareFrom is the start from which a function gets a spare instance on a second node.
const SpareFrom = time.Second

// WarmOn returns how many instances of a version a node should prewarm, and whether they are only the spare.
func WarmOn(view *state.View, ver *state.Version, node state.NodeID) (instances int, spare bool) {
	e := view.Estimate(ver.Key.FunctionKey())
	share := state.WarmShare(e, node)
	f := view.Function(ver.Key.App, ver.Key.Function)
	if share == nil || f == nil {
		return 0, false
	}
	return int(math.Ceil(float64(share.GetInstances()) * f.WarmWeight(e, ver.Key.Number))), share.GetSpare()
}

// prewarmed reports whether a function may have instances that no call has asked for. A job has no
// caller who would wait for its start.
func prewarmed(view *state.View, f *state.Function, now time.Time) bool {
	app := view.App(f.App)
	stopped := app != nil && app.Limits.GetBudgetStop() && app.BudgetReached(now) >= 100
	return !stopped && !f.Version(f.Alias(state.Live).Version).Config.GetJob()
}

// isPaused reports whether a function has triggers, and all of them are paused.
func isPaused(view *state.View, f *state.Function) bool {
	triggers := slices.Collect(view.FunctionTriggers(f.Key()))
	return len(triggers) > 0 && !slices.ContainsFunc(triggers, func(t *clusterpb.Trigger) bool { return !t.GetPaused() })
}

// sharesOf returns the shares of an estimate, without the spare.
func sharesOf(e *clusterpb.Estimate) map[state.NodeID]int {
	shares := map[state.NodeID]int{}
	for _, s := range e.GetShares() {
		if !s.GetSpare() {
			shares[state.NodeID(s.GetNode())] = int(s.GetInstances())
		}
	}
	return shares
}

// placeWarm divides an estimate's instances among the nodes. They stay where wanted says, as far as those
// nodes can run them. ready counts the instances that exist, and stored is the previous estimate or nil.
func placeWarm(r *Round, f *state.Function, e *clusterpb.Estimate, wanted map[state.NodeID]int, stored *clusterpb.Estimate, ready map[state.NodeID]int) []*clusterpb.WarmShare {
	if e.GetInstances() == 0 {
		return nil
	}
	ver := f.Version(f.Alias(state.Live).Version)
	if n := state.VersionNumber(e.GetVersion()); n != 0 && f.Aliased(n) {
		ver = f.Version(n)
	}
	p := warmPlan{Round: r, version: ver, ready: ready, shares: map[state.NodeID]int{}, left: int(e.GetInstances())}
	for _, node := range slices.Sorted(maps.Keys(wanted)) {
		p.give(node, wanted[node])
	}
	if p.left > 0 {
		for _, node := range p.candidates() {
			p.give(node, p.left)
		}
	}
	if len(p.shares) == 0 { // the nodes that had them may return
		return slices.DeleteFunc(slices.Clone(stored.GetShares()), func(s *clusterpb.WarmShare) bool {
			return r.View.Member(state.NodeID(s.GetNode())) == nil
		})
	}
	var shares []*clusterpb.WarmShare
	for node, n := range p.shares {
		shares = append(shares, &clusterpb.WarmShare{Node: string(node), Instances: uint32(n)})
	}
	if len(shares) == 1 && EstimateOf(e).Start >= SpareFrom {
		if node := p.spare(stored); node != "" {
			shares = append(shares, &clusterpb.WarmShare{Node: string(node), Instances: 1, Spare: true})
		}
	}
	slices.SortFunc(shares, func(a, b *clusterpb.WarmShare) int { return cmp.Compare(a.GetNode(), b.GetNode()) })
	return shares
}

// warmPlan is the state of placeWarm.
type warmPlan struct {
	*Round
	version       *state.Version
	ready, shares map[state.NodeID]int
	left          int // instances without a node
}

// give adds up to n instances to a node's share.
func (p *warmPlan) give(node state.NodeID, n int) {
	if n = min(n, p.left, p.limit(node)-p.shares[node]); n > 0 {
		p.shares[node] += n
		p.left -= n
	}
}

// limit returns the most instances that a node may have.
func (p *warmPlan) limit(node state.NodeID) int {
	m := p.View.Member(node)
	share, assigned := p.View.Share(p.version.Key, node)
	if m == nil || !assigned || p.Gone(node) {
		return 0
	}
	if !m.Eligible(p.version.Config) {
		return 0
	}
	limit := cmp.Or(share.Max, math.MaxInt)
	if r := p.View.Reservation(p.version.Key.FunctionKey()); r != nil {
		limit = min(limit, r.Of(node).Share)
	}
	return limit
}

// candidates returns the nodes for further instances. Those with instances beyond their share come first,
// because they have taken over from another node. Then come those with the smallest share.
func (p *warmPlan) candidates() []state.NodeID {
	nodes := slices.DeleteFunc(p.Runners(p.version), func(node state.NodeID) bool {
		_, answered := p.Reports[node]
		return !answered || p.limit(node) == 0
	})
	beyond := func(node state.NodeID) int { return max(p.ready[node]-p.shares[node], 0) }
	slices.SortStableFunc(nodes, func(a, b state.NodeID) int {
		return cmp.Or(cmp.Compare(beyond(b), beyond(a)), cmp.Compare(p.shares[a], p.shares[b]))
	})
	return nodes
}

// spare returns a node without a share, or "". It prefers the one that has the spare now.
func (p *warmPlan) spare(stored *clusterpb.Estimate) state.NodeID {
	for _, s := range stored.GetShares() {
		if node := state.NodeID(s.GetNode()); p.shares[node] == 0 && p.limit(node) > 0 {
			return node
		}
	}
	for _, node := range p.candidates() {
		if p.shares[node] == 0 {
			return node
		}
	}
	return ""
}
