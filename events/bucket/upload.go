package bucket

import (
	"context"
	"crypto/md5" //nolint:gosec // S3's ETags are MD5; not used for security
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
)

const (
	// MaxParts is the highest part number.
	MaxParts = 10000
	// MinPartSize is the minimum size of every part except the last.
	MinPartSize = 5 << 20
	// uploadTTL is how long an incomplete upload is kept.
	uploadTTL = 7 * 24 * time.Hour
)

var (
	// ErrNoUpload means that the upload does not exist.
	ErrNoUpload = errdefs.New(errdefs.ErrNotFound, "no such upload; it may have expired or been completed or aborted")
	// ErrBadPart means that a part is missing or its ETag does not match.
	ErrBadPart = errdefs.New(errdefs.ErrInvalid, "a part is missing or has a different ETag")
	// ErrPartOrder means that the parts are not sorted by number.
	ErrPartOrder = errdefs.New(errdefs.ErrInvalid, "the parts are not in ascending order")
	// ErrPartNumber means that a part number is out of range.
	ErrPartNumber = errdefs.New(errdefs.ErrTooLarge, fmt.Sprintf("the part number must be between 1 and %d", MaxParts))
	// ErrSmallPart means that a part other than the last is too small.
	ErrSmallPart = errdefs.New(errdefs.ErrInvalid, fmt.Sprintf("every part except the last must be at least %d bytes", MinPartSize))
)

// Upload is a multipart upload in progress.
type Upload struct {
	*eventspb.Upload
	ID      string
	Started time.Time

	revision uint64
	expires  int64 // on the replicated clock
}

// Part names a part of an upload.
type Part struct {
	Number int
	ETag   string
}

// uploads returns the keyspace for a bucket's uploads.
func (b Bucket) uploads() string { return b.name(events.KindUpload) }

// parts returns the keyspace for an upload's parts. Each upload has its own, so one
// drop removes all its parts.
func (b Bucket) parts(id string) string { return b.uploads() + "/" + id }

// partKey returns a key that sorts by part number.
func partKey(number int) string { return fmt.Sprintf("%05d", number) }

// Begin starts a multipart upload, which expires after a week.
func (s *Store) Begin(ctx context.Context, in Bucket, upload *eventspb.Upload) (*Upload, error) {
	w := WriteOptions{Headers: upload.GetHeaders(), Metadata: upload.GetMetadata()}
	if err := errors.Join(CheckKey(upload.GetKey()), w.check()); err != nil {
		return nil, err
	}
	txn := &eventspb.Txn{}
	value, err := events.EncodeValue(txn, upload)
	if err != nil {
		return nil, fmt.Errorf("encode upload: %w", err)
	}
	id := ulid.MustNew(ulid.Timestamp(s.clock.Now()), ulid.DefaultEntropy()).String()
	txn.Puts = []*eventspb.Put{{Keyspace: in.uploads(), Key: id, Value: value, TtlMs: uploadTTL.Milliseconds()}}
	if _, err := s.items.Commit(ctx, txn); err != nil {
		return nil, fmt.Errorf("begin upload: %w", err)
	}
	return s.Upload(ctx, in, upload.GetKey(), id) // only the store knows when it expires
}

// Upload returns an object's upload, or [ErrNoUpload].
func (s *Store) Upload(ctx context.Context, in Bucket, key, id string) (*Upload, error) {
	if _, err := ulid.ParseStrict(id); err != nil {
		return nil, ErrNoUpload
	}
	item, err := s.items.Get(ctx, in.uploads(), id)
	if err != nil {
		return nil, fmt.Errorf("get upload: %w", err)
	}
	if item == nil {
		return nil, ErrNoUpload
	}
	u, err := uploadOf(item)
	if err == nil && u.GetKey() != key {
		return nil, ErrNoUpload
	}
	return u, err
}

func uploadOf(item *eventspb.Item) (*Upload, error) {
	u := &Upload{
		Upload: &eventspb.Upload{}, ID: item.GetKey(), Started: time.UnixMilli(item.GetModifiedUnixMs()).UTC(),
		revision: item.GetRevision(), expires: item.GetDeadlineMs(),
	}
	if err := proto.Unmarshal(item.GetValue(), u.Upload); err != nil {
		return nil, fmt.Errorf("read item of upload %s: %w", u.ID, err)
	}
	return u, nil
}

// Uploads returns the uploads in progress under a key prefix, sorted by key and then
// start time.
func (s *Store) Uploads(ctx context.Context, in Bucket, prefix string) ([]*Upload, error) {
	var found []*Upload
	for after, more := "", true; more; {
		page, err := s.items.Range(ctx, &eventspb.RangeRequest{Keyspace: in.uploads(), After: after, Max: MaxList})
		if err != nil {
			return nil, fmt.Errorf("list uploads: %w", err)
		}
		for _, item := range page.GetItems() {
			after = item.GetKey()
			u, err := uploadOf(item)
			if err != nil {
				return nil, err
			}
			if strings.HasPrefix(u.GetKey(), prefix) {
				found = append(found, u)
			}
		}
		more = page.GetMore()
	}
	slices.SortStableFunc(found, func(a, b *Upload) int { return strings.Compare(a.GetKey(), b.GetKey()) })
	return found, nil
}

// PutPart stores a part, replacing any with the same number.
func (s *Store) PutPart(ctx context.Context, in Bucket, u *Upload, number int, body io.Reader, check func(*eventspb.Object) error) (*Object, error) {
	if number < 1 || number > MaxParts {
		return nil, ErrPartNumber
	}
	ctx, write := events.BeginWrite(ctx, in.App)
	defer write.End()
	sum := md5.New() //nolint:gosec // see above
	o := &eventspb.Object{}
	if err := s.write(ctx, o, io.TeeReader(body, sum)); err != nil {
		return nil, err
	}
	o.Etag = hex.EncodeToString(sum.Sum(nil))
	if check != nil {
		if err := check(o); err != nil {
			return nil, err
		}
	}
	txn := &eventspb.Txn{Conditions: []*eventspb.Condition{u.exists(in)}}
	value, err := events.EncodeValue(txn, o)
	if err != nil {
		return nil, fmt.Errorf("encode part: %w", err)
	}
	txn.Puts = []*eventspb.Put{{Keyspace: in.parts(u.ID), Key: partKey(number), Value: value, DeadlineMs: u.expires, Blobs: Digests(o.GetPieces()), BlobBytes: blobBytes(o)}}
	if _, err := s.items.Commit(ctx, txn); err != nil {
		return nil, uploadError("store part", err)
	}
	return &Object{Object: o, Modified: s.clock.Now().UTC()}, nil
}

// exists returns a condition that fails once the upload is gone.
func (u *Upload) exists(in Bucket) *eventspb.Condition {
	return &eventspb.Condition{Keyspace: in.uploads(), Key: u.ID, Test: &eventspb.Condition_Revision{Revision: u.revision}}
}

func uploadError(doing string, err error) error {
	if _, ok := errors.AsType[*events.ConditionError](err); ok {
		return ErrNoUpload
	}
	return fmt.Errorf("%s: %w", doing, err)
}

// Parts returns up to limit parts with numbers greater than after, and reports whether
// there are more. Each part's key is its number.
func (s *Store) Parts(ctx context.Context, in Bucket, u *Upload, after, limit int) (parts []*Object, more bool, err error) {
	req := &eventspb.RangeRequest{Keyspace: in.parts(u.ID), After: partKey(after)}
	for more = true; more && len(parts) < limit; {
		req.Max = int32(min(limit-len(parts), MaxList))
		page, err := s.items.Range(ctx, req)
		if err != nil {
			return nil, false, fmt.Errorf("list parts: %w", err)
		}
		for _, item := range page.GetItems() {
			o, err := objectOf(item)
			if err != nil {
				return nil, false, err
			}
			parts = append(parts, o)
			req.After = item.GetKey()
		}
		more = page.GetMore()
	}
	return parts, more, nil
}

// Number returns the number of a part from [Store.Parts].
func (o *Object) Number() int {
	n, _ := strconv.Atoi(o.Key) // written by partKey
	return n
}

// Abort deletes an upload and its parts.
func (s *Store) Abort(ctx context.Context, in Bucket, u *Upload) error {
	_, err := s.items.Commit(ctx, u.deleteTxn(in))
	if err != nil {
		return uploadError("abort upload", err)
	}
	return nil
}

// deleteTxn returns the transaction that deletes an upload.
func (u *Upload) deleteTxn(in Bucket) *eventspb.Txn {
	return &eventspb.Txn{
		Conditions: []*eventspb.Condition{u.exists(in)},
		Deletes:    []*eventspb.Delete{{Keyspace: in.uploads(), Key: u.ID}},
		Drops:      []*eventspb.Drop{{Keyspace: in.parts(u.ID)}},
	}
}

// Completion says how to finish an upload.
type Completion struct {
	// Parts lists the object's parts. Nil means all that were uploaded.
	Parts []Part
	// If is an optional precondition on the object being replaced.
	If Condition
	// Check, if set, can record a checksum or reject the object.
	Check func(o *eventspb.Object, parts []*Object) error
}

// Complete atomically creates an object from the listed parts and deletes the upload.
// Unlisted parts are discarded. If a part is replaced meanwhile, it starts over, and so may call c.Check again.
func (s *Store) Complete(ctx context.Context, in Bucket, u *Upload, c Completion) (*Object, error) {
	for range attempts {
		done, err := s.tryComplete(ctx, in, u, c)
		failed, changed := errors.AsType[*events.ConditionError](err)
		if !changed {
			return done, err
		}
		if failed.Index == 0 { // the upload's own
			return nil, ErrNoUpload
		}
	}
	return nil, ErrConflict
}

// tryComplete returns an [events.ConditionError] if the upload or one of its parts has changed before the commit.
func (s *Store) tryComplete(ctx context.Context, in Bucket, u *Upload, c Completion) (*Object, error) {
	stored, _, err := s.Parts(ctx, in, u, 0, MaxParts)
	if err != nil {
		return nil, err
	}
	if c.Parts == nil {
		for _, part := range stored {
			c.Parts = append(c.Parts, Part{part.Number(), part.GetEtag()})
		}
	}
	picked, o, err := assemble(stored, c.Parts)
	if err == nil && c.Check != nil {
		err = c.Check(o, picked)
	}
	if err != nil {
		return nil, err
	}
	o.Headers = u.GetHeaders()
	o.Metadata = u.GetMetadata()
	o.Tags = u.GetTags()
	o.UploadId = u.ID
	// The parts have already been charged.
	ctx, write := events.BeginWrite(events.WithoutQuota(ctx), in.App)
	defer write.End()
	if err := s.link(ctx, o, picked); err != nil {
		return nil, err
	}
	txn := u.deleteTxn(in)
	if len(o.GetPieces()) > s.maxPieces {
		if err := s.join(ctx, o); err != nil {
			return nil, err
		}
	} else {
		for _, part := range picked { // its pieces may be collected as soon as it is replaced
			txn.Conditions = append(txn.Conditions, &eventspb.Condition{
				Keyspace: in.parts(u.ID), Key: part.Key, Test: &eventspb.Condition_Revision{Revision: part.Revision},
			})
		}
	}
	return s.commit(ctx, in, u.GetKey(), o, c.If, txn)
}
