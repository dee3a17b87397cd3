package bucket

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/blob"
	"github.com/covey-dev/covey/internal/clock"
)

// KeyMax is the longest key of an object in bytes, as with S3.
const KeyMax = 1024

// MetadataMax bounds the bytes of names and values in an object's metadata.
const MetadataMax = 2 << 10

// Blobs is the part of the blob store that content needs. [blob.Store] is one.
type Blobs interface {
	// Put returns once what r yields is durable.
	Put(ctx context.Context, r io.Reader) (blob.Digest, int64, error)
	// Stream reads a blob from an offset on.
	Stream(ctx context.Context, d blob.Digest, offset int64) (io.ReadCloser, error)
}

// Store is the objects of all buckets. It is safe for concurrent use.
type Store struct {
	items events.Store
	blobs Blobs
	clock clock.Clock
	// The constants of the same names; tests make them smaller.
	pieceSize int64
	piecesMax int
}

// New returns a store over the event plane and the blob store.
func New(items events.Store, blobs Blobs, clk clock.Clock) *Store {
	return &Store{items: items, blobs: blobs, clock: clk, pieceSize: pieceSize, piecesMax: piecesMax}
}

// Bucket names one bucket of an app.
type Bucket struct{ App, Name string }

// space is the space of the objects, and the stream that tells of them.
func (b Bucket) space() string { return events.Name(events.KindBucket, b.App, b.Name) }

// Object is an object as it is stored.
type Object struct {
	*eventspb.Object
	Key string
	// Modified is when it was written.
	Modified time.Time
	// Revision grows with each write.
	Revision uint64
}

var (
	// ErrNotFound says that there is no such object.
	ErrNotFound = errors.New("no such object")
	// ErrBadKey says that a key is empty, too long, or no text.
	ErrBadKey = fmt.Errorf("a key has 1 to %d bytes of UTF-8 and no NUL", KeyMax)
	// ErrText says that something about an object is not UTF-8.
	ErrText = errors.New("a header or a note of the object is not UTF-8")
	// ErrMetadata says that an object's metadata is too large.
	ErrMetadata = fmt.Errorf("the metadata is larger than %d bytes", MetadataMax)
	// ErrPrecondition says that the object is not what the caller expected.
	ErrPrecondition = errors.New("the object is not in the expected state")
	// ErrConflict says that others kept changing the object at the same time.
	ErrConflict = errors.New("the object is being changed by others")
)

// checkKey refuses what the event plane could not keep.
func checkKey(key string) error {
	if key == "" || len(key) > KeyMax || !utf8.ValidString(key) || strings.ContainsRune(key, 0) {
		return ErrBadKey
	}
	return nil
}

// Get returns what is known of an object, or an error that is [ErrNotFound].
func (s *Store) Get(ctx context.Context, in Bucket, key string) (*Object, error) {
	if err := checkKey(key); err != nil {
		return nil, err
	}
	item, err := s.items.Get(ctx, in.space(), key)
	if err != nil {
		return nil, fmt.Errorf("get object: %w", err)
	}
	if item == nil {
		return nil, ErrNotFound
	}
	return objectOf(item)
}

// objectOf reads an item.
func objectOf(item *eventspb.Item) (*Object, error) {
	o := &Object{
		Object: &eventspb.Object{}, Key: item.GetKey(),
		Modified: time.UnixMilli(item.GetModifiedUnixMs()).UTC(), Revision: item.GetRevision(),
	}
	if err := proto.Unmarshal(item.GetValue(), o.Object); err != nil {
		return nil, fmt.Errorf("read item of object %q: %w", item.GetKey(), err)
	}
	return o, nil
}

// deleteBatch bounds the deletions of one transaction: each record carries the object
// that went.
const deleteBatch = 100

// Delete deletes objects. Those that are not there are no error. After an error some
// may be gone.
func (s *Store) Delete(ctx context.Context, in Bucket, keys ...string) error {
	for len(keys) > 0 {
		n := min(len(keys), deleteBatch)
		txn := &eventspb.Txn{}
		for _, key := range keys[:n] {
			if err := checkKey(key); err != nil {
				return err
			}
			txn.Deletes = append(txn.Deletes, &eventspb.Delete{Space: in.space(), Key: key, Emit: in.space()})
		}
		if _, err := s.items.Commit(ctx, txn); err != nil {
			return fmt.Errorf("delete objects: %w", err)
		}
		keys = keys[n:]
	}
	return nil
}

// Empty reports whether a bucket has neither objects nor unfinished uploads.
func (s *Store) Empty(ctx context.Context, in Bucket) (bool, error) {
	for _, space := range []string{in.space(), in.uploads()} {
		page, err := s.items.Range(ctx, &eventspb.RangeRequest{Space: space, Max: 1, KeysOnly: true})
		if err != nil {
			return false, fmt.Errorf("look into bucket: %w", err)
		}
		if len(page.GetItems()) > 0 {
			return false, nil
		}
	}
	return true, nil
}
