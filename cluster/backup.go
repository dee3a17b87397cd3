package cluster

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"
	"google.golang.org/grpc"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/peernet"
	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/internal/integrity"
)

// Backup writes a consistent snapshot of the state to w and returns the view it wrote.
// The backup contains neither the CA key nor the key that encrypts secrets.
func (c *Cluster) Backup(ctx context.Context, w io.Writer) (*state.View, error) {
	view, err := c.Consistent(ctx)
	if err != nil {
		return nil, fmt.Errorf("back up state: %w", err)
	}
	if err := view.Snapshot(w); err != nil {
		return nil, fmt.Errorf("back up state: %w", err)
	}
	return view, nil
}

// RecoverReport describes what Recover did, or would do in a dry run.
type RecoverReport struct {
	raftgroup.RecoverReport
	// Removed lists the other members of the old Raft configuration. Their IDs are
	// barred. Survivors must be wiped and rejoin, because their logs may have
	// diverged.
	Removed []state.NodeID
	// HasKeys is set if this node has the CA key and the sealing key.
	HasKeys bool
	// Salvaged lists the damaged replicas that were rebuilt, on a cluster's only node.
	Salvaged []*raftlog.Salvaged
	// View is the recovered state, or nil after a salvage. A dry run does not replay the log,
	// so it has what this node had applied.
	View *state.View `json:"-"`
}

// Recover makes this node the only voter of a cluster that has permanently lost its
// other voters. Run it on the survivor with the longest log, with the daemon stopped.
// It backs up the Raft directory first.
//
// Every command in the local log becomes committed, even if the lost majority never
// accepted it. Observers detect the recovery and adopt this node's state.
func Recover(ctx context.Context, cfg Config, dryRun bool) (*RecoverReport, error) {
	report, err := recoverDir(ctx, cfg, dryRun)
	if err != nil {
		return report, fmt.Errorf("recover cluster: %w", err)
	}
	return report, nil
}

func recoverDir(ctx context.Context, cfg Config, dryRun bool) (*RecoverReport, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	dir, err := openDataDir(cfg.DataDir)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	id, err := dir.identity()
	if err != nil {
		return nil, err
	}
	if _, err := dir.peekState(); err != nil {
		return nil, err
	}
	address, err := cfg.Peer.advertisedUnbound()
	if err != nil {
		return nil, err
	}
	self := raftgroup.NodeID(id.ID)
	creds, err := pki.OpenCredentials(dir.file(keysDir))
	if err != nil {
		return nil, err
	}
	// Replay the log into a throwaway state machine.
	scratch, err := os.MkdirTemp(dir.path, "recover-*")
	if err != nil {
		return nil, err
	}
	defer filetree.Remove(scratch)
	machine, err := newFSM(scratch, cfg.Logger)
	if err != nil {
		return nil, err
	}
	defer machine.Close()
	group := raftgroup.RecoverConfig{
		Dir: dir.file(raftDir), MarkFile: GroupMark(dir.path, ControlGroup), ID: self, Advertise: address,
		Voters: []raftgroup.Server{{ID: self, Addr: address}}, FSM: machine,
		Backup: dir.file("raft-backup-" + time.Now().UTC().Format("20060102T150405.000")),
		SkipTo: func(known uint64) uint64 { return clock.SkipTo(cfg.Clock.Now(), known) }, // an index is a revision
		DryRun: dryRun, Logger: cfg.Logger,
	}
	inner, err := raftgroup.Recover(ctx, group)
	if errors.Is(err, integrity.ErrDamaged) {
		return salvage(ctx, dir, filepath.Join(scratch, copyDir), group, err)
	}
	if err != nil {
		return nil, err
	}
	report := &RecoverReport{RecoverReport: *inner, HasKeys: creds.Authority().CanSign()}
	var removals []*clusterpb.Command
	for _, m := range inner.Old {
		if m.ID != self {
			report.Removed = append(report.Removed, state.NodeID(m.ID))
			removals = append(removals, &clusterpb.Command{Op: &clusterpb.Command_RemoveMember{
				RemoveMember: &clusterpb.RemoveMember{Id: string(m.ID)},
			}})
		}
	}
	report.View = machine.View()
	if dryRun {
		report.View = appliedView(dir, filepath.Join(scratch, copyDir), cfg.Logger)
		return report, nil
	}
	// The new epoch tells observers that their log indexes are no longer valid.
	return report, errors.Join(dir.setPending(removals), dir.setEpoch(uuid.NewString()),
		filetree.Remove(dir.file(copyDir)), filetree.Remove(dir.file(removedFile)))
}

// appliedView reads the local copy of the state by way of a scratch directory. It returns nil if
// that copy is unusable, which a recovery does not need.
func appliedView(dir *dataDir, scratch string, log zerolog.Logger) *state.View {
	if os.CopyFS(scratch, os.DirFS(dir.file(copyDir))) != nil {
		return nil
	}
	local, err := newFSM(scratch, log)
	if err != nil {
		return nil
	}
	defer local.Close()
	return local.View()
}

// salvage rebuilds a damaged control group from the local copy of the state and what is left
// of the log. It refuses if the cluster has other permanent nodes, because they have better copies.
func salvage(ctx context.Context, dir *dataDir, scratch string, group raftgroup.RecoverConfig, damage error) (*RecoverReport, error) {
	// The members are known only after the replay, so try it on a copy first.
	if err := os.CopyFS(scratch, os.DirFS(dir.file(copyDir))); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, errors.Join(damage, err)
	}
	trial := group
	trial.DryRun = true
	salvaged, view, err := salvageInto(ctx, scratch, trial, damage)
	if err != nil {
		return nil, err
	}
	if len(view.PermanentMembers()) != 1 || view.Member(state.NodeID(group.ID)) == nil {
		return nil, damage
	}
	// The salvaged state may end before another node joined.
	for _, p := range dir.peers() {
		if p.ID != state.NodeID(group.ID) && !view.Removed(p.ID) {
			return nil, fmt.Errorf("%w; %s lists node %s, which may have a better copy", damage, dir.file(peersFile), p.ID)
		}
	}
	if !group.DryRun {
		// Ephemeral nodes may have applied entries that are now lost.
		if err := dir.setEpoch(uuid.NewString()); err != nil {
			return nil, err
		}
		if salvaged, _, err = salvageInto(ctx, dir.file(copyDir), group, damage); err != nil {
			return nil, err
		}
	}
	report := &RecoverReport{Salvaged: []*raftlog.Salvaged{salvaged}}
	report.New = []raftgroup.Member{{ID: group.ID, Addr: group.Advertise, Role: raftgroup.Voter}}
	report.Snapshot = salvaged.Kept
	if !group.DryRun {
		report.Backup = group.Backup
		report.Done = true
	}
	return report, nil
}

// salvageInto salvages the group on top of the state in stateDir, and returns the result.
func salvageInto(ctx context.Context, stateDir string, group raftgroup.RecoverConfig, damage error) (*raftlog.Salvaged, *state.View, error) {
	local, err := newFSM(stateDir, group.Logger)
	if err != nil {
		return nil, nil, errors.Join(damage, err)
	}
	group.FSM = local
	position, _ := local.Position()
	salvaged, err := raftgroup.Salvage(ctx, group, raftgroup.Index(position), damage)
	return salvaged, local.View(), errors.Join(err, local.Halted(), local.Close())
}

// Survivors connects a stopped node to the other members of a view. The caller must call end.
func Survivors(cfg Config, view *state.View) (conn func(context.Context, state.NodeID) (*grpc.ClientConn, error), end func() error, _ error) {
	creds, err := pki.OpenCredentials(filepath.Join(cfg.DataDir, keysDir))
	if err != nil {
		return nil, nil, err
	}
	l, err := cfg.listenPeer()
	if err != nil {
		return nil, nil, fmt.Errorf("bind peer port: %w", err)
	}
	mux, err := peernet.NewMux(peernet.MuxConfig{
		Listener: l, TLS: func() *tls.Config { return creds.TLS(time.Now) }, Dial: cfg.Dial, Logger: zerolog.Nop(),
		Identify: func(leaf *x509.Certificate) (raftgroup.NodeID, error) {
			node, err := creds.Identify(leaf)
			return raftgroup.NodeID(node), err
		},
	})
	if err != nil {
		return nil, nil, errors.Join(err, l.Close())
	}
	conns := newConnections(func(ctx context.Context, id state.NodeID) (net.Conn, error) {
		return mux.Dial(ctx, view.Member(id).PeerAddress, rpcProto, raftgroup.NodeID(id))
	})
	// A node that is taken for dead loses its vote and its data, so a slow one gets more time than usual.
	patiently := func(ctx context.Context, id state.NodeID) (*grpc.ClientConn, error) {
		ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
		defer cancel()
		for {
			began := time.Now()
			conn, err := conns.ready(ctx, id)
			refused := time.Since(began) < readyTimeout
			if err == nil || refused || ctx.Err() != nil {
				return conn, err
			}
		}
	}
	return patiently, func() error { return errors.Join(conns.Close(), mux.Close()) }, nil
}
