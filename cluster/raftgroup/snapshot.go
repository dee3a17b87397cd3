package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/covey-dev/covey/cluster/raftlog"
)

// snapshotLoop takes a snapshot when enough entries or bytes have accumulated. It also syncs the mark.
func (g *Group) snapshotLoop(ctx context.Context) error {
	tick := time.NewTicker(min(time.Second, g.cfg.Timings.Health))
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		g.file.FlushMark()
		if err := g.maintainLog(ctx); err != nil && ctx.Err() == nil {
			g.log.Warn().Err(err).Msg("snapshot failed")
		}
	}
}

func (g *Group) maintainLog(ctx context.Context) error {
	if g.disk != nil {
		g.measureDisk()
	}
	limits := g.cfg.Limits
	var trimming error
	if g.cfg.SegmentedLog { // a slow member may have caught up, or the disk may have filled
		trimming = g.trim(limits.TrailingBytes / 2)
	}
	entries, bytes := g.applyProgress.SinceSnapshot()
	if entries < limits.SnapshotEntries && bytes < limits.SnapshotBytes {
		return trimming
	}
	return g.Compact(ctx)
}

// Compact takes a snapshot and truncates the log, without blocking reads or writes. It
// does nothing if the newest snapshot is current.
func (g *Group) Compact(ctx context.Context) error {
	select {
	case g.compact <- struct{}{}:
		defer func() { <-g.compact }()
	case <-ctx.Done():
		return ctx.Err()
	}
	return g.await(ctx, g.system, unchanged, func() error {
		if err := g.raft.Snapshot().Error(); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
			g.metrics.snapshots.WithLabelValues("failed").Inc()
			return fmt.Errorf("compact %s: %w", g.cfg.Name, err)
		}
		g.metrics.snapshots.WithLabelValues("ok").Inc()
		return g.trim(0)
	})
}

// OpenSnapshot opens the newest snapshot and returns its index, or ErrNoSnapshot if
// there is none. If fresh is set, it takes a snapshot first. For a DiskFSM it always
// streams the current state. The caller must close the reader.
func (g *Group) OpenSnapshot(ctx context.Context, fresh bool) (Index, io.ReadCloser, error) {
	if g.disk != nil {
		live, err := raftlog.OpenCopy(ctx, g.cfg.DiskFSM)
		if err != nil {
			return 0, nil, fmt.Errorf("open snapshot of %s: %w", g.cfg.Name, err)
		}
		return live.Index, live, nil
	}
	if fresh {
		if err := g.Compact(ctx); err != nil {
			return 0, nil, err
		}
	}
	meta, err := g.snapshots.Newest()
	if err != nil {
		return 0, nil, fmt.Errorf("open snapshot of %s: %w", g.cfg.Name, err)
	}
	if meta == nil {
		return 0, nil, fmt.Errorf("open snapshot of %s: %w", g.cfg.Name, ErrNoSnapshot)
	}
	_, r, err := g.snapshots.Open(meta.ID)
	if err != nil {
		return 0, nil, fmt.Errorf("open snapshot of %s: %w", g.cfg.Name, err)
	}
	return Index(meta.Index), r, nil
}

// Install replaces the whole group's state with one from OpenSnapshot, to restore a
// backup into a new group. It works only on the leader and blocks, without a timeout of
// its own, until the state is replicated. Proposals in flight fail with
// errdefs.ErrOutcomeUnknown. The state must be valid, because Raft panics if the FSM rejects
// it. A DiskFSM needs Adopt instead. The log continues beyond the index after.
func (g *Group) Install(ctx context.Context, after Index, size int64, r io.Reader) error {
	if g.raft.State() != raft.Leader {
		return fmt.Errorf("install state of %s: %w", g.cfg.Name, g.notLeader())
	}
	meta := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Index: uint64(after), Size: size}
	if err := g.commitChange(ctx, func() error { return g.raft.Restore(meta, r, 0) }); err != nil {
		return fmt.Errorf("install state of %s: %w", g.cfg.Name, err)
	}
	return nil
}

// Adopt creates a group around the existing state of cfg.DiskFSM, with this node as its only voter.
// Call it before Open. It replaces any log, and may be repeated after a crash.
func Adopt(cfg Config) error {
	return raftlog.Adopt(cfg.store(), raft.Server{ID: raft.ServerID(cfg.ID), Address: raft.ServerAddress(cfg.Advertise)})
}
