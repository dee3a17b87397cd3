package broker

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/internal/fsync"
	"github.com/covey-dev/covey/internal/integrity"
)

// bootstrapFile makes a node bootstrap the group even though the cluster originally
// chose another node.
const bootstrapFile = "bootstrap"

// RecoverConfig configures recovery of the events group after a permanent loss of
// quorum. The daemon must be stopped.
type RecoverConfig struct {
	// Dir is the group's directory, and MarkFile its mark; see raftgroup.Config.
	Dir, MarkFile string
	// Self is this node, with its peer address.
	Self raftgroup.Server
	// Alone means that the cluster has no other node. Only then is a damaged replica
	// salvaged.
	Alone bool
	// Backup is the path to which Dir is copied first. It must not exist.
	Backup string
	// DryRun only checks the replica and reports what a salvage would keep.
	DryRun bool
	Logger zerolog.Logger
}

// Recovered describes the replica that a recovery found.
type Recovered struct {
	// Log is zero if the node has no intact replica.
	Log raftgroup.RecoverReport
	// Salvaged is nil unless the replica was damaged.
	Salvaged *raftlog.Salvaged
}

// Recover makes this node the only voter in the events group. If the node has no event
// data, the group starts empty.
func Recover(ctx context.Context, cfg RecoverConfig) (out Recovered, _ error) {
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return out, fmt.Errorf("recover events: %w", err)
	}
	if isRestored(cfg.Dir) { // its first start makes it the only voter
		return out, nil
	}
	if !cfg.DryRun { // first, because a recovery may be interrupted
		if err := markSkip(cfg.Dir); err != nil {
			return out, fmt.Errorf("recover events: %w", err)
		}
	}
	path := filepath.Join(cfg.Dir, stateFile)
	m, err := OpenStore(cfg.Dir)
	var damage error
	if cfg.Alone && errors.Is(err, integrity.ErrDamaged) {
		damage = err
		if cfg.DryRun {
			out.Salvaged, err = raftgroup.Salvage(ctx, cfg.group(nil), 0, damage)
			return out, err
		}
		if err = fsync.Rename(path, integrity.AsidePath(path)); err == nil {
			m, err = store.Open(path)
		}
	}
	if err != nil {
		return out, fmt.Errorf("recover events: %w", err)
	}
	group := cfg.group(replica{store: m, onApplied: func([]*eventspb.Txn, []*eventspb.TxnResult) {}})
	err = damage
	if err == nil {
		err = recoverIntact(ctx, group, &out.Log)
	}
	if cfg.Alone && errors.Is(err, integrity.ErrDamaged) {
		out.Salvaged, err = raftgroup.Salvage(ctx, group, group.DiskFSM.Applied(), err)
	}
	if err := errors.Join(err, m.Close()); err != nil {
		return out, fmt.Errorf("recover events: %w", err)
	}
	return out, nil
}

// OpenStore opens the event store in a stopped node's group directory. The caller must close it.
func OpenStore(dir string) (*store.Store, error) {
	if err := raftgroup.RemoveScratch(dir); err != nil {
		return nil, err
	}
	return store.Open(filepath.Join(dir, stateFile))
}

func recoverIntact(ctx context.Context, group raftgroup.RecoverConfig, log *raftgroup.RecoverReport) error {
	report, err := raftgroup.Recover(ctx, group)
	if err == nil {
		*log = *report
	}
	switch {
	case !errors.Is(err, raftgroup.ErrEmpty):
		return err
	case group.DryRun:
		group.Logger.Warn().Msg("no local event store: queues, streams, buckets and tables will start empty")
		return nil
	}
	// An earlier repair may have left a term, which would prevent the bootstrap.
	files, err := os.ReadDir(group.Dir)
	for _, f := range files {
		err = errors.Join(err, filetree.Remove(filepath.Join(group.Dir, f.Name())))
	}
	if err := errors.Join(err, filetree.Remove(group.MarkFile), markSkip(group.Dir)); err != nil {
		return err
	}
	return fsync.WriteFile(filepath.Join(group.Dir, bootstrapFile), nil)
}

func (c *RecoverConfig) group(state raftlog.DiskFSM) raftgroup.RecoverConfig {
	return raftgroup.RecoverConfig{
		Dir: c.Dir, MarkFile: c.MarkFile, ID: c.Self.ID, Advertise: c.Self.Addr, Voters: []raftgroup.Server{c.Self},
		SegmentedLog: true, DiskFSM: state, DryRun: c.DryRun, Backup: c.Backup, Logger: c.Logger,
	}
}
