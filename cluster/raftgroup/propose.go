package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/internal/errdefs"
)

// Propose replicates a client write and returns the local FSM's result and the entry's
// index. It fails unless a majority of the voters has room.
// The package comment explains the errors. If
// ctx is done first, Propose returns errdefs.ErrOutcomeUnknown, and the proposal counts against
// the limit until Raft finishes it.
func (g *Group) Propose(ctx context.Context, data []byte) (any, Index, error) {
	if err := g.admitGrowth(); err != nil {
		g.metrics.proposals.WithLabelValues("disk_low").Inc()
		return nil, 0, err
	}
	return g.propose(ctx, data, g.proposals)
}

// ProposeSystem is like Propose for internal writes, such as removing a node or freeing
// space. It ignores the disk watermark and has its own limit, so that client load
// cannot block the writes that would relieve it.
func (g *Group) ProposeSystem(ctx context.Context, data []byte) (any, Index, error) {
	return g.propose(ctx, data, g.system)
}

// propose calls apply and records metrics.
func (g *Group) propose(ctx context.Context, data []byte, slots chan struct{}) (any, Index, error) {
	start := time.Now()
	result, index, err := g.apply(ctx, data, slots)
	g.metrics.proposals.WithLabelValues(outcome(err)).Inc()
	if err != nil {
		return nil, 0, fmt.Errorf("propose to %s: %w", g.cfg.Name, err)
	}
	g.metrics.commit.Observe(time.Since(start).Seconds())
	return result, index, nil
}

// outcome returns the metric label for err.
func outcome(err error) string {
	switch {
	case err == nil:
		return "ok"
	case errors.Is(err, ErrNotLeader):
		return "not_leader"
	case errors.Is(err, errdefs.ErrOverloaded):
		return "overloaded"
	case errors.Is(err, errdefs.ErrOutcomeUnknown):
		return "unknown"
	default:
		return "refused"
	}
}

// apply validates and submits an entry, then waits until Raft responds or ctx is done.
func (g *Group) apply(ctx context.Context, data []byte, slots chan struct{}) (any, Index, error) {
	if len(data) > g.cfg.Limits.EntryBytes {
		return nil, 0, fmt.Errorf("proposal is %w: %d bytes, limit is %d", errdefs.ErrTooLarge, len(data), g.cfg.Limits.EntryBytes)
	}
	if err := ctx.Err(); err != nil {
		return nil, 0, err
	}
	if g.raft.State() != raft.Leader {
		return nil, 0, g.notLeader()
	}
	var future raft.ApplyFuture
	err := g.await(ctx, slots, outcomeUnknown, func() error {
		future = g.raft.Apply(data, g.cfg.Timings.Election)
		if err := future.Error(); err != nil {
			return g.classify(err)
		}
		return nil
	})
	if err != nil {
		return nil, 0, err
	}
	if h, ok := future.Response().(raftlog.HaltedResult); ok {
		return nil, 0, outcomeUnknown(h.Err)
	}
	return future.Response(), Index(future.Index()), nil
}

func outcomeUnknown(cause error) error { return fmt.Errorf("%w: %w", errdefs.ErrOutcomeUnknown, cause) }

func unchanged(cause error) error { return cause }

// await returns the result of wait, which waits for a Raft future. Those take no context, so wait
// runs in a goroutine. If ctx or the group ends first, await passes the cause through interrupted.
func (g *Group) await(ctx context.Context, slots chan struct{}, interrupted func(error) error, wait func() error) error {
	done := make(chan error, 1)
	if err := g.start(slots, func() { done <- wait() }); err != nil {
		return err
	}
	select {
	case err := <-done:
		return err
	case <-g.ended:
		return interrupted(ErrClosed)
	case <-ctx.Done():
		return interrupted(ctx.Err())
	}
}

// start acquires a slot and runs wait in a goroutine that Close waits for. It returns
// errdefs.ErrOverloaded if no slot is free.
func (g *Group) start(slots chan struct{}, wait func()) error {
	select {
	case slots <- struct{}{}:
	default:
		return errOverloaded
	}
	g.waitsMu.RLock()
	defer g.waitsMu.RUnlock()
	select {
	case <-g.closing:
		<-slots
		return ErrClosed
	default:
	}
	g.waits.Go(func() {
		defer func() { <-slots }()
		wait()
	})
	return nil
}

// classify maps a Raft error to ours, based on whether the entry may have been
// appended.
func (g *Group) classify(err error) error {
	g.exitIfTransferIsStuck(err)
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return g.notLeader()
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return errOverloaded
	case errors.Is(err, raft.ErrRaftShutdown):
		// The entry may have been in flight.
		return outcomeUnknown(ErrClosed)
	default:
		// Leadership was lost, a restore aborted the entry, or the local append failed.
		// A follower may still have it.
		return outcomeUnknown(err)
	}
}

// notLeader returns an error that names the leader to try. After Close it returns
// ErrClosed, because retrying is pointless.
func (g *Group) notLeader() error {
	select {
	case <-g.closing:
		return ErrClosed
	default:
	}
	id, addr := g.Leader()
	if id == g.cfg.ID {
		// Leadership is changing and the next leader is not known yet.
		return &NotLeaderError{}
	}
	return &NotLeaderError{ID: id, Addr: addr}
}

// Leader returns the leader's ID and address, or empty strings if unknown.
func (g *Group) Leader() (NodeID, string) {
	addr, id := g.raft.LeaderWithID()
	return NodeID(id), string(addr)
}

// IsLeader reports whether this node believes it is the leader.
func (g *Group) IsLeader() bool { return g.raft.State() == raft.Leader }
