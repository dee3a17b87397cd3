package inspect

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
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

// quorums asks both leaders about their voters, and records in s what may fail.
func (in *Inspector) quorums(ctx context.Context, s *wire.Status) {
	replicas := in.replicas()
	found := make([]raftgroup.Quorum, len(replicas))
	var asking sync.WaitGroup
	for i, r := range replicas {
		asking.Go(func() { found[i] = r.Quorum(ctx) })
	}
	asking.Wait()
	for i, q := range found {
		s.Groups = append(s.Groups, wire.GroupStatus{Name: replicas[i].name, Leader: string(q.Leader), Voters: q.Voters, Healthy: q.Healthy})
	}
	control, events := found[0], found[1]
	s.FaultTolerance = max(0, min(control.Spare(), events.Spare()))
	s.Zones, s.ZoneMayFail = max(control.Zones, events.Zones), control.ZoneMayFail && events.ZoneMayFail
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
