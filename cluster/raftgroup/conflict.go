package raftgroup

import (
	"context"
	"io"

	"github.com/hashicorp/raft"

	"github.com/covey-dev/covey/internal/backoff"
)

// conflictLoop returns ErrConflictingLog once this member needs a repair, and can get one.
//
// Raft keeps a deposed leader's uncommitted entries when it installs a snapshot that ends among them
// (https://github.com/hashicorp/raft/issues/697). The member then refuses all entries, and gets that
// snapshot again and again. See TestConflictingLogIsRepaired.
func (g *Group) conflictLoop(ctx context.Context) error {
	var checked uint64
	for backoff.Tick(ctx, g.cfg.Timings.Health) {
		covered := g.file.Covered()
		if covered == checked {
			continue
		}
		outdated, err := g.outdatedLog()
		if err != nil {
			continue // the log has just changed, or the scrub reports the damage
		}
		if last, _ := g.store.LastIndex(); !outdated || last < covered { // the next entry replaces a shorter log
			checked = covered
			g.conflictAt.Store(0)
			continue
		}
		g.conflictAt.Store(covered)
		// A node that waits in Repair serves no calls, so first make sure that the others have a quorum.
		if g.Quorum(ctx).Spare() < 0 {
			continue
		}
		// The group must not count on this member while its node stops and starts.
		if _, removed := g.cfg.askRemoval(ctx); !removed {
			continue
		}
		if err := g.file.MarkConflicting(); err != nil {
			return err
		}
		return ErrConflictingLog
	}
	return nil
}

// outdatedLog reports whether the log does not lead up to the newest snapshot. Its entries may then
// never have been committed.
func (g *Group) outdatedLog() (bool, error) {
	snapshot, err := g.snapshots.Newest()
	if err != nil || snapshot == nil {
		return false, err
	}
	first, _ := g.store.FirstIndex() // both are in memory
	last, _ := g.store.LastIndex()
	if last < snapshot.Index {
		return true, nil
	}
	var entry raft.Log
	if err := g.store.GetLog(max(first, snapshot.Index), &entry); err != nil {
		return false, err
	}
	if entry.Index == snapshot.Index {
		return entry.Term != snapshot.Term, nil
	}
	return entry.Term < snapshot.Term, nil
}

// refuseRepeat is a handler for transport.serve. It refuses the snapshot that the log conflicts with,
// which makes the leader back off while a repair waits for a quorum.
func (g *Group) refuseRepeat(rpc raft.RPC) func() {
	req, ok := rpc.Command.(*raft.InstallSnapshotRequest)
	if !ok || req.LastLogIndex != g.conflictAt.Load() {
		return nil
	}
	return func() {
		_, _ = io.Copy(io.Discard, rpc.Reader) // the connection would take it for the next request
		rpc.Respond(nil, ErrConflictingLog)
	}
}
