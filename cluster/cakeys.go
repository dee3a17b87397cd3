package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/state"
)

// sendCAKeys sends the CA keys to node and waits until it has stored them. It runs on
// a voter.
func (c *Cluster) sendCAKeys(ctx context.Context, node state.NodeID) error {
	keys, ok := c.creds.CAKeys()
	if !ok {
		return fmt.Errorf("this voter has no CA keys to send: %w", ErrTryAnother)
	}
	if m := c.View().Member(node); m == nil {
		return fmt.Errorf("node %s: %w", node, ErrUnknownNode)
	}
	key, kek, err := pki.MarshalCAKeys(keys)
	if err != nil {
		return err
	}
	conn, err := c.conns.get(node)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timings.RPC)
	defer cancel()
	_, err = clusterpb.NewControlServiceClient(conn).StoreCAKeys(ctx, &clusterpb.StoreCAKeysRequest{
		AuthorityKey: key, Kek: kek,
	})
	return fromStatus(err)
}

// storeCAKeys stores the CA keys before this node becomes a voter.
func (c *Cluster) storeCAKeys(keys pki.CAKeys) error {
	c.Authority() // finishing an earlier rotation afterwards would delete a new key
	if err := c.creds.StoreCAKeys(keys); err != nil {
		return err
	}
	c.caKeysAt.Store(new(time.Now()))
	return nil
}

// wipeCAKeys deletes retired keys, and all CA keys once this node is no longer a voter. A
// standby that just received them for its promotion gets a grace period.
func (c *Cluster) wipeCAKeys(ctx context.Context) error {
	grace := c.cfg.Timings.Raft.Stable + 4*c.cfg.Timings.Raft.Reconcile
	tick := time.NewTicker(grace)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		if err := c.creds.DropKEKs(c.View().Retired); err != nil {
			c.log.Error().Err(err).Msg("failed to delete a retired sealing key")
		}
		if !c.wipeDue(grace) {
			continue
		}
		if err := c.creds.WipeCAKeys(); err != nil {
			c.log.Error().Err(err).Msg("failed to wipe CA keys")
			continue
		}
		c.log.Info().Msg("wiped CA keys: node is no longer a voter")
	}
}

// wipeDue reports whether this node should delete its CA keys: both the state and Raft
// say that it is not a voter, another voter exists, and the grace period has passed.
func (c *Cluster) wipeDue(grace time.Duration) bool {
	if _, held := c.creds.CAKeys(); !held || c.dir.bootstrapping() {
		return false
	}
	if time.Since(*c.caKeysAt.Load()) < grace {
		return false
	}
	view := c.View()
	self := view.Member(c.id.ID)
	if self == nil || self.Role == clusterpb.Role_ROLE_VOTER {
		return false
	}
	// A leader stops replicating to a node that it removes, so that node's log may call it a voter for ever.
	removed := self.Role == clusterpb.Role_ROLE_OBSERVER && uint64(view.Index()) > uint64(c.group.LastIndex())
	if !removed && c.group.RoleOf(raftgroup.NodeID(c.id.ID)) == raftgroup.Voter {
		return false
	}
	for _, m := range view.Members() {
		if m.Role == clusterpb.Role_ROLE_VOTER {
			return true
		}
	}
	return false
}
