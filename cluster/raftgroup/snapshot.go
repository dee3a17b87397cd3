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

// copyBacklogFactor is the multiple of SnapshotBytes that the log may grow to while a
// DiskFSM is being copied.
const copyBacklogFactor = 32

// snapshotLoop takes a snapshot when enough entries or bytes have accumulated. Polling
// is cheap: it reads two counters. The loop also syncs the mark.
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
		entries, bytes := g.applyProgress.SinceSnapshot()
		if entries < g.cfg.Limits.SnapshotEntries && bytes < g.cfg.Limits.SnapshotBytes {
			continue
		}
		// A member that is receiving the full state needs the log that follows it.
		// Compacting now would force it to start over, and under load it might never
		// catch up.
		if g.snapshots.Copying() && bytes < copyBacklogFactor*g.cfg.Limits.SnapshotBytes {
			continue
		}
		if err := g.Compact(ctx); err != nil && ctx.Err() == nil {
			g.log.Warn().Err(err).Msg("snapshot failed")
		}
	}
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
	if err := g.setTrailing(); err != nil {
		return fmt.Errorf("compact %s: %w", g.cfg.Name, err)
	}
	return g.await(ctx, g.system, unchanged, func() error {
		if err := g.raft.Snapshot().Error(); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
			g.metrics.snapshots.WithLabelValues("failed").Inc()
			return fmt.Errorf("compact %s: %w", g.cfg.Name, err)
		}
		g.metrics.snapshots.WithLabelValues("ok").Inc()
		return nil
	})
}

// setTrailing converts TrailingBytes to the entry count that Raft expects.
func (g *Group) setTrailing() error {
	first, err := g.store.FirstIndex()
	if err != nil {
		return err
	}
	var (
		keep  uint64
		bytes int64
		entry raft.Log
	)
	for i := g.raft.LastIndex(); i >= max(first, 1) && keep < g.cfg.Limits.TrailingEntries; i-- {
		if err := g.store.GetLog(i, &entry); err != nil {
			break // gap left by an installed snapshot
		}
		if bytes += int64(len(entry.Data)); bytes > g.cfg.Limits.TrailingBytes {
			break
		}
		keep++
	}
	// Keep at least one entry, so that the last term is still known.
	return g.reload(func(c *raft.ReloadableConfig) { c.TrailingLogs = max(keep, 1) })
}

// OpenSnapshot opens the newest snapshot and returns its index, or ErrNoSnapshot if
// there is none. If fresh is set, it takes a snapshot first. For a DiskFSM it always
// streams the current state. The caller must close the reader.
func (g *Group) OpenSnapshot(ctx context.Context, fresh bool) (Index, io.ReadCloser, error) {
	if g.disk != nil {
		index, live, err := g.snapshots.OpenLive()
		if err != nil {
			return 0, nil, fmt.Errorf("open snapshot of %s: %w", g.cfg.Name, err)
		}
		return index, live, nil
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
// it.
func (g *Group) Install(ctx context.Context, size int64, r io.Reader) error {
	if g.raft.State() != raft.Leader {
		return fmt.Errorf("install state of %s: %w", g.cfg.Name, g.notLeader())
	}
	meta := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Size: size}
	if g.disk != nil {
		// Continue the log after the state's applied index, so that new entries are not
		// skipped as already applied.
		index, whole, err := raftlog.PeekIndex(r)
		if err != nil {
			return fmt.Errorf("install state of %s: %w", g.cfg.Name, err)
		}
		meta.Index, r = uint64(index), whole
	}
	if err := g.commitChange(ctx, func() error { return g.raft.Restore(meta, r, 0) }); err != nil {
		return fmt.Errorf("install state of %s: %w", g.cfg.Name, err)
	}
	return nil
}
