package inspect

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	checkNetwork = "run `covey doctor`, and check the firewalls and the MTU"
	checkDisk    = "check the disk and what else uses it, or move the node to a faster one"
	slowDisk     = "its disk is slow or has paused within the last minute"
)

// padding makes a status query and its reply fill a packet, so that they fail with a wrong MTU as
// writes do.
func padding() string { return strings.Repeat(" ", raftgroup.FullPacket) }

// answerStatus answers the status query.
func (in *Inspector) answerStatus(ctx context.Context, padding string) (nodeStatus, error) {
	s := in.ownStatus()
	s.Padding, s.Problems = padding, append(s.Problems, in.grayFailures(ctx)...)
	return s, nil
}

// grayFailures describes this node's slow disk and broken links.
func (in *Inspector) grayFailures(ctx context.Context) (all []wire.Alert) {
	if in.slowDisk() {
		all = append(all, wire.Alert{Severity: wire.Warning, Text: slowDisk, Remedy: checkDisk})
	}
	for _, m := range in.cluster.Detours() {
		all = append(all, wire.Alert{Severity: wire.Warning, Text: "reaches " + m.Name + " only through other nodes", Remedy: checkNetwork})
	}
	for _, id := range []state.NodeID{in.cluster.Leader(), state.NodeID(in.cfg.Events.Group().FindLeader(""))} {
		if m := in.cluster.View().Member(id); m != nil && in.cluster.CutOffFrom(ctx, id) {
			return append(all, wire.Alert{Severity: wire.Critical, Text: "cannot write, because it cannot connect to the leader " + m.Name, Remedy: checkNetwork})
		}
	}
	return all
}

func (in *Inspector) slowDisk() bool {
	return slices.ContainsFunc(in.replicas(), func(r replica) bool { return r.SlowDisk() })
}

// silentNodes names the nodes that gossip reports as alive, but that did not answer the status query.
func (in *Inspector) silentNodes(nodes []query.Result[nodeStatus]) []wire.Alert {
	var names []string
	for _, r := range nodes {
		if r.Err != nil && !errors.Is(r.Err, query.ErrDown) && in.cluster.Alive(r.Member.ID) { // it may have gone down during the query
			names = append(names, r.Member.Name)
		}
	}
	if slices.Sort(names); len(names) == 0 {
		return nil
	}
	text := fmt.Sprintf("%.200s: responds to gossip, but not to %s on the peer port, so writes through one of them may fail", strings.Join(names, ", "), in.cfg.Name)
	return []wire.Alert{{Severity: wire.Critical, Text: text, Remedy: checkNetwork}}
}
