package node

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/broker"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/client/wire"
)

// A backup is a tar file with the control state, the event store, every blob that they
// reference, and an end marker that detects truncation.
const (
	backupState = "state"
	// backupKey follows it if the backup has recipients, and holds the sealing keys encrypted to them.
	backupKey = "key.age"
	// backupEvents holds the event store. It is absent until the events group has been
	// created.
	backupEvents = "events"
	backupBlobs  = "blobs/"
	backupEnd    = "end"
)

// ErrIncompleteBackup means that a backup is truncated and must not be used.
var ErrIncompleteBackup = errors.New("backup is incomplete")

// backup writes a consistent copy of the state and the blobs that it references.
func (n *Node) backup(ctx context.Context, w io.Writer, recipients []string) (err error) {
	var key []byte
	before := n.cluster.View().SealingKey().GetRevision()
	if len(recipients) > 0 {
		if key, err = n.exportKeys(ctx, recipients); err != nil {
			return err
		}
	}
	scratch, err := os.CreateTemp(n.cfg.DataDir, "backup-*")
	if err != nil {
		return fmt.Errorf("back up: %w", err)
	}
	defer func() { _ = errors.Join(scratch.Close(), os.Remove(scratch.Name())) }()
	view, err := n.cluster.Backup(ctx, scratch)
	if err != nil {
		return controlError(err)
	}
	if key != nil && view.SealingKey().GetRevision() != before {
		return rest.Error(http.StatusConflict, wire.CodeConflict, "the sealing key was rotated during the backup; try again")
	}
	named := map[string]bool{}
	var pinned []blob.Digest
	defer func() {
		for _, d := range pinned {
			n.blobs.Unpin(d)
		}
	}()
	include := func(digest string) {
		if d, err := blob.ParseDigest(digest); err == nil && !named[digest] { // open reports a bad one
			n.blobs.Pin(d)
			pinned = append(pinned, d)
		}
		named[digest] = true
	}
	for digest := range view.Digests() {
		include(digest)
	}
	out := tar.NewWriter(w)
	if err := addFile(out, backupState, scratch); err != nil {
		return err
	}
	if key != nil {
		err := out.WriteHeader(&tar.Header{Name: backupKey, Mode: 0o600, Size: int64(len(key))})
		if _, failed := out.Write(key); err != nil || failed != nil {
			return fmt.Errorf("write backup: %w", errors.Join(err, failed))
		}
	}
	if err := n.backupEvents(ctx, out, include); err != nil {
		return err
	}
	for _, digest := range slices.Sorted(maps.Keys(named)) {
		code, err := codeStore{n.blobs}.open(ctx, digest)
		if err != nil {
			return fmt.Errorf("back up blob %s: %w", digest, err)
		}
		err = addFile(out, backupBlobs+digest, code)
		if err := errors.Join(err, code.Close()); err != nil {
			return err
		}
	}
	if err := out.WriteHeader(&tar.Header{Name: backupEnd, Mode: 0o600}); err != nil {
		return fmt.Errorf("write backup: %w", err)
	}
	return out.Close()
}

// backupEvents writes the event store and reports the blobs that it references.
func (n *Node) backupEvents(ctx context.Context, out *tar.Writer, include func(digest string)) error {
	if n.cluster.View().EventsBootstrapNode() == "" {
		return nil
	}
	scratch, err := os.CreateTemp(n.cfg.DataDir, "backup-*")
	if err != nil {
		return fmt.Errorf("back up events: %w", err)
	}
	defer func() { _ = errors.Join(scratch.Close(), os.Remove(scratch.Name())) }()
	// Report the current blobs first, which protects them while the copy is made.
	for digest, err := range n.eventDigests(ctx) {
		if err != nil {
			return err
		}
		include(digest)
	}
	if err := n.events.Backup(ctx, scratch); err != nil {
		return err
	}
	// Only the copy knows exactly what it references.
	if err := store.FileBlobs(scratch.Name(), raftgroup.HeaderSize, func(hex string) { include(digestPrefix + hex) }); err != nil {
		return fmt.Errorf("back up events: %w", err)
	}
	return addFile(out, backupEvents, scratch)
}

// addFile writes a file as one tar entry.
func addFile(out *tar.Writer, name string, f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return fmt.Errorf("back up %s: %w", name, err)
	}
	if err := out.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: info.Size()}); err != nil {
		return fmt.Errorf("write backup: %w", err)
	}
	if _, err := io.Copy(out, io.NewSectionReader(f, 0, info.Size())); err != nil {
		return fmt.Errorf("back up %s: %w", name, err)
	}
	return nil
}

// Restored describes the result of a restore.
type Restored struct {
	// AdminToken is the new cluster's admin token.
	AdminToken string
	// Lost describes the sealed values that were not restored for lack of the key.
	Lost []string
}

// RestoreOptions say what to do with a backup's sealing key. If it has one, one of them must be set.
type RestoreOptions struct {
	// Identity is the content of an age key file that decrypts the key.
	Identity []byte
	// WithoutKey gives up the sealed values.
	WithoutKey bool
}

// Restore initializes cfg.DataDir from a backup, as the first node of a new cluster.
// The node and the cluster get new ids. The blobs go to the node's disk or, with cfg.BlobStore,
// to the new cluster's own prefix there. After an error, delete the directory before
// retrying.
func Restore(ctx context.Context, cfg Config, r io.Reader, opts RestoreOptions) (*Restored, error) {
	ccfg := cluster.DefaultConfig()
	ccfg.DataDir, ccfg.Name, ccfg.Logger = cfg.DataDir, cfg.Name, cfg.Logger
	ccfg.Peer = cluster.Endpoint{Bind: cfg.Peer, Advertise: cfg.Advertise}
	ccfg.Gossip = cluster.Endpoint{Bind: cfg.Gossip, Advertise: cfg.Advertise}
	if err := os.MkdirAll(cfg.DataDir, 0o700); err != nil {
		return nil, fmt.Errorf("restore: %w", err)
	}
	in := tar.NewReader(r)
	head, err := in.Next()
	if err != nil || head.Name != backupState {
		return nil, fmt.Errorf("restore: this is not a backup: %w", errors.Join(ErrIncompleteBackup, err))
	}
	// Store the blobs before the state, so that an interrupted restore leaves no
	// cluster behind.
	scratch, err := os.CreateTemp(cfg.DataDir, "restore-*")
	if err != nil {
		return nil, fmt.Errorf("restore: %w", err)
	}
	defer func() { _ = errors.Join(scratch.Close(), os.Remove(scratch.Name())) }()
	if _, err := io.Copy(scratch, in); err != nil {
		return nil, fmt.Errorf("restore state: %w", err)
	}
	bcfg := blob.DefaultConfig()
	if cfg.BlobStore != "" {
		if err := testBlobStore(ctx, cfg.BlobStore); err != nil {
			return nil, err
		}
		ccfg.NewID = state.ClusterID(uuid.NewString())
		if ccfg.BlobStore, err = claimBlobStore(ctx, cfg.BlobStore, ccfg.NewID); err != nil {
			return nil, err
		}
		remote, err := openBlobStore(cfg.BlobStore, ccfg.NewID)
		if err != nil {
			return nil, err
		}
		defer remote.Close()
		bcfg.Remote = func(context.Context) (blob.Remote, error) { return remote, nil }
		bcfg.UsesRemote, bcfg.CacheMax = func() bool { return true }, cfg.BlobCache
		bcfg.Keep = func() iter.Seq[blob.Digest] { return slices.Values([]blob.Digest{}) }
	}
	ring, err := restoreRest(ctx, cfg, bcfg, in, opts)
	if err != nil {
		return nil, err
	}
	if _, err := scratch.Seek(0, io.SeekStart); err != nil {
		return nil, fmt.Errorf("restore state: %w", err)
	}
	ccfg.AdminToken = adminTokenFor(cfg.DataDir)
	result, err := cluster.Restore(ctx, ccfg, scratch, ring)
	if err != nil {
		return nil, err
	}
	return &Restored{AdminToken: result.AdminToken, Lost: result.Lost}, nil
}

// restoreRest restores the event store and the blobs, and requires the end marker. It
// returns the sealing keys, or nil.
func restoreRest(ctx context.Context, cfg Config, bcfg blob.Config, in *tar.Reader, opts RestoreOptions) (ring pki.Keyring, _ error) {
	const self = "restore"
	bcfg.Dir, bcfg.Self, bcfg.Logger, bcfg.Transport = filepath.Join(cfg.DataDir, blobDir), self, cfg.Logger, &blobTransport{}
	bcfg.Owners = func(blob.Digest) []string { return []string{self} }
	bcfg.Alive = func(string) bool { return true }
	bcfg.Referenced = func(context.Context) (iter.Seq[blob.Digest], error) { return nil, errBehind }
	store, err := blob.Open(bcfg)
	if err != nil {
		return nil, fmt.Errorf("restore code: %w", err)
	}
	defer store.Close()
	for {
		head, err := in.Next()
		if err != nil {
			return nil, fmt.Errorf("restore code: %w", errors.Join(ErrIncompleteBackup, err))
		}
		if head.Name == backupEnd {
			return ring, nil
		}
		if head.Name == backupKey {
			if ring, err = opts.keyring(in); err != nil {
				return nil, err
			}
			continue
		}
		if head.Name == backupEvents {
			if err := broker.Restore(cluster.GroupDir(cfg.DataDir, eventsGroup), in); err != nil {
				return nil, err
			}
			continue
		}
		want, ok := strings.CutPrefix(head.Name, backupBlobs)
		if !ok {
			return nil, fmt.Errorf("restore code: unknown entry %q: %w", head.Name, ErrIncompleteBackup)
		}
		got, _, err := store.Put(ctx, in)
		if err != nil {
			return nil, fmt.Errorf("restore code %s: %w", want, err)
		}
		if d, err := blob.ParseDigest(want); err != nil || d != got {
			return nil, fmt.Errorf("restore code %s: %w", want, blob.ErrMismatch)
		}
	}
}

func (o RestoreOptions) keyring(encrypted io.Reader) (pki.Keyring, error) {
	switch {
	case o.Identity != nil:
		return importKeys(encrypted, o.Identity)
	case o.WithoutKey:
		return nil, nil
	}
	return nil, errors.New("the backup has an encrypted sealing key; give its --identity, or --without-key to lose all secrets and variables")
}

// Recover makes this node the only voter after the others are permanently lost; see
// cluster.Recover. The daemon must be stopped.
func Recover(ctx context.Context, cfg Config, dryRun bool) (*cluster.RecoverReport, error) {
	ccfg := cluster.DefaultConfig()
	ccfg.DataDir, ccfg.Name, ccfg.Logger = cfg.DataDir, cfg.Name, cfg.Logger
	ccfg.Peer = cluster.Endpoint{Bind: cfg.Peer, Advertise: cfg.Advertise}
	ccfg.Gossip = cluster.Endpoint{Bind: cfg.Gossip, Advertise: cfg.Advertise}
	ctx, cancel := context.WithTimeout(ctx, recoverTimeout)
	defer cancel()
	// Check both groups before changing either.
	report, err := recoverGroups(ctx, ccfg, true)
	if err != nil || dryRun {
		return report, err
	}
	return recoverGroups(ctx, ccfg, false)
}

func recoverGroups(ctx context.Context, cfg cluster.Config, dryRun bool) (*cluster.RecoverReport, error) {
	report, err := cluster.Recover(ctx, cfg, dryRun)
	if err != nil {
		return nil, err
	}
	salvaged, err := broker.Recover(ctx, broker.RecoverConfig{
		Dir: cluster.GroupDir(cfg.DataDir, eventsGroup), MarkFile: cluster.GroupMark(cfg.DataDir, eventsGroup),
		Self: raftgroup.Server{ID: report.New[0].ID, Addr: report.New[0].Addr}, Alone: len(report.Removed) == 0,
		Backup: report.Backup + "-" + eventsGroup, DryRun: dryRun, Logger: cfg.Logger,
	})
	if salvaged != nil {
		report.Salvaged = append(report.Salvaged, salvaged)
	}
	return report, err
}

// recoverTimeout bounds the replay of the log; a log of a gigabyte takes a minute.
const recoverTimeout = 10 * time.Minute
