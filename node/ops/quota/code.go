package quota

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// uploadTTL is how long uploaded code waits for its deploy. An interrupted deploy can resume within this time.
	uploadTTL = time.Hour
	// unownedTTL is the same for a blob that no app pays for.
	unownedTTL = 15 * time.Minute
	// measureTimeout keeps an unavailable event system from blocking an operator's deploy.
	measureTimeout = time.Second
)

// codeSize is the disk space that a blob of code takes, and that its files do.
type codeSize struct{ stored, unpacked uint64 }

// addSizes adds the artifacts' blobs to sizes, by digest.
func addSizes(sizes map[string]codeSize, artifacts []*clusterpb.Artifact) {
	for _, a := range artifacts {
		sizes[a.GetDigest()] = codeSize{a.GetSize(), a.GetUnpackedSize()}
		for _, l := range state.Parts(a) {
			sizes[l.GetDigest()] = codeSize{l.GetSize(), l.GetUnpackedSize()}
		}
	}
}

// deployed returns the sizes of the code that an app's versions use, by digest.
func deployed(view *state.View, app string) map[string]codeSize {
	sizes := map[string]codeSize{}
	for _, f := range view.StoredFunctions(state.AppName(app)) {
		for _, v := range f.Versions {
			addSizes(sizes, v.Config.GetArtifacts())
		}
	}
	return sizes
}

// uploads returns the keyspace that records an app's undeployed code.
func uploads(app string) string { return events.Name(events.KindCode, app, "") }

// PutCode stores code. Unless app is empty, the upload is charged to it, and recorded as proof that it has the
// code and not just the digest. Unless want is empty, content with another digest gives [blob.ErrMismatch].
func (q *Quotas) PutCode(ctx context.Context, app, want string, r io.Reader) (digest string, size int64, err error) {
	if app != "" {
		charged, write := events.BeginWrite(ctx, app)
		defer write.End()
		ctx = charged
	}
	d, size, err := q.Put(ctx, r)
	switch {
	case err != nil:
		return "", 0, err
	case want != "" && d.String() != want:
		return "", 0, fmt.Errorf("%w: the content has the digest %s", blob.ErrMismatch, d)
	case app == "":
		return d.String(), size, nil
	}
	_, err = q.cfg.Broker.Commit(ctx, &eventspb.Txn{Puts: []*eventspb.Put{{
		Keyspace: uploads(app), Key: d.String(), Value: binary.AppendUvarint(nil, uint64(size)),
		Blobs: []string{hex.EncodeToString(d[:])}, BlobBytes: uint64(size),
		TtlMs: uploadTTL.Milliseconds(),
	}}})
	return d.String(), size, err
}

// Deploy runs propose if the caller may deploy the artifacts, and they fit the app's quota together
// with their unpacked files. It corrects the artifacts' sizes.
func (q *Quotas) Deploy(ctx context.Context, caller auth.Principal, app string, artifacts []*clusterpb.Artifact, propose func() error) error {
	sizes := map[string]codeSize{}
	addSizes(sizes, artifacts)
	hasParts := slices.ContainsFunc(artifacts, func(a *clusterpb.Artifact) bool { return len(state.Parts(a)) > 0 })
	uploaded := caller.App != "" || hasParts // and so already charged for the blobs
	var records []*eventspb.Delete
	if uploaded {
		var err error
		if records, err = q.checkOwned(ctx, app, slices.Sorted(maps.Keys(sizes))); err != nil {
			return err
		}
	}
	// An upload may expire during the start check, and large garbage is collected within seconds.
	for digest := range sizes {
		if d, err := blob.ParseDigest(digest); err == nil {
			q.cfg.Blobs.Pin(d)
			defer q.cfg.Blobs.Unpin(d)
		}
	}
	added, err := q.measureCode(ctx, app, sizes)
	if err != nil {
		return err
	}
	for _, a := range artifacts {
		a.Size = sizes[a.GetDigest()].stored
		a.UnpackedSize = sizes[a.GetDigest()].unpacked
		for _, l := range state.Parts(a) {
			l.Size = sizes[l.GetDigest()].stored
			l.UnpackedSize = sizes[l.GetDigest()].unpacked
		}
	}
	need := added.unpacked
	reserving := ctx
	if !uploaded {
		var cancel context.CancelFunc
		reserving, cancel = context.WithTimeout(ctx, measureTimeout)
		defer cancel()
		need += added.stored
	}
	if account := q.accountOf(app); need > 0 {
		switch err := q.reserve(reserving, account, "", need); {
		case err == nil:
			defer q.finish(account, need)
		case uploaded || errors.Is(err, events.ErrQuota):
			return fmt.Errorf("store and unpack the code: %w", err)
		default: // an operator may deploy while the event system is unavailable
		}
	}
	if err := propose(); err != nil {
		return err
	}
	for batch := range slices.Chunk(records, 100) {
		_, _ = q.cfg.Broker.Commit(ctx, &eventspb.Txn{Deletes: batch}) // otherwise the records expire
	}
	return nil
}

// CodeRoom adds up what archives of the claimed sizes would add to an app. It leaves out DiskFree.
func (q *Quotas) CodeRoom(ctx context.Context, app string, archives []wire.CodeSize) (room wire.CodeRoom, _ error) {
	claimed := map[string]wire.CodeSize{}
	for _, a := range archives {
		claimed[a.Digest] = a
	}
	owned, err := q.Owned(ctx, app, slices.Collect(maps.Keys(claimed)))
	if err != nil {
		return room, err
	}
	have := deployed(q.cfg.View(), app)
	var added codeSize
	for digest, a := range claimed {
		if _, ok := owned[digest]; !ok {
			added.stored += a.Size
		}
		if _, ok := have[digest]; !ok {
			added.unpacked += a.Unpacked
		}
	}
	usage, err := q.Usage(ctx, q.accountOf(app))
	if err != nil {
		return room, err
	}
	room.QuotaNeeded = added.stored + added.unpacked
	room.QuotaFree = usage.QuotaBytes - min(usage.QuotaBytes, usage.UsedBytes)
	room.DiskNeeded = added.stored + 2*added.unpacked // an app's files may take half of the spare space
	return room, nil
}

// checkOwned accepts only code that the app has uploaded or deployed. It returns the deletions of
// the uploads' records.
func (q *Quotas) checkOwned(ctx context.Context, app string, digests []string) (records []*eventspb.Delete, err error) {
	owned, err := q.Owned(ctx, app, digests)
	if err != nil {
		return nil, err
	}
	for _, digest := range digests {
		if _, ok := owned[digest]; !ok {
			return nil, fmt.Errorf("%w: app %s has not uploaded the code %.80q, or the upload has expired; upload it with a token of this app", auth.ErrDenied, app, digest)
		}
		records = append(records, &eventspb.Delete{Keyspace: uploads(app), Key: digest})
	}
	return records, nil
}

// measureCode replaces the sizes that a caller claims, and adds up those that are new to the app.
func (q *Quotas) measureCode(ctx context.Context, app string, sizes map[string]codeSize) (added codeSize, err error) {
	have := deployed(q.cfg.View(), app)
	limit := q.Limit(app)
	for digest := range sizes {
		if size, ok := have[digest]; ok {
			sizes[digest] = size
			continue
		}
		d, err := blob.ParseDigest(digest)
		if err != nil {
			continue // the validation of the version reports it
		}
		size, err := q.measureBlob(ctx, d, limit-min(limit, added.unpacked))
		if _, missing := errors.AsType[*blob.LostError](err); missing {
			continue // the deploy's check for missing code reports it
		}
		if err != nil {
			return added, fmt.Errorf("measure the code %s: %w", digest, err)
		}
		sizes[digest] = size
		added.stored += size.stored
		added.unpacked += size.unpacked
	}
	return added, nil
}

// measureBlob stops counting the files beyond limit.
func (q *Quotas) measureBlob(ctx context.Context, d blob.Digest, limit uint64) (codeSize, error) {
	f, err := q.cfg.Blobs.Open(ctx, d)
	if err != nil {
		return codeSize{}, err
	}
	defer f.Close() // read only
	info, err := f.Stat()
	if err != nil {
		return codeSize{}, err
	}
	head := make([]byte, 4)
	turn := q.zipTurn
	if _, err := f.ReadAt(head, 0); err == nil && archive.Compressed(head) {
		turn = q.layerTurn
	}
	select {
	case turn <- struct{}{}:
		defer func() { <-turn }()
	case <-ctx.Done():
		return codeSize{}, ctx.Err()
	}
	unpacked, err := archive.UnpackedSize(ctx, f, info.Size(), limit)
	return codeSize{uint64(info.Size()), unpacked}, err
}

// Owned returns the sizes of those digests that an app has uploaded or deployed. The result
// never depends on what other apps store.
func (q *Quotas) Owned(ctx context.Context, app string, digests []string) (map[string]uint64, error) {
	if most := 16 * (state.MaxLayers + 1); len(digests) > most {
		return nil, fmt.Errorf("%w: %d blobs, at most %d are allowed", events.ErrInvalid, len(digests), most)
	}
	// Read the upload records first, because a concurrent deploy deletes them last.
	sizes := map[string]uint64{}
	for _, digest := range digests {
		item, err := q.cfg.Broker.Get(ctx, uploads(app), digest)
		if err != nil {
			return nil, err
		}
		if item != nil {
			sizes[digest], _ = binary.Uvarint(item.GetValue())
		}
	}
	if len(sizes) == len(digests) {
		return sizes, nil
	}
	view, err := q.cfg.Fresh(ctx)
	if err != nil {
		return nil, err
	}
	have := deployed(view, app)
	for _, digest := range digests {
		if size, ok := have[digest]; ok {
			sizes[digest] = size.stored
		}
	}
	return sizes, nil
}
