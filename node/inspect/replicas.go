package inspect

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/events/broker"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/client/wire"
)

// replica is this node's member of one Raft group.
type replica struct {
	*raftgroup.Group
	name string
	// dirs names the directories that hold its state, for the operator.
	dirs string
}

func (in *Inspector) replicas() []replica {
	return []replica{
		{in.cluster.Group(), "control", "raft/control and state"},
		{in.cfg.Events.Group(), broker.GroupName, "raft/events"},
	}
}

// quorums asks both leaders about their voters, and returns how many more nodes may fail.
func (in *Inspector) quorums(ctx context.Context) (groups []wire.GroupStatus, tolerance int) {
	replicas := in.replicas()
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

// replicaProblems describes this node's diverged and repaired replicas.
func (in *Inspector) replicaProblems() []wire.Alert {
	errs := []error{in.mismatch()}
	dir := cluster.GroupDir(in.cfg.DataDir, "")
	if kept, _ := fs.Glob(os.DirFS(dir), "*.damaged-*"); len(kept) > 0 {
		errs = append(errs, errdefs.WithRemedy(errors.New("a damaged replica was replaced"), "check the disk, then delete "+dir+"/*.damaged-*"))
	}
	return alerts(wire.Critical, seeLog, errs...)
}

// mismatch returns an error if this node's state differs from that of most voters.
func (in *Inspector) mismatch() error {
	for _, r := range in.replicas() {
		if m := r.Mismatch(); m != nil && m.Outvoted {
			return errdefs.WithRemedy(fmt.Errorf("state hash mismatch in the %s group at index %d", r.name, m.Index),
				"stop this node, move "+r.dirs+" out of its data directory and start it again")
		}
	}
	return nil
}
