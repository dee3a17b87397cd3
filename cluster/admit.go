package cluster

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
)

// identify returns the member whose key a certificate holds. See cluster/DESIGN.md.
func (c *Cluster) identify(leaf *x509.Certificate) (raftgroup.NodeID, error) {
	node, err := c.creds.Identify(leaf)
	if err != nil {
		return "", err
	}
	return raftgroup.NodeID(node), c.admit(node)
}

// admit rejects every node that is not a member. It does not block.
func (c *Cluster) admit(node state.NodeID) error {
	view := c.View()
	if view.Removed(node) || slices.Contains(c.removing, node) {
		return fmt.Errorf("node %s: %w", node, ErrRemoved)
	}
	if view.Member(node) != nil || node == c.id.ID || c.introduced(node) {
		return nil
	}
	// After a power cut the state can lag behind the log, and an election may need this node.
	if g, ok := c.groups.Load(ControlGroup); ok && g.(*raftgroup.Group).RoleOf(raftgroup.NodeID(node)) != raftgroup.Observer {
		return nil
	}
	return fmt.Errorf("node %s is not a member: %w", node, ErrUnknownNode)
}

// introduce notes the members in peers.json that the local state has yet to learn of. The file is
// ahead of the state after Join, after Rejoin, and if the local copy of the state was lost.
func (c *Cluster) introduce() {
	var ahead []state.NodeID
	for _, p := range c.dir.peers() {
		if c.View().Member(p.ID) == nil && !c.View().Removed(p.ID) {
			ahead = append(ahead, p.ID)
		}
	}
	c.ahead.Store(&ahead)
}

func (c *Cluster) introduced(node state.NodeID) bool { return slices.Contains(*c.ahead.Load(), node) }

// endIntroductions leaves admission to the state alone, once that has caught up.
func (c *Cluster) endIntroductions(ctx context.Context) error {
	for len(*c.ahead.Load()) > 0 && backoff.Sleep(ctx, c.cfg.Timings.Idle) {
		if view, err := c.Consistent(ctx); err == nil && view.Member(c.id.ID) != nil {
			c.ahead.Store(new([]state.NodeID))
			c.wakePeers()
		}
	}
	return nil
}

// expel closes the connections of nodes that are no longer members, until ctx is done. It waits for
// a heartbeat first, in which such a node can get the answer to its own request for removal.
func (c *Cluster) expel(ctx context.Context) error {
	return c.Watch(ctx, 0, func(view *state.View) bool {
		if backoff.Sleep(ctx, c.cfg.Timings.Raft.Heartbeat) {
			c.mux.Expel(func(id raftgroup.NodeID) bool {
				return view.Removed(state.NodeID(id)) || errors.Is(c.admit(state.NodeID(id)), ErrUnknownNode)
			})
		}
		return true
	})
}
