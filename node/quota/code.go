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
	"github.com/covey-dev/covey/node/auth"
)

const (
	// uploadTTL is how long uploaded code waits for its deploy.
	uploadTTL = 15 * time.Minute
	// layerTTL is the same for the blobs of an image, which take longer to upload. An
	// interrupted deploy can resume within this time.
	layerTTL = time.Hour
	// measureTimeout keeps an unavailable event system from blocking an operator's deploy.
	measureTimeout = time.Second
)

// deployed returns the sizes of the code that an app's versions use, by digest.
func deployed(view *state.View, app string) map[string]uint64 {
	sizes := map[string]uint64{}
	for _, f := range view.StoredFunctions(state.AppName(app)) {
		for _, v := range f.Versions {
			state.CodeSizes(sizes, v.Config.GetArtifacts())
		}
	}
	return sizes
}

// uploads returns the keyspace that records an app's undeployed code.
func uploads(app string) string { return events.Name(events.KindCode, app, "") }

// PutCode stores code. If the caller is confined to an app, the upload is charged to that
// app, and recorded as proof that it has the code and not just the digest.
func (q *Quotas) PutCode(ctx context.Context, app string, r io.Reader) (blob.Digest, int64, error) {
	if app == "" {
		return q.Put(ctx, r)
	}
	ctx, write := events.BeginWrite(ctx, app)
	defer write.End()
	d, size, err := q.Put(ctx, r)
	if err != nil {
		return d, size, err
	}
	return d, size, q.recordUpload(ctx, app, d, size, uploadTTL)
}

// PutLayer is like PutCode for a layer or the configuration of an image. It always charges
// the app, and returns [blob.ErrMismatch] if the content does not have the digest want.
func (q *Quotas) PutLayer(ctx context.Context, app string, want blob.Digest, r io.Reader) (int64, error) {
	ctx, write := events.BeginWrite(ctx, app)
	defer write.End()
	d, size, err := q.Put(ctx, r)
	if err != nil {
		return 0, err
	} else if d != want {
		return 0, fmt.Errorf("%w: the content has the digest %s", blob.ErrMismatch, d)
	}
	return size, q.recordUpload(ctx, app, d, size, layerTTL)
}

func (q *Quotas) recordUpload(ctx context.Context, app string, d blob.Digest, size int64, ttl time.Duration) error {
	_, err := q.cfg.Broker.Commit(ctx, &eventspb.Txn{Puts: []*eventspb.Put{{
		Keyspace: uploads(app), Key: d.String(), Value: binary.AppendUvarint(nil, uint64(size)),
		Blobs: []string{hex.EncodeToString(d[:])}, BlobBytes: uint64(size),
		TtlMs: ttl.Milliseconds(),
	}}})
	return err
}

// Deploy runs propose if the caller may deploy the artifacts and they fit the app's quota.
func (q *Quotas) Deploy(ctx context.Context, caller auth.Principal, app string, artifacts []*clusterpb.Artifact, propose func() error) error {
	if caller.App != "" || slices.ContainsFunc(artifacts, func(a *clusterpb.Artifact) bool { return len(state.Layers(a)) > 0 }) {
		return q.deployOwn(ctx, app, artifacts, propose)
	}
	have, added := deployed(q.cfg.View(), app), uint64(0)
	for _, a := range artifacts {
		if _, ok := have[a.GetDigest()]; !ok {
			added += a.GetSize()
		}
	}
	if added == 0 {
		return propose()
	}
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()
	account := q.accountOf(app)
	if err := q.reserve(ctx, account, "", added); errors.Is(err, events.ErrQuota) {
		return err
	} else if err == nil {
		defer q.finish(account, added)
	}
	return propose()
}

// deployOwn accepts only code that the app has uploaded or deployed, and so has been
// charged for. It corrects the artifacts' sizes.
func (q *Quotas) deployOwn(ctx context.Context, app string, artifacts []*clusterpb.Artifact, propose func() error) error {
	named := map[string]uint64{}
	state.CodeSizes(named, artifacts)
	digests := slices.Sorted(maps.Keys(named))
	sizes, err := q.Owned(ctx, app, digests)
	if err != nil {
		return err
	}
	var deletes []*eventspb.Delete
	for _, digest := range digests {
		if _, ok := sizes[digest]; !ok {
			return fmt.Errorf("%w: app %s has not uploaded the code %.80q, or the upload has expired; upload it with a token of this app", auth.ErrDenied, app, digest)
		}
		deletes = append(deletes, &eventspb.Delete{Keyspace: uploads(app), Key: digest})
	}
	for _, a := range artifacts {
		a.Size = sizes[a.GetDigest()]
		for _, l := range state.Layers(a) {
			l.Size = sizes[l.GetDigest()]
		}
	}
	if err := propose(); err != nil {
		return err
	}
	for batch := range slices.Chunk(deletes, 100) {
		_, _ = q.cfg.Broker.Commit(ctx, &eventspb.Txn{Deletes: batch}) // otherwise the records expire
	}
	return nil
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
		if item, err := q.cfg.Broker.Get(ctx, uploads(app), digest); err != nil {
			return nil, err
		} else if item != nil {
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
			sizes[digest] = size
		}
	}
	return sizes, nil
}
