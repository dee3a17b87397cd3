package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/state"
)

// tokenAddresses limits the addresses in a join token, so that it stays short enough to
// paste.
const tokenAddresses = 5

// CreateJoinToken creates a join token that is valid for ttl and admits up to uses
// machines (0 means unlimited). The cluster stores only a hash of its secret.
func (c *Cluster) CreateJoinToken(ctx context.Context, ttl time.Duration, uses int) (string, error) {
	return c.createJoinToken(ctx, ttl, uses, false)
}

// CreateEphemeralToken is like CreateJoinToken, but its nodes are ephemeral, and uses limits how
// many of them are members at a time.
func (c *Cluster) CreateEphemeralToken(ctx context.Context, ttl time.Duration, uses int) (string, error) {
	return c.createJoinToken(ctx, ttl, uses, true)
}

func (c *Cluster) createJoinToken(ctx context.Context, ttl time.Duration, uses int, ephemeral bool) (string, error) {
	if ttl <= 0 || uses < 0 {
		return "", fmt.Errorf("create join token: ttl %v or uses %d is out of range", ttl, uses)
	}
	terms := &clusterpb.Token{ExpiresUnixMs: c.clock.Now().Add(ttl).UnixMilli(), Uses: uint32(uses), Ephemeral: ephemeral}
	token, command := newJoinToken(c.Authority(), c.joinAddresses(), terms)
	if err := c.Submit(ctx, command); err != nil {
		return "", fmt.Errorf("create join token: %w", err)
	}
	return token, nil
}

// joinAddresses returns the peer addresses of this node and a few other voters. The node that answers
// a join sees the token, and tells the new node whom to trust.
func (c *Cluster) joinAddresses() []string {
	addresses := []string{c.peerAddress}
	for _, m := range c.seedMembers() {
		a := m.GetPeerAddress()
		other := a != "" && a != c.peerAddress
		if other && c.HasRole(state.NodeID(m.GetId()), query.Voter) && len(addresses) < tokenAddresses {
			addresses = append(addresses, a)
		}
	}
	return addresses
}

// SetDraining excludes a member from placement or includes it again, which also cancels its
// deletion. A draining voter is demoted once another member can replace it.
func (c *Cluster) SetDraining(ctx context.Context, node state.NodeID, draining bool) error {
	err := c.Submit(ctx, &clusterpb.Command{Op: &clusterpb.Command_SetDraining{
		SetDraining: &clusterpb.SetDraining{Id: string(node), Draining: draining},
	}})
	if err != nil {
		return fmt.Errorf("set draining of node %s: %w", node, err)
	}
	return nil
}

// RemoveMember removes a node permanently, without regard to its calls and blobs. First it calls
// [Cluster.Release]. Then the ID is barred, and all nodes reject it. The node's Run returns ErrRemoved.
func (c *Cluster) RemoveMember(ctx context.Context, node state.NodeID) error {
	err := c.Release(ctx, node, false)
	if err == nil {
		err = c.Submit(ctx, removal(node))
	}
	if err != nil && (node != c.id.ID || !errors.Is(err, ErrRemoved)) {
		return fmt.Errorf("remove node %s: %w", node, err)
	}
	return nil
}

// Release moves a node's leadership and vote in every Raft group to other nodes. It fails with
// ErrWouldLoseQuorum if too few of them are healthy. With dryRun, it only checks that.
func (c *Cluster) Release(ctx context.Context, node state.NodeID, dryRun bool) error {
	for name, g := range c.groups.Range {
		switch left, err := g.(*raftgroup.Group).Release(ctx, raftgroup.NodeID(node), dryRun); {
		case err != nil:
			return fmt.Errorf("%w: %w", ErrNoLeader, err)
		case left.Voters == 0:
			return fmt.Errorf("no healthy node that is in service can take over the %s group: %w", name, ErrWouldLoseQuorum)
		case left.Spare() < 0:
			return fmt.Errorf("%d of %d other voters of the %s group are healthy: %w", left.Healthy, left.Voters, name, ErrWouldLoseQuorum)
		}
	}
	return nil
}

// Submit is [Cluster.Propose] for a caller that needs no result. A refusal is an error.
func (c *Cluster) Submit(ctx context.Context, command *clusterpb.Command) error {
	result, err := c.Propose(ctx, command)
	if err != nil {
		return err
	}
	return state.Refused(result)
}
