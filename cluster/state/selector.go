package state

import (
	"maps"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// Selector returns a version's node selector as "NAME=VALUE and NAME=VALUE", or "" if it has none.
func Selector(cfg *clusterpb.VersionConfig) string {
	var labels []string
	for _, name := range slices.Sorted(maps.Keys(cfg.GetNodeSelector())) {
		labels = append(labels, name+"="+cfg.GetNodeSelector()[name])
	}
	return strings.Join(labels, " and ")
}

// Unmatched reports whether a version has a node selector that matches no member. Such a version
// waits for machines, and nothing is known about them yet.
func (v *View) Unmatched(cfg *clusterpb.VersionConfig) bool {
	return v.noneSelected(cfg, func(*Member) bool { return true })
}

// MayWait reports whether a version has a node selector that matches no permanent node. Its work then waits for
// machines whenever the ephemeral ones have departed.
func (v *View) MayWait(cfg *clusterpb.VersionConfig) bool {
	return v.noneSelected(cfg, func(m *Member) bool { return !m.Ephemeral() })
}

// Awaits reports whether a version has a node selector, and none of the members that are available can run it.
func (v *View) Awaits(cfg *clusterpb.VersionConfig, available func(NodeID) bool) bool {
	return v.noneSelected(cfg, func(m *Member) bool { return m.Eligible(cfg) && available(m.ID) })
}

// noneSelected reports whether cfg has a node selector, and it matches no member that counts.
func (v *View) noneSelected(cfg *clusterpb.VersionConfig, counts func(*Member) bool) bool {
	if len(cfg.GetNodeSelector()) == 0 {
		return false
	}
	for m := range all(v.members, "") {
		if m.matchesSelector(cfg) && counts(m) {
			return false
		}
	}
	return true
}

// SameMembers reports whether no member has joined, changed or left between two views.
func (v *View) SameMembers(other *View) bool { return v.members == other.members }

// Runs reports whether the member, which may be nil, may run a version now: it is eligible, it has the image of the version's
// managed runtime, and it has a share of each of the version's limits.
func (m *Member) Runs(v *View, ver *Version) bool {
	if m == nil || !m.Eligible(ver.Config) {
		return false
	}
	if base := ver.Config.GetBase(); base != "" && m.Artifact(v.Runtime(base).GetCurrent()).GetImage() == nil {
		return false
	}
	f := v.Function(ver.Key.App, ver.Key.Function)
	if f != nil && f.MaxConcurrency() > 0 && v.Reservation(f.Key()).Of(m.ID).Share == 0 {
		return false
	}
	_, assigned := v.Share(ver.Key, m.ID)
	return assigned
}
