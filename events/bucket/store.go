package bucket

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/errdefs"
)

// MaxKey is the maximum key length in bytes, as in S3.
const MaxKey = 1024

// MaxMetadata limits the total size of an object's metadata names and values.
const MaxMetadata = 2 << 10

// Blobs is the subset of [blob.Store] that this package uses.
type Blobs interface {
	// Put returns once the data is durable.
	Put(ctx context.Context, r io.Reader) (blob.Digest, int64, error)
	// Stream reads a blob starting at offset.
	Stream(ctx context.Context, d blob.Digest, offset int64) (io.ReadCloser, error)
	// Pin keeps an app's pieces readable until unpin is called, even if they are deleted.
	Pin(app string, pieces []*eventspb.Piece) (unpin func())
}

// Store holds the objects of all buckets. It is safe for concurrent use.
type Store struct {
	items events.Store
	blobs Blobs
	clock clock.Clock
	// These default to the constants of the same names. Tests lower them.
	pieceSize int64
	maxPieces int
}

// New returns a Store backed by the given item and blob stores.
func New(items events.Store, blobs Blobs, clk clock.Clock) *Store {
	return &Store{items: items, blobs: blobs, clock: clk, pieceSize: pieceSize, maxPieces: maxPieces}
}

// Bucket names one bucket of an app.
type Bucket struct {
	App, Name   string
	Incarnation uint64
}

// Of returns the bucket that a source defines.
func Of(s *clusterpb.Source) Bucket {
	return Bucket{App: s.GetApp(), Name: s.GetName(), Incarnation: s.GetIncarnation()}
}

func (b Bucket) name(kind events.Kind) string {
	return events.WithIncarnation(events.Name(kind, b.App, b.Name), b.Incarnation)
}

// StoredName returns the name of the bucket's keyspace and change stream.
func (b Bucket) StoredName() string { return b.name(events.KindBucket) }

// Object is a stored object.
type Object struct {
	*eventspb.Object
	Key string
	// Modified is the time of the last write.
	Modified time.Time
	// Revision increases with each write.
	Revision uint64

	keyspace string // for Copy and Read
}

// In reports whether an object from [Store.Get] belongs to b.
func (o *Object) In(b Bucket) bool { return o.keyspace == b.StoredName() }

var (
	// ErrNotFound means that the object does not exist.
	ErrNotFound = errdefs.New(errdefs.ErrNotFound, "no such object")
	// ErrBadKey means that a key is empty, too long or not valid text.
	ErrBadKey = errdefs.New(errdefs.ErrInvalid, fmt.Sprintf("a key must be 1 to %d bytes of UTF-8 without NUL", MaxKey))
	// ErrText means that a header or metadata entry is not valid UTF-8.
	ErrText = errdefs.New(errdefs.ErrInvalid, "object headers and metadata must be valid UTF-8")
	// ErrMetadata means that an object's metadata is too large.
	ErrMetadata = errdefs.New(errdefs.ErrInvalid, fmt.Sprintf("the metadata is larger than %d bytes", MaxMetadata))
	// ErrPrecondition means that a write's condition failed.
	ErrPrecondition = errdefs.New(errdefs.ErrConflict, "the object is not in the expected state")
	// ErrConflict means that a conditional write kept losing to concurrent writes.
	ErrConflict = errdefs.New(errdefs.ErrConflict, "the object is being modified concurrently")
)

// CheckKey rejects keys that cannot be stored.
func CheckKey(key string) error {
	badLength := key == "" || len(key) > MaxKey
	if badLength || !utf8.ValidString(key) || strings.ContainsRune(key, 0) {
		return ErrBadKey
	}
	return nil
}

// Get returns an object's metadata, or [ErrNotFound].
func (s *Store) Get(ctx context.Context, in Bucket, key string) (*Object, error) {
	if err := CheckKey(key); err != nil {
		return nil, err
	}
	item, err := s.items.Get(ctx, in.StoredName(), key)
	if err != nil {
		return nil, fmt.Errorf("get object: %w", err)
	}
	if item == nil {
		return nil, ErrNotFound
	}
	o, err := objectOf(item)
	if err == nil {
		o.keyspace = in.StoredName()
	}
	return o, err
}

// objectOf decodes the object in an item.
func objectOf(item *eventspb.Item) (*Object, error) {
	o := &Object{
		Object: &eventspb.Object{}, Key: item.GetKey(),
		Modified: time.UnixMilli(item.GetModifiedUnixMs()).UTC(), Revision: item.GetRevision(),
	}
	if err := proto.Unmarshal(item.GetValue(), o.Object); err != nil {
		return nil, fmt.Errorf("read item of object %q: %w", item.GetKey(), err)
	}
	if ms := o.GetWrittenUnixMs(); ms != 0 {
		o.Modified = time.UnixMilli(ms).UTC()
	}
	return o, nil
}

// deleteBatch limits the deletes per transaction, because each change record includes
// the deleted object.
const deleteBatch = 100

// Delete deletes objects and ignores missing ones. If it fails, some may already have
// been deleted.
func (s *Store) Delete(ctx context.Context, in Bucket, keys ...string) error {
	for len(keys) > 0 {
		n := min(len(keys), deleteBatch)
		txn := &eventspb.Txn{}
		for _, key := range keys[:n] {
			if err := CheckKey(key); err != nil {
				return err
			}
			txn.Deletes = append(txn.Deletes, &eventspb.Delete{Keyspace: in.StoredName(), Key: key, Emit: in.StoredName()})
		}
		if _, err := s.items.Commit(ctx, txn); err != nil {
			return fmt.Errorf("delete objects: %w", err)
		}
		keys = keys[n:]
	}
	return nil
}
