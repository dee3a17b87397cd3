package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/logadapt"
)

// RecoverConfig configures the recovery of a group that has permanently lost its
// quorum.
type RecoverConfig struct {
	// Dir is the group's directory. The node must be stopped.
	Dir string
	// MarkFile and SegmentedLog are the same as in Config.
	MarkFile     string
	SegmentedLog bool
	// ID and Advertise identify this node.
	ID        NodeID
	Advertise string
	// Voters is the new configuration. It is usually just this node, and the others
	// rejoin later. If it lists several, recover each with the same list.
	Voters []Server
	// FSM is an empty, throwaway state machine. Open the group with a fresh one.
	FSM raftlog.FSM
	// DiskFSM replaces FSM for a group with on-disk state. It remains usable.
	DiskFSM raftlog.DiskFSM
	// SkipTo, if set, returns the index after which the log continues, given the last one that is known.
	// It must not be set for a DiskFSM.
	SkipTo func(known uint64) uint64
	// Backup is the path that Dir is copied to first. It must not exist.
	Backup string
	// DryRun reports what would be done without changing anything.
	DryRun bool
	Logger zerolog.Logger
}

// RecoverReport describes a recovery.
type RecoverReport struct {
	// Snapshot is the index of the newest snapshot; 0 if there is none.
	Snapshot Index
	// First and Last are the log's first and last indexes.
	First, Last Index
	// Term is that of the last entry.
	Term uint64
	// Old is the configuration found, New the one written.
	Old, New []Member
	// Replayed counts the commands after the snapshot. Recovery commits them all,
	// including any that the lost majority never accepted.
	Replayed int
	// Backup is where the old directory was copied.
	Backup string
	// Done is false after a dry run.
	Done bool
}

// Recover backs up a group's directory and forces a new set of voters. It is a last
// resort: it commits every entry in the local log, and causes a split brain if part of
// the old group is still running.
func Recover(ctx context.Context, cfg RecoverConfig) (*RecoverReport, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	report, err := cfg.inspect()
	if err != nil || cfg.DryRun {
		return report, err
	}
	if err := raftlog.CopyDir(ctx, cfg.Dir, cfg.Backup); err != nil {
		return report, fmt.Errorf("recover: back up %s: %w", cfg.Dir, err)
	}
	report.Backup = cfg.Backup
	if err := cfg.rewrite(); err != nil {
		return report, err
	}
	report.Done = true
	return report, nil
}

// Salvage is raftlog.Salvage for a directory that Recover has found damaged.
func Salvage(ctx context.Context, cfg RecoverConfig, applied Index, cause error) (*raftlog.Salvaged, error) {
	return raftlog.Salvage(ctx, raftlog.SalvageConfig{
		Config: cfg.store(), FSM: cfg.FSM, Backup: cfg.Backup, DryRun: cfg.DryRun, SkipTo: cfg.SkipTo,
		Self: raft.Server{ID: raft.ServerID(cfg.ID), Address: raft.ServerAddress(cfg.Advertise)},
	}, applied, cause)
}

// validate reports every problem.
func (c *RecoverConfig) validate() error {
	var errs errdefs.Problems
	errs.Check(c.Dir != "", "Dir is empty")
	errs.Check(c.ID != "", "ID is empty")
	errs.Check(c.DryRun || (c.FSM != nil) != (c.DiskFSM != nil), "exactly one of FSM and DiskFSM must be set")
	errs.Check(c.DryRun || c.Backup != "", "Backup is empty")
	errs.Check(len(c.Voters)%2 == 1, "Voters must have an odd length")
	errs.Check(slices.ContainsFunc(c.Voters, func(s Server) bool { return s.ID == c.ID }),
		"Voters does not include this node")
	errs.Check(!slices.ContainsFunc(c.Voters, func(s Server) bool { return s.Addr == "" }),
		"Voters includes a node without an address")
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("recover: %w", err)
	}
	return nil
}

// inspect locks and checks the directory as a start would.
func (c *RecoverConfig) inspect() (*RecoverReport, error) {
	if _, err := os.Stat(raftlog.MarkPath(c.MarkFile, c.Dir)); err != nil && !raftlog.HasState(c.Dir) {
		return nil, fmt.Errorf("recover %s: %w", c.Dir, ErrEmpty)
	}
	logs, err := c.open()
	if err != nil {
		return nil, err
	}
	defer logs.Close()
	report := &RecoverReport{}
	for _, s := range c.Voters {
		report.New = append(report.New, Member{ID: s.ID, Addr: s.Addr, Role: Voter})
	}
	meta, err := logs.Snapshots.Newest()
	if err != nil {
		return nil, fmt.Errorf("recover: %w", err)
	}
	if meta != nil {
		report.Snapshot = Index(meta.Index)
		report.Term = meta.Term
		report.Old = members(meta.Configuration)
	}
	first, last := logs.Bounds()
	if c.DiskFSM != nil {
		if err := raftlog.NewDiskAdapter(c.DiskFSM, nil).Resume(logs.Snapshots, last); err != nil {
			return nil, fmt.Errorf("recover: %w", err)
		}
	}
	if logs.Synced() < logs.RemovedAt() {
		c.Logger.Warn().Str("dir", c.Dir).Uint64("index", logs.Synced()).Uint64("committed", logs.RemovedAt()).
			Msg("this replica has not caught up since its repair, so recovering from it loses acknowledged writes")
	}
	if last == 0 && meta == nil {
		return nil, fmt.Errorf("recover %s: %w", c.Dir, ErrEmpty)
	}
	report.First = Index(first)
	report.Last = Index(last)
	return report, report.scan(logs)
}

// scan finds the latest configuration, which may precede the snapshot, and counts the
// commands after the snapshot.
func (r *RecoverReport) scan(logs raft.LogStore) error {
	for i := max(r.First, 1); i <= r.Last; i++ {
		var l raft.Log
		err := logs.GetLog(uint64(i), &l)
		if errors.Is(err, raft.ErrLogNotFound) && i <= r.Snapshot {
			continue // gap left by an installed snapshot
		}
		if err != nil {
			return fmt.Errorf("recover: read entry %d: %w", i, err)
		}
		r.Term = max(r.Term, l.Term)
		switch {
		case l.Type == raft.LogConfiguration && (i > r.Snapshot || r.Old == nil):
			r.Old = members(raft.DecodeConfiguration(l.Data))
		case l.Type == raft.LogCommand && i > r.Snapshot:
			r.Replayed++
		}
	}
	return nil
}

// members converts a Raft configuration.
func members(c raft.Configuration) []Member {
	out := make([]Member, 0, len(c.Servers))
	for _, s := range c.Servers {
		role := Standby
		if s.Suffrage == raft.Voter {
			role = Voter
		}
		_, addr := splitAddr(s.Address)
		out = append(out, Member{ID: NodeID(s.ID), Addr: addr, Role: role})
	}
	return out
}

// open opens the stores without Raft.
func (c *RecoverConfig) open() (*raftlog.Store, error) {
	s, err := raftlog.Open(c.store())
	if err != nil {
		return nil, fmt.Errorf("recover: %w", err)
	}
	return s, nil
}

func (c *RecoverConfig) store() raftlog.Config {
	return raftlog.Config{Dir: c.Dir, MarkFile: c.MarkFile, Segmented: c.SegmentedLog, DiskFSM: c.DiskFSM, Logger: c.Logger}
}

// rewrite lets Raft replay everything into one snapshot with the new voters.
func (c *RecoverConfig) rewrite() error {
	logs, err := c.open()
	if err != nil {
		return err
	}
	var snaps raft.SnapshotStore = logs.Snapshots
	if c.SkipTo != nil {
		snaps = skippingSnapshots{snaps, c.SkipTo}
	}
	conf := raft.DefaultConfig()
	conf.LocalID = raft.ServerID(c.ID)
	conf.Logger = logadapt.NewHCLog(c.Logger, "raft")
	var voters raft.Configuration
	for _, s := range c.Voters {
		voters.Servers = append(voters.Servers, raft.Server{
			Suffrage: raft.Voter, ID: raft.ServerID(s.ID), Address: raft.ServerAddress(s.Addr),
		})
	}
	_, transport := raft.NewInmemTransport(raft.ServerAddress(c.Advertise))
	var fsm raft.FSM
	halted := func() error { return nil }
	if c.DiskFSM != nil {
		b := raftlog.NewDiskAdapter(c.DiskFSM, func(write func() error) error { return write() })
		fsm = b
		halted = b.Err
	} else {
		fsm = raftlog.NewAdapter(c.FSM)
	}
	err = raft.RecoverCluster(conf, fsm, logs, logs, snaps, transport, voters)
	if err == nil {
		err = logs.ClearRemovedAt()
	}
	if err := errors.Join(err, halted(), transport.Close(), logs.Close()); err != nil {
		return fmt.Errorf("recover: %w", err)
	}
	return nil
}

// skippingSnapshots moves a new snapshot to a later index.
type skippingSnapshots struct {
	raft.SnapshotStore
	skipTo func(known uint64) uint64
}

// Create implements raft.SnapshotStore.
func (s skippingSnapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, at uint64, t raft.Transport) (raft.SnapshotSink, error) {
	return s.SnapshotStore.Create(v, s.skipTo(index), term, c, at, t)
}
