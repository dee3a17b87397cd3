package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/peernet"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
)

// Require declares the role that a node needs to call some gRPC methods, given by their full names.
// Run fails if a registered method has none. See docs/adr/0058-roles.md.
func (c *Cluster) Require(role query.Role, methods ...string) {
	for _, method := range methods {
		c.roles[method] = role
	}
}

// Calls returns the role that each gRPC method between members requires.
func (c *Cluster) Calls() map[string]query.Role { return maps.Clone(c.roles) }

// Protocols returns the protocols of the peer port.
func (c *Cluster) Protocols() map[string]peernet.PeerPolicy { return c.mux.Protocols() }

// checkRoles returns an error for each method that declares no role.
func (c *Cluster) checkRoles() (err error) {
	for name, service := range c.members.GetServiceInfo() {
		for _, m := range service.Methods {
			if method := "/" + name + "/" + m.Name; c.roles[method] == 0 {
				err = errors.Join(err, fmt.Errorf("%s declares no role", method))
			}
		}
	}
	return err
}

// authorize runs before each call, because a connection can outlive its node's vote and membership.
func (c *Cluster) authorize(ctx context.Context, method string) error {
	node, ok := PeerID(ctx)
	if !ok {
		return fmt.Errorf("identify caller: %w", ErrDenied)
	}
	if err := c.admit(node); err != nil {
		return err
	}
	if role := c.roles[method]; role != query.Member && !c.HasRole(node, role) {
		return fmt.Errorf("only a voter may call %s: %w", method, ErrDenied)
	}
	return nil
}

// HasRole reports whether this node knows a member to have a role. It does not block.
func (c *Cluster) HasRole(node state.NodeID, role query.Role) bool {
	if c.group != nil && c.group.Trusts(raftgroup.NodeID(node)) { // Open asks before it starts Raft
		return true
	}
	m := c.View().Member(node)
	if m == nil {
		return false
	}
	votesInEvents := role == query.EventsVoter && m.EventsVoter
	return role == query.Member || m.Role == clusterpb.Role_ROLE_VOTER || votesInEvents
}

// votesIn returns raftgroup.Config.Votes for a group.
func (c *Cluster) votesIn(group string) func(raftgroup.NodeID) bool {
	return func(id raftgroup.NodeID) bool {
		m := c.View().Member(state.NodeID(id))
		return m != nil && (m.Role == clusterpb.Role_ROLE_VOTER || group != ControlGroup && m.EventsVoter)
	}
}

// checkSource returns an error unless a node may send this one the state. A node that this one does
// not know as a voter must prove that it has the CA key, as it does after a join, a long absence
// or a recovery.
func (c *Cluster) checkSource(ctx context.Context, source state.NodeID, client clusterpb.ControlServiceClient) error {
	if c.HasRole(source, query.Voter) {
		return nil
	}
	challenge := []byte(rand.Text())
	res, err := client.Check(ctx, &clusterpb.CheckRequest{Challenge: challenge})
	if err != nil {
		return fromStatus(err)
	}
	if !c.creds.Authority().VerifyProof(source, challenge, res.GetProof()) {
		return fmt.Errorf("source %s is not a voter: %w", source, ErrTryAnother)
	}
	return nil
}

// recordEventsVoter tells all nodes that one votes in the events group, or no longer does. Nodes
// outside the group have no other way to know whose requests to accept.
func (c *Cluster) recordEventsVoter(ctx context.Context, node state.NodeID, votes bool) error {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timings.RPC)
	defer cancel()
	return c.Submit(ctx, &clusterpb.Command{Op: &clusterpb.Command_SetEventsVoter{
		SetEventsVoter: &clusterpb.SetEventsVoter{Id: string(node), Votes: votes},
	}})
}

// beforeEventsChange records a new voter before it can come to lead.
func (c *Cluster) beforeEventsChange(ctx context.Context, change raftgroup.Change) error {
	node := state.NodeID(change.Server.ID)
	if m := c.View().Member(node); change.To != raftgroup.Voter || m == nil || m.EventsVoter {
		return nil
	}
	return c.recordEventsVoter(ctx, node, true)
}

// reconcileEventsVoters runs on the leader of the events group. It clears a record only at the
// second look, because the record of a promotion precedes it.
func (c *Cluster) reconcileEventsVoters(ctx context.Context, g *raftgroup.Group) {
	for stale := map[state.NodeID]bool{}; ; {
		before := stale
		stale = map[state.NodeID]bool{}
		for _, m := range c.View().Members() {
			votes := g.RoleOf(raftgroup.NodeID(m.ID)) == raftgroup.Voter
			stale[m.ID] = votes != m.EventsVoter
			if stale[m.ID] && (votes || before[m.ID]) {
				if err := c.recordEventsVoter(ctx, m.ID, votes); err != nil {
					c.log.Debug().Err(err).Str("peer", string(m.ID)).Msg("failed to record a voter of the events group")
				}
			}
		}
		if !backoff.Sleep(ctx, c.cfg.Timings.Reconcile) {
			return
		}
	}
}
