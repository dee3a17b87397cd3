package raftgroup

import (
	"context"
	"fmt"
	"slices"

	"github.com/covey-dev/covey/internal/backoff"
)

// releaseRefusals is how often Release accepts a refusal before it gives up. A healthy
// voter can miss one probe.
const releaseRefusals = 3

// Release takes a node's leadership and vote, so that the group no longer depends on it.
// Call it before the node leaves Config.Servers, because its peers then stop listening to it.
// It works on any node, and is safe to retry.
//
// It returns the voters that remain. If they have no quorum, the node keeps its vote.
func (g *Group) Release(ctx context.Context, id NodeID) (Quorum, error) {
	ctx, cancel := g.WhileLed(ctx)
	defer cancel()
	ctx, cancel = context.WithTimeoutCause(ctx, 2*g.cfg.Timings.RPC, ErrNoQuorum)
	defer cancel()
	for refusals := 0; ; {
		left, err := g.release(ctx, id)
		if err != nil {
			left = g.askPeers(ctx, query{Release: id}).Quorum
		}
		if left.Leader != "" {
			if refusals++; left.Spare() >= 0 || refusals == releaseRefusals {
				return left, nil
			}
		}
		if !backoff.Sleep(ctx, g.cfg.Timings.Heartbeat/5) {
			return Quorum{}, fmt.Errorf("release %s from %s: %w", id, g.cfg.Name, context.Cause(ctx))
		}
	}
}

// release runs on the leader. To release itself, it hands over and leaves the rest to its successor.
func (g *Group) release(ctx context.Context, id NodeID) (Quorum, error) {
	healthy, err := g.probeMembers(ctx)
	if err != nil {
		return Quorum{}, err
	}
	isReleased := func(other NodeID) bool { return other == id }
	healthy, voters := slices.DeleteFunc(healthy, isReleased), slices.DeleteFunc(g.voters(), isReleased)
	if len(voters) == 0 && len(healthy) > 0 {
		voters = healthy[:1] // the only voter is replaced by a standby
	}
	left := g.quorumOf(voters, healthy)
	switch {
	case left.Spare() < 0:
		return left, nil
	case id != g.cfg.ID:
		return left, g.Demote(ctx, id)
	}
	next := voters[slices.IndexFunc(voters, func(v NodeID) bool { return slices.Contains(healthy, v) })]
	if err := g.AddVoter(ctx, g.server(next)); err != nil {
		return Quorum{}, err
	}
	if err := g.TransferLeadership(ctx, next); err != nil {
		return Quorum{}, err
	}
	return Quorum{}, g.notLeader()
}
