package bucket

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
)

// A bucket's definition and its objects are in different Raft groups, so no transaction can check that it is empty and
// delete it. Instead, one transaction checks that and writes a marker, and every write of an object requires that
// the marker is absent. The marker expires, in case the node dies before it has deleted the definition.

const (
	markerKey = "closed"
	markerTTL = 2 * time.Minute
	// removeTimeout ends a deletion well before its marker expires.
	removeTimeout = markerTTL / 4
)

var (
	// ErrNotEmpty means that a bucket has objects.
	ErrNotEmpty = errdefs.New(errdefs.ErrConflict, "the bucket is not empty")
	// ErrClosed means that a bucket is being deleted. If that fails, a retry succeeds.
	ErrClosed = errdefs.New(errdefs.ErrConflict, "the bucket is being deleted")
)

// StillOpen returns the condition that a transaction needs if it writes an object to the bucket with that stored name.
func StillOpen(storedName string) *eventspb.Condition {
	_, rest, _ := strings.Cut(storedName, "/")
	keyspace := string(events.KindUpload) + "/" + rest + "/marker" // it goes with the bucket, as the parts of an upload do
	return &eventspb.Condition{Keyspace: keyspace, Key: markerKey, Test: &eventspb.Condition_Exists{Exists: false}}
}

// RemoveIfEmpty calls remove, which deletes the bucket's definition, if the bucket has no objects. No write of an object
// succeeds from that check on. Unfinished uploads do not count. If remove fails with [errdefs.ErrConflict], which
// must mean that it has changed nothing, the bucket takes writes again at once.
func (s *Store) RemoveIfEmpty(ctx context.Context, in Bucket, remove func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(events.AsUpkeep(ctx), removeTimeout)
	defer cancel()
	open := StillOpen(in.StoredName())
	_, err := s.items.Commit(ctx, &eventspb.Txn{
		Conditions: []*eventspb.Condition{open, {Keyspace: in.StoredName(), Test: &eventspb.Condition_Fewer{Fewer: 1}}},
		Puts:       []*eventspb.Put{{Keyspace: open.Keyspace, Key: open.Key, TtlMs: markerTTL.Milliseconds()}},
	})
	failed, refused := errors.AsType[*events.ConditionError](err)
	switch {
	case refused && failed.Index == 0:
		return ErrClosed
	case refused:
		return ErrNotEmpty
	case err != nil:
		return fmt.Errorf("close the bucket: %w", err)
	}
	err = remove(ctx)
	if errors.Is(err, errdefs.ErrConflict) {
		_, _ = s.items.Commit(ctx, &eventspb.Txn{Deletes: []*eventspb.Delete{{Keyspace: open.Keyspace, Key: open.Key}}}) // or it expires
	}
	return err
}
