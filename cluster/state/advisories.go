package state

import (
	"cmp"
	"slices"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

const maxEcosystems = 32

// Advisories returns the cluster's advisory data, or nil.
func (v *View) Advisories() *clusterpb.Advisories { return v.advisories }

// AdvisoryPolicy returns an app's policy, or nil.
func (v *View) AdvisoryPolicy(app AppName) *clusterpb.AdvisoryPolicy {
	return v.Limits(app).GetAdvisories()
}

func (tx txn) putAdvisories(op *clusterpb.Advisories) *clusterpb.Refusal {
	merge := func(changed, old []*clusterpb.AdvisoryIndex) []*clusterpb.AdvisoryIndex {
		all := slices.Concat(changed, old)
		slices.SortStableFunc(all, func(a, b *clusterpb.AdvisoryIndex) int { return cmp.Compare(a.GetEcosystem(), b.GetEcosystem()) })
		return slices.CompactFunc(all, func(a, b *clusterpb.AdvisoryIndex) bool { return a.GetEcosystem() == b.GetEcosystem() })
	}
	next := &clusterpb.Advisories{
		Current: merge(op.GetCurrent(), tx.advisories.GetCurrent()), Rescanned: merge(op.GetRescanned(), tx.advisories.GetRescanned()),
	}
	limit := max(int(tx.bounds.GetEcosystems()), len(tx.advisories.GetCurrent()))
	if max(len(next.Current), len(next.Rescanned)) > limit {
		return invalid("advisories may cover at most %d ecosystems", limit)
	}
	tx.advisories = next
	return nil
}

// advisoryDigests yields the digests of the advisory indexes and of all package lists. It
// reports whether yield wants more.
func (v *View) advisoryDigests(yield func(string) bool) bool {
	more := func(digest string) bool { return !isDigest(digest) || yield(digest) }
	for _, x := range slices.Concat(v.advisories.GetCurrent(), v.advisories.GetRescanned()) {
		if !more(x.GetDigest()) {
			return false
		}
	}
	for f := range all(v.functions, "") {
		for _, ver := range f.Versions {
			if !more(ver.Config.GetInventory()) {
				return false
			}
		}
	}
	return more(v.sharedLayer.GetInventory())
}
