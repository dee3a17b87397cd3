package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/wake"
)

// lead runs on the leader. It commits any commands left by a bootstrap or recovery,
// then keeps reconciling roles and CA keys.
func (c *Cluster) lead(ctx context.Context) {
	for delay := backoff.New(c.cfg.Timings.Retry, c.cfg.Timings.RetryMax); ; {
		err := c.commitPending(ctx)
		if err == nil {
			break
		}
		if ctx.Err() != nil {
			return
		}
		c.log.Warn().Err(err).Msg("failed to commit initial commands")
		if !delay.Wait(ctx) {
			return
		}
	}
	// keyed tracks the voters that were sent the CA keys in this term. A new leader
	// resends them, because its predecessor may have crashed partway.
	keyed := map[state.NodeID]bool{c.id.ID: true}
	tick := time.NewTicker(c.cfg.Timings.Reconcile)
	defer tick.Stop()
	for authority := c.View().Authority(); ; {
		if next := c.View().Authority(); next != authority { // a node may have become a voter during the rotation
			authority = next
			keyed = map[state.NodeID]bool{c.id.ID: true}
		}
		c.reconcileRoles(ctx)
		c.reconcileGossipKey(ctx)
		c.reconcileKeys(ctx, keyed)
		c.reconcileEvents(ctx)
		select {
		case <-tick.C:
		case <-c.reconcile:
		case <-ctx.Done():
			return
		}
	}
}

// proposeOwn commits one of the leader's own commands. It only logs a failure, since
// the next round retries.
func (c *Cluster) proposeOwn(ctx context.Context, command *clusterpb.Command, what string) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timings.RPC)
	defer cancel()
	result, err := c.proposeHere(ctx, c.complete(command))
	if err == nil {
		err = state.Refused(result)
	}
	if err != nil && ctx.Err() == nil {
		c.log.Warn().Err(err).Msg(what)
	}
}

// reconcileRoles copies roles from the Raft configuration into the state, so that every
// node knows which nodes to follow and to accept CA keys from. If this node was
// removed, it transfers leadership so that the next leader can drop it.
func (c *Cluster) reconcileRoles(ctx context.Context) {
	roles := map[state.NodeID]clusterpb.Role{}
	for _, m := range c.group.Members() {
		roles[state.NodeID(m.ID)] = roleOf(m.Role)
	}
	view := c.View()
	for _, m := range view.Members() {
		role, ok := roles[m.ID]
		if !ok {
			role = clusterpb.Role_ROLE_OBSERVER
		}
		if role != m.Role {
			c.proposeOwn(ctx, &clusterpb.Command{Op: &clusterpb.Command_SetRole{
				SetRole: &clusterpb.SetRole{Id: string(m.ID), Role: role},
			}}, "failed to record role")
		}
	}
	if view.Removed(c.id.ID) {
		if err := c.group.TransferLeadership(ctx, ""); err != nil {
			c.log.Warn().Err(err).Msg("removed leader failed to transfer leadership")
		}
	}
}

func roleOf(r raftgroup.Role) clusterpb.Role {
	switch r {
	case raftgroup.Voter:
		return clusterpb.Role_ROLE_VOTER
	case raftgroup.Standby:
		return clusterpb.Role_ROLE_STANDBY
	default:
		return clusterpb.Role_ROLE_OBSERVER
	}
}

func groupRole(r clusterpb.Role) raftgroup.Role {
	switch r {
	case clusterpb.Role_ROLE_VOTER:
		return raftgroup.Voter
	case clusterpb.Role_ROLE_STANDBY:
		return raftgroup.Standby
	default:
		return raftgroup.Observer
	}
}

// reconcileKeys ensures that every voter has the CA keys.
func (c *Cluster) reconcileKeys(ctx context.Context, keyed map[state.NodeID]bool) {
	for _, m := range c.group.Members() {
		id := state.NodeID(m.ID)
		if m.Role != raftgroup.Voter {
			delete(keyed, id)
		}
		if m.Role != raftgroup.Voter || keyed[id] || ctx.Err() != nil {
			continue
		}
		if err := c.sendCAKeys(ctx, id); err != nil {
			c.log.Debug().Err(err).Str("peer", string(id)).Msg("failed to send CA keys")
			continue
		}
		keyed[id] = true
	}
}

// reconcileEvents nominates this node, a live voter, to bootstrap the events group,
// unless one was already chosen.
func (c *Cluster) reconcileEvents(ctx context.Context) {
	if c.View().EventsBootstrapNode() == "" {
		c.proposeOwn(ctx, &clusterpb.Command{Op: &clusterpb.Command_BootstrapEvents{
			BootstrapEvents: &clusterpb.BootstrapEvents{Node: string(c.id.ID)},
		}}, "failed to choose a node to bootstrap the events group")
	}
}

// beforeChange runs on the leader before a role change. A node must have the CA keys
// before it becomes a voter, or losing the other voters would lose the keys.
func (c *Cluster) beforeChange(ctx context.Context, change raftgroup.Change) error {
	if change.To != raftgroup.Voter {
		return nil
	}
	if err := c.sendCAKeys(ctx, state.NodeID(change.Server.ID)); err != nil {
		return fmt.Errorf("send CA keys: %w", err)
	}
	return nil
}

// afterChange wakes the reconciler to record the new role.
func (c *Cluster) afterChange(context.Context, raftgroup.Change) { wake.Up(c.reconcile) }
