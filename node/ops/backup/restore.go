package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/google/uuid"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/blob/clusterstore"
	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/broker"
	"github.com/covey-dev/covey/internal/boltfile"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/keys"
)

// Restored describes the result of a restore.
type Restored struct {
	// AdminToken is the new cluster's admin token.
	AdminToken string
	// Lost describes the sealed values that were not restored for lack of the key.
	Lost []string
	// Summary lists the blobs that the backup had skipped.
	Summary Summary
	// Paused names all connections, as APP/NAME.
	Paused []string
}

// PausedConnections returns the warning about the connections that a restore has paused.
func PausedConnections(names []string) wire.Alert {
	return wire.Alert{
		Severity: wire.Warning, Text: fmt.Sprintf("connections are paused, because this cluster was restored from a backup: %.500s", strings.Join(names, ", ")),
		Remedy: "once the original cluster has stopped for good, run `covey connection resume --all`",
	}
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
// to the new cluster's own prefix there. After an error or a crash, call it again: it
// deletes what the attempt has written to the disk.
func Restore(ctx context.Context, cfg cluster.Config, blobs clusterstore.Config, r io.Reader, opts RestoreOptions) (_ *Restored, err error) {
	defer func() {
		if errors.Is(err, errdefs.ErrDiskFull) || boltfile.Full(err) {
			err = errdefs.WithRemedy(err, "free some space or choose a --data-dir on a larger disk, and restore again")
		}
	}()
	eventsDir := cluster.GroupDir(cfg.DataDir, broker.GroupName)
	restorer, err := cluster.BeginRestore(cfg.DataDir, eventsDir, blobs.Dir())
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, restorer.Close()) }()
	var ring pki.Keyring
	var contents *Contents
	cfg.NewID = state.ClusterID(uuid.NewString())
	cfg.BlobStore, err = clusterstore.Restore(ctx, blobs, cfg.NewID, func(store *blob.Store) (err error) {
		contents, err = read(r, sink{
			state: restorer, eventsDir: eventsDir,
			key:  func(r io.Reader) (err error) { ring, err = opts.keyring(r); return err },
			blob: func(r io.Reader) (blob.Digest, error) { d, _, err := store.Put(ctx, r); return d, err },
		})
		return err
	})
	if err != nil {
		return nil, err
	}
	result, err := restorer.Finish(cfg, ring)
	if err != nil {
		return nil, err
	}
	return &Restored{AdminToken: result.AdminToken, Lost: result.Lost, Summary: contents.Summary, Paused: contents.connections}, nil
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
