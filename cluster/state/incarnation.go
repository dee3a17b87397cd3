package state

import (
	"slices"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/feature"
)

// incarnationFeatures returns the sorted features that make new sources and triggers get an incarnation.
func incarnationFeatures() []string {
	return []string{"covey.cluster.v1.Source.incarnation", "covey.cluster.v1.Trigger.incarnation"}
}

// FeaturesFor returns the features that the leader must require before it proposes a command. Besides
// those of [feature.Used], a creation begins the use of incarnations and a deploy that of estimates,
// once all members know them.
func (v *View) FeaturesFor(cmd *clusterpb.Command) []string {
	used := feature.Used(cmd)
	creates := slices.ContainsFunc(putsOf(cmd), func(put *clusterpb.Put) bool {
		field, old := v.incarnationOf(put)
		return field != nil && old == nil
	})
	if creates && v.RefuseFeatures(incarnationFeatures()) == nil {
		used = union(used, incarnationFeatures())
	}
	if cmd.GetDeploy() != nil && v.RefuseFeatures(estimateFeatures()) == nil {
		used = union(used, estimateFeatures())
	}
	return used
}

// assignIncarnations sets the incarnation of each source and trigger that a command writes. It must run
// before the command's deletions, because a release renames a trigger by deleting it.
func (tx txn) assignIncarnations(cmd *clusterpb.Command) {
	for _, put := range putsOf(cmd) {
		field, old := tx.incarnationOf(put)
		switch {
		case field == nil:
		case old != nil:
			*field = *old
		case feature.Missing(incarnationFeatures(), tx.features) == nil:
			*field = uint64(tx.index)
		default:
			*field = 0
		}
	}
}

// incarnationOf points to the incarnation in a put's row, and to that of the stored row whose data it
// keeps. The first is nil for a kind without data, and the second for a new row.
func (v *View) incarnationOf(put *clusterpb.Put) (field, old *uint64) {
	if s := put.GetResource().GetSource(); s != nil {
		field = &s.Incarnation
		if stored := v.Source(SourceKeyOf(s)); stored != nil {
			old = &stored.Incarnation
		}
	}
	if t := put.GetResource().GetTrigger(); t != nil {
		field = &t.Incarnation
		if stored := v.BacklogTrigger(AppName(t.GetApp()), BacklogOf(t)); stored != nil {
			old = &stored.Incarnation
		}
	}
	return field, old
}

func putsOf(cmd *clusterpb.Command) []*clusterpb.Put {
	if put := cmd.GetPut(); put != nil {
		return []*clusterpb.Put{put}
	}
	return cmd.GetCommitRelease().GetPuts()
}
