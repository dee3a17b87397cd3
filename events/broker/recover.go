package broker

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
)

// bootstrapFile makes a node bootstrap the group even though the cluster originally
// chose another node.
const bootstrapFile = "bootstrap"

// RecoverConfig configures recovery of the events group after a permanent loss of
// quorum. The daemon must be stopped.
type RecoverConfig struct {
	// Dir is the group's directory.
	Dir string
	// Self is this node, with its peer address.
	Self raftgroup.Server
	// Backup is the path to which Dir is copied first. It must not exist.
	Backup string
	Logger zerolog.Logger
}

// Recover makes this node the only voter in the events group. It reports whether the
// node had event data. If not, the group starts empty.
func Recover(ctx context.Context, cfg RecoverConfig) (kept bool, err error) {
	if kept, err = hasGroupState(ctx, cfg); err == nil && !kept {
		err = errors.Join(os.MkdirAll(cfg.Dir, 0o700), os.WriteFile(filepath.Join(cfg.Dir, bootstrapFile), nil, 0o600))
	} else if err == nil {
		err = rewriteGroup(ctx, cfg)
	}
	if err != nil {
		return kept, fmt.Errorf("recover events: %w", err)
	}
	return kept, nil
}

// hasGroupState reports whether this node ever received the group's log or a snapshot.
func hasGroupState(ctx context.Context, cfg RecoverConfig) (bool, error) {
	if !raftgroup.HasState(cfg.Dir) {
		return false, nil
	}
	report, err := raftgroup.Recover(ctx, cfg.group(nil))
	if err != nil {
		return false, err
	}
	return report.Last > 0 || report.Snapshot > 0, nil
}

func rewriteGroup(ctx context.Context, cfg RecoverConfig) error {
	m, err := store.Open(filepath.Join(cfg.Dir, stateFile))
	if err != nil {
		return err
	}
	ignore := func([]*eventspb.Txn, []*eventspb.TxnResult) {}
	_, err = raftgroup.Recover(ctx, cfg.group(replica{store: m, onApplied: ignore}))
	return errors.Join(err, m.Close())
}

// group returns the Raft recovery configuration. A nil state selects a dry run.
func (c *RecoverConfig) group(state raftgroup.DiskFSM) raftgroup.RecoverConfig {
	return raftgroup.RecoverConfig{
		Dir: c.Dir, ID: c.Self.ID, Advertise: c.Self.Addr, Voters: []raftgroup.Server{c.Self},
		DiskFSM: state, DryRun: state == nil, Backup: c.Backup, Logger: c.Logger,
	}
}
