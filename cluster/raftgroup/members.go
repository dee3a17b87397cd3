package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/covey-dev/covey/cluster/peernet"
	"github.com/covey-dev/covey/cluster/raftlog"
)

// NodeID is a node's permanent ID.
type NodeID = peernet.NodeID

// Index is a position in a group's log.
type Index = raftlog.Index

// Role is a node's role in a group.
type Role uint8

// The roles. An observer is not a Raft member and follows the feed instead.
const (
	Observer Role = iota
	Standby
	Voter
)

// String returns the role's name in lower case.
func (r Role) String() string {
	switch r {
	case Observer:
		return "observer"
	case Standby:
		return "standby"
	case Voter:
		return "voter"
	default:
		return fmt.Sprintf("role(%d)", uint8(r))
	}
}

// Server describes a node that may hold a role. Servers come from the replicated state,
// never from gossip.
type Server struct {
	// ID identifies the node.
	ID NodeID
	// Addr is the node's peer address, host:port.
	Addr string
	// Avoid marks a draining or leaving node. It keeps its role only until a healthy
	// node can replace it.
	Avoid bool
	// NeverVote goes with Avoid. The node does not count towards the number of voters either.
	NeverVote bool
	// Recorded is the node's role in the replicated state. See Config.Mirror.
	Recorded Role
	// Zone names the nodes that may fail together. Votes spread over zones. A node without one
	// may be in any of them.
	Zone string
	// WrongClock makes a leader hand over to a healthy voter without the mark, if there is
	// one.
	WrongClock bool
}

// Change describes a change to a node's role.
type Change struct {
	Server Server
	From   Role
	To     Role
}

// Member is a server in the group's Raft configuration.
type Member struct {
	ID   NodeID
	Addr string
	Role Role
}

// Members returns the servers in this node's latest Raft configuration, which excludes
// observers.
func (g *Group) Members() []Member {
	if g.raft == nil {
		return nil // called by the address provider during Open
	}
	return members(g.raft.GetConfiguration().Configuration())
}

// Voters returns the voters in this node's latest configuration.
func (g *Group) Voters() []NodeID {
	var ids []NodeID
	for _, m := range g.Members() {
		if m.Role == Voter {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// RoleOf returns a node's role in this node's latest configuration.
func (g *Group) RoleOf(id NodeID) Role {
	for _, m := range g.Members() {
		if m.ID == id {
			return m.Role
		}
	}
	return Observer
}

// AddStandby adds a standby or updates a member's address. It never demotes a voter.
// All role changes work only on the leader, are serialized, and block until committed.
func (g *Group) AddStandby(ctx context.Context, s Server) error {
	return g.changeRole(ctx, s, max(Standby, g.RoleOf(s.ID)), func(wait time.Duration) raft.IndexFuture {
		return g.raft.AddNonvoter(raft.ServerID(s.ID), joinAddr(s.ID, s.Addr), 0, wait)
	})
}

// AddVoter promotes a node or updates a voter's address. The node should be an
// up-to-date standby, because a lagging voter cannot help commit.
func (g *Group) AddVoter(ctx context.Context, s Server) error {
	return g.changeRole(ctx, s, Voter, func(wait time.Duration) raft.IndexFuture {
		return g.raft.AddVoter(raft.ServerID(s.ID), joinAddr(s.ID, s.Addr), 0, wait)
	})
}

// Demote turns a voter into a standby.
func (g *Group) Demote(ctx context.Context, id NodeID) error {
	if g.RoleOf(id) != Voter {
		return nil
	}
	return g.changeRole(ctx, g.server(id), Standby, func(wait time.Duration) raft.IndexFuture {
		return g.raft.DemoteVoter(raft.ServerID(id), 0, wait)
	})
}

// Remove removes a node from the Raft configuration. A leader cannot remove itself and
// must transfer leadership first.
func (g *Group) Remove(ctx context.Context, id NodeID) error {
	if g.RoleOf(id) == Observer {
		return nil
	}
	if id == g.cfg.ID {
		return fmt.Errorf("remove %s from %s: a leader cannot remove itself", id, g.cfg.Name)
	}
	return g.changeRole(ctx, g.server(id), Observer, func(wait time.Duration) raft.IndexFuture {
		return g.raft.RemoveServer(raft.ServerID(id), 0, wait)
	})
}

// server returns the Server for id, with its address if known.
func (g *Group) server(id NodeID) Server {
	addr, _ := g.addresses.lookup(id)
	return Server{ID: id, Addr: addr}
}

// changeRole performs one role change and counts its result.
func (g *Group) changeRole(ctx context.Context, s Server, to Role, submit func(time.Duration) raft.IndexFuture) error {
	change := Change{Server: s, From: g.RoleOf(s.ID), To: to}
	err := g.changeOnce(ctx, change, submit)
	result := "ok"
	if err != nil {
		result = "failed"
		err = fmt.Errorf("make %s a %s of %s: %w", s.ID, to, g.cfg.Name, err)
	}
	g.metrics.changes.WithLabelValues(result).Inc()
	return err
}

// changeOnce runs a change and its hooks while holding g.change, so the hooks are
// serialized too.
func (g *Group) changeOnce(ctx context.Context, change Change, submit func(time.Duration) raft.IndexFuture) error {
	if g.raft.State() != raft.Leader {
		return g.notLeader()
	}
	select {
	case g.change <- struct{}{}:
		defer func() { <-g.change }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if role := g.RoleOf(change.Server.ID); role != change.From {
		// A member that was removed for repair must not get its vote back by accident.
		return fmt.Errorf("its role has changed to %s", role)
	}
	moves := change.From != change.To
	if moves && g.cfg.BeforeChange != nil {
		if err := g.cfg.BeforeChange(ctx, change); err != nil {
			return fmt.Errorf("before the change: %w", err)
		}
	}
	// Raft delays a change until the previous one is committed.
	if err := g.commitChange(ctx, func() error { return submit(g.cfg.Timings.RPC).Error() }); err != nil {
		return err
	}
	if moves {
		g.log.Info().Str("peer", string(change.Server.ID)).Stringer("from", change.From).
			Stringer("to", change.To).Msg("role changed")
		if g.cfg.AfterChange != nil {
			g.cfg.AfterChange(ctx, change)
		}
	}
	return nil
}

// commitChange submits a change of the members or the state, and waits until it commits or ctx is done.
func (g *Group) commitChange(ctx context.Context, submit func() error) error {
	return g.await(ctx, g.system, outcomeUnknown, func() error {
		switch err := submit(); {
		case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrLeadershipTransferInProgress),
			errors.Is(err, raft.ErrRaftShutdown), errors.Is(err, raft.ErrEnqueueTimeout):
			return g.classify(err)
		default:
			return err // nil, or the change itself is invalid
		}
	})
}

// TransferLeadership transfers leadership to the given voter, or to the most up-to-date
// one if to is empty, and waits for the transfer. It is safe to retry.
func (g *Group) TransferLeadership(ctx context.Context, to NodeID) error {
	err := g.transfer(ctx, to)
	if err != nil {
		return fmt.Errorf("transfer leadership of %s: %w", g.cfg.Name, err)
	}
	return nil
}

// transfer is TransferLeadership without the error wrapping.
func (g *Group) transfer(ctx context.Context, to NodeID) error {
	if g.raft.State() != raft.Leader {
		return g.notLeader()
	}
	return g.await(ctx, g.system, unchanged, func() error {
		g.transport.transferTerm.Store(g.raft.CurrentTerm())
		return g.transfers.run(func() error {
			if to == "" {
				return g.raft.LeadershipTransfer().Error()
			}
			addr, _ := g.addresses.lookup(to)
			return g.raft.LeadershipTransferToServer(raft.ServerID(to), raft.ServerAddress(addr)).Error()
		})
	})
}
