// Package backup writes a copy of a running cluster's data, restores one as a new cluster, and
// recovers a cluster that has lost its quorum for good.
package backup

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"slices"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/blob/clusterstore"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/events/broker"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/keys"
)

// A backup is a tar file with the control state, the event store, every blob that they
// reference, and an end marker that detects truncation.
const (
	entryState = "state"
	// entryKey follows it if the backup has recipients, and holds the sealing keys encrypted to them.
	entryKey = "key.age"
	// entryEvents holds the event store. It is absent until the events group has been
	// created.
	entryEvents = "events"
	entryBlobs  = "blobs/"
	entryEnd    = "end"
)

// Writer writes backups. All its fields are required. It is safe for concurrent use.
type Writer struct {
	Cluster *cluster.Cluster
	Events  *broker.Broker
	Blobs   *clusterstore.Store
	Vault   *keys.Vault
	// Dir holds the copies of both Raft groups until they are written.
	Dir string
}

// Backup writes a consistent copy of the state and the blobs that it references. With age
// recipients, it includes the sealing key, encrypted to them. It blocks until all is written.
func (b *Writer) Backup(ctx context.Context, w io.Writer, recipients []string) (err error) {
	var key []byte
	before := b.Cluster.View().SealingKey().GetRevision()
	if len(recipients) > 0 {
		if key, err = b.Vault.Export(ctx, recipients); err != nil {
			return err
		}
	}
	scratch, err := os.CreateTemp(b.Dir, "backup-*")
	if err != nil {
		return fmt.Errorf("back up: %w", err)
	}
	defer func() { _ = errors.Join(scratch.Close(), os.Remove(scratch.Name())) }()
	view, err := b.Cluster.Backup(ctx, scratch)
	if err != nil {
		return err
	}
	if key != nil && view.SealingKey().GetRevision() != before {
		return rest.Error(http.StatusConflict, wire.CodeConflict, "the sealing key was rotated during the backup; try again")
	}
	named := map[string]bool{}
	var pinned []blob.Digest
	defer func() {
		for _, d := range pinned {
			b.Blobs.Unpin(d)
		}
	}()
	include := func(digest string) {
		if d, err := blob.ParseDigest(digest); err == nil && !named[digest] { // open reports a bad one
			b.Blobs.Pin(d)
			pinned = append(pinned, d)
		}
		named[digest] = true
	}
	for digest := range view.Digests() {
		include(digest)
	}
	out := tar.NewWriter(w)
	if err := addFile(out, entryState, scratch); err != nil {
		return err
	}
	if key != nil {
		err := out.WriteHeader(&tar.Header{Name: entryKey, Mode: 0o600, Size: int64(len(key))})
		if _, failed := out.Write(key); err != nil || failed != nil {
			return fmt.Errorf("write backup: %w", errors.Join(err, failed))
		}
	}
	if err := b.writeEvents(ctx, out, include); err != nil {
		return err
	}
	for _, digest := range slices.Sorted(maps.Keys(named)) {
		code, err := b.Blobs.OpenCode(ctx, digest)
		if err != nil {
			return fmt.Errorf("back up blob %s: %w", digest, err)
		}
		err = addFile(out, entryBlobs+digest, code)
		if err := errors.Join(err, code.Close()); err != nil {
			return err
		}
	}
	if err := out.WriteHeader(&tar.Header{Name: entryEnd, Mode: 0o600}); err != nil {
		return fmt.Errorf("write backup: %w", err)
	}
	return out.Close()
}

// writeEvents writes the event store and reports the blobs that it references.
func (b *Writer) writeEvents(ctx context.Context, out *tar.Writer, include func(digest string)) error {
	if b.Cluster.View().EventsBootstrapNode() == "" {
		return nil
	}
	scratch, err := os.CreateTemp(b.Dir, "backup-*")
	if err != nil {
		return fmt.Errorf("back up events: %w", err)
	}
	defer func() { _ = errors.Join(scratch.Close(), os.Remove(scratch.Name())) }()
	// Report the current blobs first, which protects them while the copy is made.
	for hex, err := range b.Events.Blobs(ctx) {
		if err != nil {
			return err
		}
		include(blob.DigestPrefix + hex)
	}
	if err := b.Events.Backup(ctx, scratch); err != nil {
		return err
	}
	// Only the copy knows exactly what it references.
	if err := store.FileBlobs(scratch.Name(), raftgroup.HeaderSize, func(hex string) { include(blob.DigestPrefix + hex) }); err != nil {
		return fmt.Errorf("back up events: %w", err)
	}
	return addFile(out, entryEvents, scratch)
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
