package cluster

import (
	"context"
	"path/filepath"

	"google.golang.org/grpc"

	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/state"
)

// GroupDir returns the directory of an additional Raft group within a data directory.
func GroupDir(dataDir, name string) string { return filepath.Join(dataDir, "raft", name) }

// GroupMark returns the path of a group's mark. It lies outside the raft directory, so
// that losing that whole directory does not look like a first start.
func GroupMark(dataDir, name string) string { return filepath.Join(dataDir, name+markSuffix) }

// Group returns this node's member of the control group.
func (c *Cluster) Group() *raftgroup.Group { return c.group }

// seeds returns the nodes in peers.json.
func (c *Cluster) seeds() []raftgroup.Server {
	var servers []raftgroup.Server
	for _, p := range c.dir.peers() {
		servers = append(servers, raftgroup.Server{ID: raftgroup.NodeID(p.ID), Addr: p.Peer})
	}
	return servers
}

// GroupConfig returns the configuration for an additional Raft group on this node. The
// group shares the peer port and the members, and mirrors the control group's roles.
// The caller supplies the state machine and may change timings and limits. Close the
// group before the cluster.
func (c *Cluster) GroupConfig(name string) raftgroup.Config {
	cfg := raftgroup.DefaultConfig()
	cfg.Name = name
	cfg.Dir = GroupDir(c.cfg.DataDir, name)
	cfg.MarkFile = GroupMark(c.cfg.DataDir, name)
	cfg.Seeds = c.seeds
	cfg.ID = raftgroup.NodeID(c.id.ID)
	cfg.Advertise = c.peerAddress
	cfg.Mux = c.mux
	cfg.Servers = c.servers
	cfg.ShareDiskWith = c.group
	cfg.Exit = c.cfg.Exit
	cfg.Timings = c.cfg.Timings.Raft
	cfg.Disk = c.cfg.Disk
	cfg.Logger = c.cfg.Logger
	cfg.Registerer = c.cfg.Registerer
	cfg.Mirror = name != ControlGroup
	cfg.Voters = func() int { return c.View().Voters() }
	cfg.Alive = func(id raftgroup.NodeID) bool { return c.Alive(state.NodeID(id)) }
	cfg.Ask = func(ctx context.Context, id raftgroup.NodeID) (raftgroup.Sighting, error) {
		return c.sighted.Ask(ctx, state.NodeID(id), name)
	}
	cfg.Votes = c.votesIn(name)
	cfg.BeforeChange = c.beforeEventsChange
	cfg.OnOpen = func(g *raftgroup.Group) {
		c.groups.Store(name, g)
		if name != ControlGroup {
			g.LeaderWork(func(ctx context.Context) { c.reconcileEventsVoters(ctx, g) })
		}
	}
	return cfg
}

// answerSighting tells another node which leader this one sees in a group.
func (c *Cluster) answerSighting(_ context.Context, name string) (raftgroup.Sighting, error) {
	g, ok := c.groups.Load(name)
	if !ok {
		return raftgroup.Sighting{}, ErrTryAnother
	}
	return g.(*raftgroup.Group).Sighting(), nil
}

// BootstrapsEvents reports whether this node should bootstrap the events group. It
// blocks until the cluster has chosen a node.
func (c *Cluster) BootstrapsEvents(ctx context.Context) (bool, error) {
	for {
		_, changed := c.fsm.Position()
		if chosen := c.View().EventsBootstrapNode(); chosen != "" {
			return chosen == c.id.ID, nil
		}
		select {
		case <-changed:
		case <-c.closing:
			return false, ErrClosed
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
}

// ReadyConn is like Conn but waits up to a second for the connection to be established.
// After an error, the caller knows that nothing was sent.
func (c *Cluster) ReadyConn(ctx context.Context, node state.NodeID) (*grpc.ClientConn, error) {
	return c.conns.ready(ctx, node)
}
