package bucket

import (
	"context"
	"crypto/md5" //nolint:gosec // S3's ETags are MD5; not used for security
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// WriteOptions holds the metadata and preconditions for writing an object.
type WriteOptions struct {
	// Headers are returned to readers. Metadata and Tags are user-defined.
	Headers, Metadata, Tags map[string]string
	// If is an optional precondition on the object being replaced.
	If Condition
	// Check runs after the data is stored and before the object becomes visible. It can
	// record a checksum or reject the write.
	Check func(o *eventspb.Object) error
}

// Condition checks the current object, which is nil if there is none. It returns
// [ErrPrecondition] to reject the write.
type Condition func(old *Object) error

// attempts limits how often a conditional write is tried when it races with other
// writes.
const attempts = 8

// Put creates or replaces an object with the data from body.
func (s *Store) Put(ctx context.Context, in Bucket, key string, body io.Reader, w WriteOptions) (*Object, error) {
	if err := errors.Join(CheckKey(key), w.check()); err != nil {
		return nil, err
	}
	if w.If != nil { // fail before the client uploads the body
		if err := s.checkCondition(ctx, in, key, w.If); err != nil {
			return nil, err
		}
	}
	ctx, write := events.BeginWrite(ctx, in.App)
	defer write.End()
	o, err := s.writeWhole(ctx, body, w)
	if err != nil {
		return nil, err
	}
	if w.Check != nil {
		if err := w.Check(o); err != nil {
			return nil, err
		}
	}
	stored, err := s.commit(ctx, in, key, o, w.If, &eventspb.Txn{})
	if errors.Is(err, events.ErrQuota) && s.addsNothing(ctx, in, key, o) {
		return s.commit(events.AsUpkeep(ctx), in, key, o, w.If, &eventspb.Txn{})
	}
	return stored, err
}

// Prepare stores an object's data, and returns the write that creates the object and its change record.
// The caller must commit it with [StillOpen], before the [events.Write] in ctx ends. A content type that S3 would refuse is omitted.
func (s *Store) Prepare(ctx context.Context, in Bucket, key string, body io.Reader, contentType string) (*eventspb.Object, *eventspb.Put, error) {
	w := WriteOptions{Headers: map[string]string{"Content-Type": contentType}}
	if contentType == "" || strings.ContainsFunc(contentType, unicode.IsControl) || w.check() != nil {
		w.Headers = nil
	}
	o, err := s.writeWhole(ctx, body, w)
	if err != nil {
		return nil, nil, err
	}
	put, err := putOf(new(eventspb.Txn), in, key, o) // o uses no field that a build could lack
	return o, put, err
}

// writeWhole stores the data of an object that has no parts.
func (s *Store) writeWhole(ctx context.Context, body io.Reader, w WriteOptions) (*eventspb.Object, error) {
	sum := md5.New() //nolint:gosec // see above
	o := &eventspb.Object{Origin: "Put", Headers: w.Headers, Metadata: w.Metadata, Tags: w.Tags}
	if err := s.write(ctx, o, io.TeeReader(body, sum)); err != nil {
		return nil, err
	}
	o.Etag = fmt.Sprintf("%x", sum.Sum(nil))
	return o, nil
}

// addsNothing reports whether o is small, and replaces an object that is no smaller. Only its change record then needs room.
func (s *Store) addsNothing(ctx context.Context, in Bucket, key string, o *eventspb.Object) bool {
	if len(o.GetPieces()) > 0 {
		return false
	}
	old, err := s.Get(ctx, in, key)
	return err == nil && uint64(proto.Size(o)) <= uint64(proto.Size(old.Object))+blobBytes(old.Object)
}

// Copy creates an object that shares the data of another, which may be in any bucket.
// If w is nil, it also copies the headers and metadata.
func (s *Store) Copy(ctx context.Context, from *Object, in Bucket, key string, w *WriteOptions) (*Object, error) {
	o, ok := proto.Clone(from.Object).(*eventspb.Object)
	if !ok {
		panic("bucket: proto.Clone returned an unexpected type")
	}
	o.Origin = "Copy"
	o.UploadId = ""
	o.WrittenUnixMs = 0
	var condition Condition
	if w != nil {
		if err := w.check(); err != nil {
			return nil, err
		}
		o.Headers = w.Headers
		o.Metadata = w.Metadata
		o.Tags = w.Tags
		condition = w.If
	}
	if err := CheckKey(key); err != nil {
		return nil, err
	}
	txn := &eventspb.Txn{}
	if len(o.GetPieces()) > 0 { // the pieces may be collected as soon as the source is gone
		txn.Conditions = []*eventspb.Condition{{Keyspace: from.keyspace, Key: from.Key, Test: &eventspb.Condition_Revision{Revision: from.Revision}}}
	}
	copied, err := s.commit(ctx, in, key, o, condition, txn)
	if _, changed := errors.AsType[*events.ConditionError](err); changed {
		return nil, ErrConflict
	}
	return copied, err
}

// SetTags replaces an object's tags. It keeps the modification time and emits no event, so
// a function can tag the object that triggered it.
func (s *Store) SetTags(ctx context.Context, in Bucket, key string, tags map[string]string) error {
	put := &eventspb.Put{Keyspace: in.StoredName(), Key: key}
	txn := &eventspb.Txn{Puts: []*eventspb.Put{put}}
	_, err := s.commitIf(ctx, in, key, func(o *Object) (err error) {
		if o == nil {
			return ErrNotFound
		}
		o.Tags = tags
		o.WrittenUnixMs = o.Modified.UnixMilli()
		put.Blobs = Digests(o.Object.GetPieces())
		put.BlobBytes = blobBytes(o.Object)
		put.Value, err = events.EncodeValue(txn, o.Object)
		return err
	}, txn)
	return err
}

func (w *WriteOptions) check() error {
	size := 0
	for _, fields := range []map[string]string{w.Headers, w.Metadata} {
		for name, value := range fields {
			size += len(name) + len(value)
			if !utf8.ValidString(name) || !utf8.ValidString(value) {
				return ErrText
			}
		}
	}
	if size > 2*MaxMetadata { // S3's metadata limit, plus the same again for headers
		return ErrMetadata
	}
	return nil
}

// commit adds the object's item to txn and commits it.
func (s *Store) commit(ctx context.Context, in Bucket, key string, o *eventspb.Object, condition Condition, txn *eventspb.Txn) (*Object, error) {
	put, err := putOf(txn, in, key, o)
	if err != nil {
		return nil, err
	}
	txn.Puts = append(txn.Puts, put)
	open := len(txn.GetConditions())
	txn.Conditions = append(txn.Conditions, StillOpen(in.StoredName()))
	outcome, err := s.commitIf(ctx, in, key, condition, txn)
	if failed, ok := errors.AsType[*events.ConditionError](err); ok && failed.Index == open {
		return nil, ErrClosed
	}
	if err != nil {
		return nil, err
	}
	return &Object{Object: o, Key: key, Modified: s.clock.Now().UTC(), Revision: outcome.GetRevision(), keyspace: in.StoredName()}, nil
}

// putOf returns the write of an object's item, and notes its features in txn.
func putOf(txn *eventspb.Txn, in Bucket, key string, o *eventspb.Object) (*eventspb.Put, error) {
	value, err := events.EncodeValue(txn, o)
	if err != nil {
		return nil, fmt.Errorf("encode object: %w", err)
	}
	if len(value) > events.MaxInlineBody {
		return nil, errTooLarge
	}
	return &eventspb.Put{Keyspace: in.StoredName(), Key: key, Value: value, Emit: in.StoredName(), Blobs: Digests(o.GetPieces()), BlobBytes: blobBytes(o)}, nil
}

// Remove deletes one object if a condition holds for it.
func (s *Store) Remove(ctx context.Context, in Bucket, key string, condition Condition) error {
	if err := CheckKey(key); err != nil {
		return err
	}
	txn := &eventspb.Txn{Deletes: []*eventspb.Delete{{Keyspace: in.StoredName(), Key: key, Emit: in.StoredName()}}}
	_, err := s.commitIf(ctx, in, key, condition, txn)
	return err
}

// commitIf checks the condition and commits txn. It retries if the object changes in
// between.
func (s *Store) commitIf(ctx context.Context, in Bucket, key string, condition Condition, txn *eventspb.Txn) (*eventspb.Outcome, error) {
	given := len(txn.GetConditions())
	for range attempts {
		if condition != nil {
			old, err := s.Get(ctx, in, key)
			if err != nil && !errors.Is(err, ErrNotFound) {
				return nil, err
			}
			if err := condition(old); err != nil {
				return nil, err
			}
			var revision uint64
			if old != nil {
				revision = old.Revision
			}
			txn.Conditions = append(txn.Conditions[:given:given], &eventspb.Condition{
				Keyspace: in.StoredName(), Key: key, Test: &eventspb.Condition_Revision{Revision: revision},
			})
		}
		outcome, err := s.items.Commit(ctx, txn)
		failed, moved := errors.AsType[*events.ConditionError](err)
		switch {
		case err == nil:
			return outcome, nil
		case !moved || failed.Index < given:
			return nil, fmt.Errorf("commit object: %w", err)
		}
	}
	return nil, ErrConflict
}

// checkCondition evaluates a condition against the current object.
func (s *Store) checkCondition(ctx context.Context, in Bucket, key string, condition Condition) error {
	old, err := s.Get(ctx, in, key)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return err
	}
	return condition(old)
}
