package quota

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/blob"
	"github.com/covey-dev/covey/node/auth"
)

const (
	// uploadTTL is how long uploaded code waits for its deploy.
	uploadTTL = 15 * time.Minute
	// measureTimeout keeps an unavailable event system from blocking an operator's deploy.
	measureTimeout = time.Second
)

// deployed returns the sizes of the code that an app's versions use, by digest.
func deployed(view *state.View, app string) map[string]uint64 {
	sizes := map[string]uint64{}
	for _, f := range view.Functions(state.AppName(app)) {
		for _, v := range f.Versions {
			for _, a := range v.Config.GetArtifacts() {
				sizes[a.GetDigest()] = a.GetSize()
			}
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
	_, err = q.cfg.Broker.Commit(ctx, &eventspb.Txn{Puts: []*eventspb.Put{{
		Keyspace: uploads(app), Key: d.String(), Value: binary.AppendUvarint(nil, uint64(size)),
		Blobs: []string{hex.EncodeToString(d[:])}, BlobBytes: uint64(size),
		TtlMs: uploadTTL.Milliseconds(),
	}}})
	return d, size, err
}

// Deploy runs propose if the caller may deploy the artifacts and they fit the app's quota.
func (q *Quotas) Deploy(ctx context.Context, caller auth.Principal, app string, artifacts []*clusterpb.Artifact, propose func() error) error {
	if caller.App != "" {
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
	if err := q.reserve(ctx, app, "", added); errors.Is(err, events.ErrQuota) {
		return err
	} else if err == nil {
		defer q.finish(app, added)
	}
	return propose()
}

// deployOwn accepts only code that the app has uploaded or deployed, and so has been
// charged for. It corrects the artifacts' sizes.
func (q *Quotas) deployOwn(ctx context.Context, app string, artifacts []*clusterpb.Artifact, propose func() error) error {
	txn := new(eventspb.Txn)
	for _, a := range artifacts {
		var err error
		if a.Size, err = q.ownedSize(ctx, app, a.GetDigest()); err != nil {
			return err
		}
		txn.Deletes = append(txn.Deletes, &eventspb.Delete{Keyspace: uploads(app), Key: a.GetDigest()})
	}
	if err := propose(); err != nil {
		return err
	}
	_, _ = q.cfg.Broker.Commit(ctx, txn) // otherwise the records expire
	return nil
}

// ownedSize returns the size of an app's code. It reads the upload record first, because
// a concurrent deploy deletes that last.
func (q *Quotas) ownedSize(ctx context.Context, app, digest string) (uint64, error) {
	item, err := q.cfg.Broker.Get(ctx, uploads(app), digest)
	if err != nil || item != nil {
		size, _ := binary.Uvarint(item.GetValue())
		return size, err
	}
	view, err := q.cfg.Fresh(ctx)
	if err != nil {
		return 0, err
	}
	if size, ok := deployed(view, app)[digest]; ok {
		return size, nil
	}
	return 0, fmt.Errorf("%w: app %s has not uploaded the code %.80q in the last %v; upload it with a token of this app", auth.ErrDenied, app, digest, uploadTTL)
}
