package inspect

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/feature"
	"github.com/covey-dev/covey/node/client/wire"
)

// builds returns the sorted names of the nodes that have responded, by their build.
func builds(nodes []query.Result[nodeStatus]) map[string][]string {
	all := map[string][]string{}
	for _, r := range nodes {
		if r.Err == nil {
			all[r.Reply.Build] = append(all[r.Reply.Build], r.Member.Name)
		}
	}
	for _, names := range all {
		slices.Sort(names)
	}
	return all
}

func (c *checks) builds(all map[string][]string) {
	if len(all) < 2 {
		return
	}
	var parts []string
	for _, build := range slices.Sorted(maps.Keys(all)) {
		parts = append(parts, fmt.Sprintf("%s on %.200s", build, strings.Join(all[build], ", ")))
	}
	c.add("builds", wire.Warning, "the nodes run different builds ("+strings.Join(parts, "; ")+"), so new features are refused",
		"finish the upgrade, one node at a time")
}

// settled computes nodeStatus.Settled.
func (f nodeFacts) settled() bool {
	applies := f.controlStuck == nil && f.eventsStuck == nil
	matches := f.controlMismatch == nil && f.eventsMismatch == nil
	announced := f.self != nil && slices.Equal(f.self.Features, feature.Known())
	serves := announced && !f.stopping
	return applies && matches && serves
}

// restartBlocker says why restarting a node now could interrupt the service, or returns "".
func restartBlocker(f clusterFacts) string {
	if len(f.unsettled) > 0 {
		return "waiting for " + f.names(f.unsettled...)
	}
	for _, g := range f.status.Groups {
		switch {
		case g.Leader == "":
			return "the " + g.Name + " group has no leader"
		case len(g.NoRoom) > 0:
			return "there is too little disk space on " + f.names(g.NoRoom...)
		case g.Healthy < g.Voters:
			return "a voter of the " + g.Name + " group is catching up"
		case g.Voters < 3:
			return "with fewer than three voters, restarting one interrupts the service"
		}
	}
	members := f.view.PermanentMembers()
	drained := slices.DeleteFunc(slices.Clone(members), func(m *state.Member) bool { return !m.Draining })
	if len(drained) > 0 && len(members)-len(drained) < 2 {
		return "fewer than two nodes take calls; resume a drained one"
	}
	if f.census.Tolerance < 1 {
		return "some blobs may have only one copy"
	}
	return ""
}
