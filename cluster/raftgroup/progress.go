package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/errdefs"
)

// stallSamples is how many health checks in a row must find no progress for a replica to be stuck.
const stallSamples = 5

// Stall decides whether a replica is stuck: it lacks committed entries, and applies none. It counts samples
// instead of measuring time, so a suspended process is not stuck, and neither is a replica that
// loses its quorum just after a commit. One goroutine observes, and any may call Err.
type Stall struct {
	applied, committed Index // at the last sample that counted
	misses             atomic.Int32
	err                atomic.Pointer[error]
}

// Observe records a sample. Take one each Timings.Health, while there is news of what is committed.
// A stuck replica recovers only once it has all that it missed, which may end with a revocation.
func (s *Stall) Observe(applied, committed Index) {
	switch {
	case applied >= s.committed:
		s.Reset()
	case applied == s.applied:
		s.misses.Add(1)
	case s.Err() == nil:
		s.misses.Store(0)
	default: // it is catching up, and might never reach a moving goal
		committed = s.committed
	}
	s.applied = applied
	s.committed = max(s.committed, committed)
	if s.misses.Load() >= stallSamples {
		s.err.Store(new(errdefs.WithRemedy(
			fmt.Errorf("it is stuck at entry %d, although entry %d is committed", applied, s.committed),
			"check its disk, its log and its link to the leader, and restart it; if that does not help, replace the node")))
	}
}

// Reset forgets all samples.
func (s *Stall) Reset() {
	s.committed = 0
	s.misses.Store(0)
	s.err.Store(nil)
}

// Err describes the stall, or returns nil. It does not block.
func (s *Stall) Err() error {
	if err := s.err.Load(); err != nil {
		return *err
	}
	return nil
}

// Halted returns the reason this member stopped applying entries for good, or nil. A halted
// member can only serve reads.
func (g *Group) Halted() error {
	if g.disk != nil {
		return g.disk.Err()
	}
	if fsm, ok := g.cfg.FSM.(interface{ Halted() error }); ok {
		return fsm.Halted()
	}
	return nil
}

// Stuck returns why this member does not apply what a quorum has committed, or nil. It does not block.
func (g *Group) Stuck() error {
	if err := g.Halted(); err != nil {
		return err
	}
	if g.conflictAt.Load() != 0 {
		return errdefs.WithRemedy(ErrConflictingLog, "keep the other voters running; it repairs itself once they have a quorum without it")
	}
	return g.stall.Err()
}

// Waiting reports whether this member is stuck, or has made no progress in the last health check. It does not block.
func (g *Group) Waiting() bool { return g.stall.misses.Load() > 0 || g.Stuck() != nil }

// progressLoop samples this member's progress until ctx is done.
func (g *Group) progressLoop(ctx context.Context) {
	silent := 0
	wasStuck := false
	for backoff.Tick(ctx, g.cfg.Timings.Health) {
		committed := Index(g.raft.CommitIndex())
		applied := g.Applied()
		if g.lastSeen(applied, committed) <= applied { // the rest holds no command
			applied = max(applied, committed)
		}
		// A state that waits for space is stuck only if the leader's does not. When all disks are full, all nodes stay ready.
		hangs := applied < committed && !g.space.Low()
		goal := Index(g.leaderApplied.Swap(0))
		if hangs {
			goal = max(goal, committed)
		}
		switch {
		case goal > 0:
			silent = 0
			g.stall.Observe(applied, goal)
		case silent < stallSamples && !g.IsLeader():
			silent++
		default: // it leads, has no quorum, or is no longer a member
			g.stall.Reset()
		}
		err := g.Stuck()
		if err != nil && !wasStuck {
			g.log.Error().Err(err).Msg("member is stuck")
		} else if err == nil && wasStuck {
			g.log.Info().Msg("member is no longer stuck")
		}
		wasStuck = err != nil
	}
}

// stepDownLoop keeps a stuck member from leading, because it would accept proposals that it
// cannot apply. It runs until ctx is done.
func (g *Group) stepDownLoop(ctx context.Context) {
	blocked := 0
	for backoff.Tick(ctx, g.cfg.Timings.Health) {
		stuck := g.Stuck()
		if stuck == nil || !g.IsLeader() {
			blocked = 0
			continue
		}
		heirs := g.heirs(ctx, func(Server, health) bool { return true })
		if len(heirs) == 0 {
			continue
		}
		err := g.handOver(ctx, heirs[0], "it is stuck")
		if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, errOverloaded) || errors.Is(err, raft.ErrEnqueueTimeout) {
			blocked++
		}
		// A state machine that hangs ends up blocking Raft's main loop, while its heartbeats go on.
		if blocked >= stallSamples && len(heirs) > len(g.Voters())/2 {
			g.watch.Fatal(fmt.Errorf("the leader of the %s group cannot hand over: %w", g.cfg.Name, stuck))
		}
	}
}

// heirs returns the other voters that follow this leader, and that are fit to take over.
func (g *Group) heirs(ctx context.Context, fit func(Server, health) bool) (ids []NodeID) {
	for _, s := range g.otherVoters() {
		if h, err := g.probeOnce(ctx, s.ID); err == nil && h.lastContact >= 0 && fit(s, h) {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

func (g *Group) handOver(ctx context.Context, to NodeID, reason string) error {
	ctx, cancel := context.WithTimeout(ctx, 3*g.cfg.Timings.Election)
	defer cancel()
	g.log.Info().Str("peer", string(to)).Str("reason", reason).Msg("handing over the leadership")
	return g.transfer(ctx, to)
}
