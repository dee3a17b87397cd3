package bucket

import (
	"context"
	"crypto/md5" //nolint:gosec // S3's ETags are MD5; it protects nothing here
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// Write is what goes with an object's content.
type Write struct {
	// Headers are given back to readers; Metadata are notes of the writer's.
	Headers, Metadata map[string]string
	// If must hold for the object that is replaced; nil means always.
	If Condition
	// Check sees the object once its content was read whole and before anybody else
	// does. It may note a checksum, and refuse.
	Check func(o *eventspb.Object) error
}

// Condition tells whether an object, nil when there is none, is what a writer
// expects. It returns [ErrPrecondition] if not.
type Condition func(old *Object) error

// attempts bounds how often a conditional write looks again after others were faster.
const attempts = 8

// Put stores what body yields as an object, in place of the one that has the key.
func (s *Store) Put(ctx context.Context, in Bucket, key string, body io.Reader, w Write) (*Object, error) {
	if err := errors.Join(checkKey(key), w.check()); err != nil {
		return nil, err
	}
	if w.If != nil { // who would be refused need not send it all
		if err := s.holds(ctx, in, key, w.If); err != nil {
			return nil, err
		}
	}
	sum := md5.New() //nolint:gosec // see above
	o := &eventspb.Object{Origin: "Put", Headers: w.Headers, Metadata: w.Metadata}
	if err := s.write(ctx, o, io.TeeReader(body, sum)); err != nil {
		return nil, err
	}
	o.Etag = fmt.Sprintf("%x", sum.Sum(nil))
	if w.Check != nil {
		if err := w.Check(o); err != nil {
			return nil, err
		}
	}
	return s.commit(ctx, in, key, o, w.If, &eventspb.Txn{})
}

// Copy makes an object of another one's content, from whichever bucket. Without w the
// headers and metadata are copied too.
func (s *Store) Copy(ctx context.Context, from *Object, in Bucket, key string, w *Write) (*Object, error) {
	o, ok := proto.Clone(from.Object).(*eventspb.Object)
	if !ok {
		panic("bucket: a clone has another type")
	}
	o.Origin = "Copy"
	var condition Condition
	if w != nil {
		if err := w.check(); err != nil {
			return nil, err
		}
		o.Headers, o.Metadata, condition = w.Headers, w.Metadata, w.If
	}
	if err := checkKey(key); err != nil {
		return nil, err
	}
	return s.commit(ctx, in, key, o, condition, &eventspb.Txn{})
}

func (w *Write) check() error {
	size := 0
	for _, fields := range []map[string]string{w.Headers, w.Metadata} {
		for name, value := range fields {
			size += len(name) + len(value)
			if !utf8.ValidString(name) || !utf8.ValidString(value) {
				return ErrText
			}
		}
	}
	if size > 2*MetadataMax { // what S3 allows for metadata, and as much for headers
		return ErrMetadata
	}
	return nil
}

// commit writes the item in a transaction that may do more.
func (s *Store) commit(ctx context.Context, in Bucket, key string, o *eventspb.Object, condition Condition, txn *eventspb.Txn) (*Object, error) {
	value, err := proto.Marshal(o)
	if err != nil {
		return nil, fmt.Errorf("encode object: %w", err)
	}
	if len(value) > events.BodyMax {
		return nil, ErrTooLarge
	}
	txn.Puts = append(txn.Puts, &eventspb.Put{Space: in.space(), Key: key, Value: value, Emit: in.space(), Blobs: blobsOf(o)})
	outcome, err := s.commitIf(ctx, in, key, condition, txn)
	if err != nil {
		return nil, err
	}
	return &Object{Object: o, Key: key, Modified: s.clock.Now().UTC(), Revision: outcome.GetRevision()}, nil
}

// Remove deletes one object if a condition holds for it.
func (s *Store) Remove(ctx context.Context, in Bucket, key string, condition Condition) error {
	if err := checkKey(key); err != nil {
		return err
	}
	txn := &eventspb.Txn{Deletes: []*eventspb.Delete{{Space: in.space(), Key: key, Emit: in.space()}}}
	_, err := s.commitIf(ctx, in, key, condition, txn)
	return err
}

// commitIf commits once the condition holds for the object as the transaction finds
// it.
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
				Space: in.space(), Key: key, Test: &eventspb.Condition_Revision{Revision: revision},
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

// holds looks at the object once.
func (s *Store) holds(ctx context.Context, in Bucket, key string, condition Condition) error {
	old, err := s.Get(ctx, in, key)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return err
	}
	return condition(old)
}
