package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
)

// tokenAddresses limits the addresses in a join token, so that it stays short enough to
// paste.
const tokenAddresses = 5

// CreateJoinToken creates a join token that is valid for ttl and admits up to uses
// machines (0 means unlimited). The cluster stores only a hash of its secret.
func (c *Cluster) CreateJoinToken(ctx context.Context, ttl time.Duration, uses int) (string, error) {
	if ttl <= 0 || uses < 0 {
		return "", fmt.Errorf("create join token: ttl %v or uses %d is out of range", ttl, uses)
	}
	token, command := newJoinToken(c.creds.Authority(), c.joinAddresses(), c.clock.Now().Add(ttl), uses)
	if err := c.do(ctx, command); err != nil {
		return "", fmt.Errorf("create join token: %w", err)
	}
	return token, nil
}

// joinAddresses returns the peer addresses of this node and a few others.
func (c *Cluster) joinAddresses() []string {
	addresses := []string{c.peerAddress}
	for _, m := range c.seedMembers() {
		if a := m.GetPeerAddress(); a != "" && a != c.peerAddress && len(addresses) < tokenAddresses {
			addresses = append(addresses, a)
		}
	}
	return addresses
}

// SetDraining excludes a member from placement or includes it again. A draining voter
// is demoted once another member can replace it.
func (c *Cluster) SetDraining(ctx context.Context, node state.NodeID, draining bool) error {
	err := c.do(ctx, &clusterpb.Command{Op: &clusterpb.Command_SetDraining{
		SetDraining: &clusterpb.SetDraining{Id: string(node), Draining: draining},
	}})
	if err != nil {
		return fmt.Errorf("set draining of node %s: %w", node, err)
	}
	return nil
}

// RemoveMember removes a node permanently. Its ID is retired, its connections are
// closed, and all nodes reject it from then on. Removing a voter fails unless a
// majority of the remaining voters is alive.
func (c *Cluster) RemoveMember(ctx context.Context, node state.NodeID) error {
	err := c.checkRemoval(node)
	if err == nil {
		err = c.do(ctx, &clusterpb.Command{Op: &clusterpb.Command_RemoveMember{
			RemoveMember: &clusterpb.RemoveMember{Id: string(node)},
		}})
	}
	if err != nil {
		return fmt.Errorf("remove node %s: %w", node, err)
	}
	return nil
}

// checkRemoval stops an operator from destroying the quorum. Liveness comes from
// gossip, which is accurate enough for a safety check.
func (c *Cluster) checkRemoval(node state.NodeID) error {
	voter, left, alive := false, 0, 0
	for _, p := range c.Peers() {
		switch {
		case p.Role != clusterpb.Role_ROLE_VOTER:
		case p.ID == node:
			voter = true
		default:
			left++
			if p.Alive {
				alive++
			}
		}
	}
	if voter && alive <= left/2 {
		return fmt.Errorf("%d of %d other voters are alive: %w", alive, left, ErrWouldLoseQuorum)
	}
	return nil
}

// Leave removes this node from the cluster permanently. It drains the node, waits until
// it is no longer a voter, and removes it; Run then returns ErrRemoved. If ctx is done
// before a replacement voter is found, the node remains a draining member.
func (c *Cluster) Leave(ctx context.Context) error {
	if err := c.SetDraining(ctx, c.id.ID, true); err != nil {
		return fmt.Errorf("leave cluster: %w", err)
	}
	delay := backoff.New(c.cfg.Timings.Retry, c.cfg.Timings.RetryMax)
	for c.group.RoleOf(raftgroup.NodeID(c.id.ID)) == raftgroup.Voter || c.isVoter() {
		if !delay.Wait(ctx) {
			return fmt.Errorf("leave cluster: no other node can replace this voter: %w", ctx.Err())
		}
	}
	if err := c.RemoveMember(ctx, c.id.ID); err != nil {
		return fmt.Errorf("leave cluster: %w", err)
	}
	return nil
}

// isVoter reports whether the replicated state lists this node as a voter.
func (c *Cluster) isVoter() bool {
	m := c.View().Member(c.id.ID)
	return m != nil && m.Role == clusterpb.Role_ROLE_VOTER
}

// do proposes a command and turns a refusal into an error.
func (c *Cluster) do(ctx context.Context, command *clusterpb.Command) error {
	result, err := c.Propose(ctx, command)
	if err != nil {
		return err
	}
	return state.Refused(result)
}

// Status describes the cluster as this node sees it.
type Status struct {
	Cluster state.ClusterID
	Node    state.NodeID
	Role    clusterpb.Role
	// Leader is empty if no leader is known.
	Leader state.NodeID
	// Members, Voters and Standbys are counted from the replicated state. Alive and
	// VotersAlive count the members and voters that gossip considers alive.
	Members, Alive, Voters, VotersAlive, Standbys int
	// Index is the last log index applied on this node.
	Index state.Index
	Raft  raftgroup.Stats
	// FeatureLevel is the cluster's feature level.
	FeatureLevel uint32
	// ClockOffset is how far this node's clock is behind its peers.
	ClockOffset time.Duration
	// CertificateExpires is when this node's current certificate expires.
	CertificateExpires time.Time
	// Halted is the reason this node stopped applying the log, or nil.
	Halted error
}

// Status returns the current status without blocking.
func (c *Cluster) Status() Status {
	position, _ := c.fsm.Position()
	s := Status{
		Cluster: c.id.Cluster, Node: c.id.ID, Leader: c.Leader(), Index: position,
		Raft: c.group.Stats(), FeatureLevel: c.View().FeatureLevel(), ClockOffset: c.ClockOffset(),
		CertificateExpires: c.creds.Identity().Expires(), Halted: c.fsm.Halted(),
	}
	for _, p := range c.Peers() {
		s.Members++
		if p.Alive {
			s.Alive++
		}
		switch p.Role {
		case clusterpb.Role_ROLE_VOTER:
			s.Voters++
			if p.Alive {
				s.VotersAlive++
			}
		case clusterpb.Role_ROLE_STANDBY:
			s.Standbys++
		}
		if p.Self {
			s.Role = p.Role
		}
	}
	return s
}

// Quorum reports whether a leader is known. Writes require one.
func (s *Status) Quorum() bool { return s.Leader != "" }

// Halted returns the reason this node stopped applying the log, or nil. A halted node
// serves reads from its last state and should not be sent new work.
func (c *Cluster) Halted() error { return c.fsm.Halted() }
