package node

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/nodepb"
)

// replica is this node's member of one Raft group.
type replica struct {
	*raftgroup.Group
	name string
	// dirs names the directories that hold its state, for the operator.
	dirs string
}

func (n *Node) replicas() []replica {
	return []replica{
		{n.cluster.Group(), "control", "raft/control and state"},
		{n.events.Group(), eventsGroup, "raft/events"},
	}
}

// quorums asks both leaders about their voters, and returns how many more nodes may fail.
func (n *Node) quorums(ctx context.Context) (groups []wire.GroupStatus, tolerance int) {
	replicas := n.replicas()
	groups, spare := make([]wire.GroupStatus, len(replicas)), make([]int, len(replicas))
	var asking sync.WaitGroup
	for i, r := range replicas {
		asking.Go(func() {
			q := r.Quorum(ctx)
			groups[i] = wire.GroupStatus{Name: r.name, Leader: string(q.Leader), Voters: q.Voters, Healthy: q.Healthy}
			spare[i] = q.Spare()
		})
	}
	asking.Wait()
	return groups, max(0, slices.Min(spare))
}

// clusterProblems collects the statuses of all live nodes, and their replica warnings.
func (n *Node) clusterProblems(ctx context.Context) (replies map[*state.Member]*nodepb.StatusReply, problems []string) {
	var mu sync.Mutex // guards the results
	replies = map[*state.Member]*nodepb.StatusReply{}
	alive := n.alive()
	n.ask(ctx, func(ctx context.Context, m *state.Member, q peerClient) error {
		if !alive[m.ID] && m.ID != n.cluster.ID() {
			return nil
		}
		reply, err := q.Status(ctx, &nodepb.StatusRequest{})
		mu.Lock()
		defer mu.Unlock()
		replies[m] = reply
		for _, w := range reply.GetReplicaWarnings() {
			problems = append(problems, m.Name+": "+w)
		}
		return err
	})
	slices.Sort(problems)
	return replies, problems
}

// replicaWarnings describes this node's diverged and repaired replicas.
func (n *Node) replicaWarnings() []string {
	var warnings []string
	if check := n.replicaCheck(); !check.OK {
		warnings = append(warnings, check.Detail)
	}
	dir := cluster.GroupDir(n.cfg.DataDir, "")
	if kept, _ := fs.Glob(os.DirFS(dir), "*.damaged-*"); len(kept) > 0 {
		warnings = append(warnings, fmt.Sprintf("a damaged replica was replaced; check the disk, then delete %s/*.damaged-*", dir))
	}
	return warnings
}

// replicaCheck fails if this node's state differs from that of most voters.
func (n *Node) replicaCheck() wire.Check {
	for _, r := range n.replicas() {
		if m := r.Mismatch(); m != nil && m.Outvoted {
			return wire.Check{Name: "replicas", Detail: fmt.Sprintf(
				"state hash mismatch in the %s group at index %d; stop this node, move %s out of its data directory and start it again",
				r.name, m.Index, r.dirs)}
		}
	}
	return wire.Check{Name: "replicas", OK: true, Detail: "this node's state matches the voters'"}
}
