package cluster

import (
	"context"
	"path/filepath"

	"google.golang.org/grpc"

	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/state"
)

// GroupDir returns the directory of a further group in a node's data directory.
func GroupDir(dataDir, name string) string { return filepath.Join(dataDir, "raft", name) }

// GroupConfig returns the configuration of a further Raft group on this node: on the
// same peer port, among the same members, with the control group's voters preferred. The
// caller adds what is replicated, and may change timings and limits. The group must be
// closed before the cluster.
func (c *Cluster) GroupConfig(name string) raftgroup.Config {
	cfg := raftgroup.DefaultConfig()
	cfg.Name, cfg.Dir = name, GroupDir(c.cfg.DataDir, name)
	cfg.ID, cfg.Advertise = raftgroup.NodeID(c.id.ID), c.peerAddress
	cfg.Mux, cfg.Servers, cfg.Beside = c.mux, c.servers, c.group
	cfg.Exit, cfg.Timings, cfg.Disk = c.cfg.Exit, c.cfg.Timings.Raft, c.cfg.Disk
	cfg.Logger, cfg.Registerer = c.cfg.Logger, c.cfg.Registerer
	return cfg
}

// BootstrapsEvents reports whether this node founds the events group. It waits until the
// cluster has decided that.
func (c *Cluster) BootstrapsEvents(ctx context.Context) (bool, error) {
	for {
		_, changed := c.fsm.Position()
		if founder := c.View().EventsBootstrapNode(); founder != "" {
			return founder == c.id.ID, nil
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

// Reach is Conn for requests that must not be lost unseen: it returns once the
// connection stands. After an error, which comes within a second, nothing was sent.
func (c *Cluster) Reach(ctx context.Context, node state.NodeID) (*grpc.ClientConn, error) {
	return c.conns.ready(ctx, node)
}
