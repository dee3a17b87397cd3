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
// With dryRun, nothing changes.
func (g *Group) Release(ctx context.Context, id NodeID, dryRun bool) (Quorum, error) {
	ctx, cancel := g.WhileLed(ctx)
	defer cancel()
	ctx, cancel = context.WithTimeoutCause(ctx, 2*g.cfg.Timings.RPC, ErrNoQuorum)
	defer cancel()
	for refusals := 0; ; {
		left, err := g.release(ctx, id, dryRun)
		if err != nil {
			left = g.askPeers(ctx, query{Release: id, DryRun: dryRun}).Quorum
		}
		if left.Leader != "" {
			refusals++
			if left.Spare() >= 0 || refusals == releaseRefusals {
				return left, nil
			}
		}
		if !backoff.Sleep(ctx, g.cfg.Timings.Heartbeat/5) {
			return Quorum{}, fmt.Errorf("release %s from %s: %w", id, g.cfg.Name, context.Cause(ctx))
		}
	}
}

// release runs on the leader. To release itself, it hands over and leaves the rest to its successor.
func (g *Group) release(ctx context.Context, id NodeID, dryRun bool) (Quorum, error) {
	g.releasing.Lock() // otherwise a node that has just been released could replace another
	defer g.releasing.Unlock()
	healthy, err := g.probeMembers(ctx)
	if err != nil {
		return Quorum{}, err
	}
	isReleased := func(other NodeID) bool { return other == id }
	replace := g.RoleOf(id) == Voter && slices.Contains(healthy, id)
	healthy = slices.DeleteFunc(healthy, isReleased)
	voters := slices.DeleteFunc(g.Voters(), isReleased)
	var staying []NodeID
	for _, s := range g.cfg.Servers() {
		if !s.Avoid && slices.Contains(healthy, s.ID) {
			staying = append(staying, s.ID)
		}
	}
	// A standby gets its vote first, so that the group is never less tolerant in between.
	standby := slices.IndexFunc(staying, func(s NodeID) bool { return !slices.Contains(voters, s) })
	replace = replace && standby >= 0 && len(voters)%2 == 0
	if replace {
		voters = append(voters, staying[standby])
	}
	left := g.quorumOf(voters, healthy)
	if left.Spare() < 0 || dryRun {
		return left, nil
	}
	if replace {
		if err := g.AddVoter(ctx, g.server(staying[standby])); err != nil {
			return Quorum{}, err
		}
	}
	if id != g.cfg.ID {
		return left, g.Demote(ctx, id)
	}
	successors := slices.Concat(staying, healthy)
	next := successors[slices.IndexFunc(successors, func(s NodeID) bool { return slices.Contains(voters, s) })]
	if err := g.TransferLeadership(ctx, next); err != nil {
		return Quorum{}, err
	}
	return Quorum{}, g.notLeader()
}
