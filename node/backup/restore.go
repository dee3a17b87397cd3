package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/blob/clusterstore"
	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/broker"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/keys"
	"github.com/covey-dev/covey/node/lost"
)

// Restored describes the result of a restore.
type Restored struct {
	// AdminToken is the new cluster's admin token.
	AdminToken string
	// Lost describes the sealed values that were not restored for lack of the key.
	Lost []string
	// Summary lists the blobs that the backup had skipped.
	Summary Summary
}

// RestoreOptions say what to do with a backup's sealing key. If it has one, one of them must be set.
type RestoreOptions struct {
	// Identity is the content of an age key file that decrypts the key.
	Identity []byte
	// WithoutKey gives up the sealed values.
	WithoutKey bool
}

// Restore initializes cfg.DataDir from a backup, as the first node of a new cluster.
// The node and the cluster get new ids. The blobs go to the node's disk or, with blobs.URL,
// to the new cluster's own prefix there. After an error, delete the directory before
// retrying.
func Restore(ctx context.Context, cfg cluster.Config, blobs clusterstore.Config, r io.Reader, opts RestoreOptions) (*Restored, error) {
	if err := os.MkdirAll(cfg.DataDir, 0o700); err != nil {
		return nil, fmt.Errorf("restore: %w", err)
	}
	// Store the blobs before the state, so that an interrupted restore leaves no
	// cluster behind.
	scratch, err := os.CreateTemp(cfg.DataDir, "restore-*")
	if err != nil {
		return nil, fmt.Errorf("restore: %w", err)
	}
	defer func() { _ = errors.Join(scratch.Close(), os.Remove(scratch.Name())) }()
	var ring pki.Keyring
	var contents *Contents
	cfg.NewID = state.ClusterID(uuid.NewString())
	cfg.BlobStore, err = clusterstore.Restore(ctx, blobs, cfg.NewID, func(store *blob.Store) (err error) {
		contents, err = read(r, sink{
			state: scratch, dir: cfg.DataDir,
			key:    func(r io.Reader) (err error) { ring, err = opts.keyring(r); return err },
			events: func(r io.Reader) error { return broker.Restore(cluster.GroupDir(cfg.DataDir, broker.GroupName), r) },
			blob:   func(r io.Reader) (blob.Digest, error) { d, _, err := store.Put(ctx, r); return d, err },
		})
		return err
	})
	if err != nil {
		return nil, err
	}
	if _, err := scratch.Seek(0, io.SeekStart); err != nil {
		return nil, fmt.Errorf("restore state: %w", err)
	}
	result, err := cluster.Restore(ctx, cfg, scratch, ring)
	if err != nil {
		return nil, err
	}
	return &Restored{AdminToken: result.AdminToken, Lost: result.Lost, Summary: contents.Summary}, nil
}

func (o RestoreOptions) keyring(encrypted io.Reader) (pki.Keyring, error) {
	switch {
	case o.Identity != nil:
		return keys.Import(encrypted, o.Identity)
	case o.WithoutKey:
		return nil, nil
	}
	return nil, errors.New("the backup has an encrypted sealing key; give its --identity, or --without-key to lose all secrets and variables")
}

// Recovered describes a recovery.
type Recovered struct {
	*cluster.RecoverReport
	// Lost lists the data that no running node has, and the remaining members that may have it.
	// LostError says why there is no list, if so.
	Lost      wire.LostReport
	LostError string `json:",omitempty"`
	// Running lists the IDs of the other members that respond. Copied counts the blobs that come
	// from the retired ones among them.
	Running []string
	Copied  int
}

// Recover makes this node the only voter after the others are permanently lost; see
// cluster.Recover. The daemon must be stopped. First it copies the blobs that only the nodes have
// which it retires, as far as they are running.
func Recover(ctx context.Context, cfg cluster.Config, blobs clusterstore.Config, dryRun bool) (*Recovered, error) {
	// Check both groups, and copy what is known to be needed, before changing either.
	out := &Recovered{}
	for _, trial := range slices.Compact([]bool{true, dryRun}) {
		var err error
		if out.RecoverReport, err = recoverGroups(ctx, cfg, trial); err != nil {
			return nil, err
		} else if out.View == nil {
			continue
		}
		out.LostError = ""
		if err := out.rescue(ctx, cfg, blobs, dryRun); err != nil && trial && !dryRun && len(out.Running) > 0 {
			return nil, errdefs.WithRemedy(err, "nothing was changed; fix that, or stop the other nodes to give up their data")
		} else if err != nil {
			out.LostError = err.Error()
		}
	}
	return out, nil
}

// rescue copies the blobs that it can, and names the data that is left.
func (r *Recovered) rescue(ctx context.Context, cfg cluster.Config, blobs clusterstore.Config, dryRun bool) error {
	events, err := broker.OpenStore(cluster.GroupDir(cfg.DataDir, broker.GroupName))
	if err != nil {
		return err
	}
	defer events.Close()
	named, err := events.Blobs("", math.MaxInt)
	if err != nil {
		return err
	}
	got, err := clusterstore.Rescue(ctx, cfg, blobs, r.RecoverReport, named, dryRun)
	if r.Running, r.Copied = got.Running, r.Copied+got.Copied; err != nil {
		return err
	}
	r.Lost, err = lost.Names(ctx, r.View, func(_ context.Context, req *eventspb.ReferrersRequest) (*eventspb.ReferrersResponse, error) {
		return events.Referrers(req)
	}, got.Absent)
	var others []string
	for _, m := range r.View.Members() {
		if m.ID != state.NodeID(r.New[0].ID) && !slices.Contains(r.Removed, m.ID) && !slices.Contains(r.Running, string(m.ID)) {
			others = append(others, string(m.ID))
		}
	}
	r.Lost.Unreachable = r.View.NodeNames(others)
	return err
}

func recoverGroups(ctx context.Context, cfg cluster.Config, dryRun bool) (*cluster.RecoverReport, error) {
	ctx, cancel := context.WithTimeout(ctx, recoverTimeout)
	defer cancel()
	report, err := cluster.Recover(ctx, cfg, dryRun)
	if err != nil {
		return nil, err
	}
	salvaged, err := broker.Recover(ctx, broker.RecoverConfig{
		Dir: cluster.GroupDir(cfg.DataDir, broker.GroupName), MarkFile: cluster.GroupMark(cfg.DataDir, broker.GroupName),
		Self: raftgroup.Server{ID: report.New[0].ID, Addr: report.New[0].Addr}, Alone: len(report.Removed) == 0,
		Backup: report.Backup + "-" + broker.GroupName, DryRun: dryRun, Logger: cfg.Logger,
	})
	if salvaged != nil {
		report.Salvaged = append(report.Salvaged, salvaged)
	}
	return report, err
}

// recoverTimeout bounds the replay of the log; a log of a gigabyte takes a minute.
const recoverTimeout = 10 * time.Minute
