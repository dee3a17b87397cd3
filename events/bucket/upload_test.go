package bucket_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
)

func (f *fixture) begin(key string) *bucket.Upload {
	f.t.Helper()
	u, err := f.Begin(context.Background(), pictures, &eventspb.Upload{Key: key, Metadata: map[string]string{"k": "v"}})
	if err != nil {
		f.t.Fatal(err)
	}
	u, err = f.Upload(context.Background(), pictures, key, u.ID)
	if err != nil {
		f.t.Fatal(err)
	}
	return u
}

func (f *fixture) part(u *bucket.Upload, number int, content []byte) bucket.Part {
	f.t.Helper()
	o, err := f.PutPart(context.Background(), pictures, u, number, bytes.NewReader(content), nil)
	if err != nil {
		f.t.Fatal(err)
	}
	return bucket.Part{Number: number, ETag: o.GetEtag()}
}

func TestObjectNeverRefersToAReplacedPart(t *testing.T) {
	t.Parallel()
	first, second := random(bucket.MinPartSize), random(bucket.MinPartSize+1)
	for _, tc := range []struct {
		name        string
		listed      bool
		replacement []byte
		want        error
	}{
		{"a listed part changes", true, second, bucket.ErrBadPart},
		{"a listed part is sent again", true, first, nil},
		{"no part is listed", false, second, nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			f := newFixture(t)
			u := f.begin("film")
			var c bucket.Completion
			if part := f.part(u, 1, first); tc.listed {
				c.Parts = []bucket.Part{part}
			}
			replace := sync.OnceFunc(func() { f.part(u, 1, tc.replacement) })
			c.If = func(*bucket.Object) error { // runs just before the commit
				replace()
				return nil
			}
			o, err := f.Complete(t.Context(), pictures, u, c)
			if !errors.Is(err, tc.want) {
				t.Fatalf("got %v, want %v", err, tc.want)
			}
			if err == nil && !bytes.Equal(f.read(o, 0, o.GetBytes()), tc.replacement) {
				t.Error("the object has the part that was replaced")
			}
		})
	}
}

func TestPartsBecomeOneObject(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	u := f.begin("film")
	first, last := random(bucket.MinPartSize), random(10)
	parts := []bucket.Part{f.part(u, 2, first), f.part(u, 10, last)}
	f.part(u, 3, []byte("not wanted"))
	f.part(u, 2, first) // sent again
	if _, err := f.Get(t.Context(), pictures, "film"); !errors.Is(err, bucket.ErrNotFound) {
		t.Errorf("before it is complete: %v", err)
	}
	done, err := f.Complete(t.Context(), pictures, u, bucket.Completion{Parts: parts})
	if err != nil {
		t.Fatal(err)
	}
	got, err := f.Get(t.Context(), pictures, "film")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.HasSuffix(got.GetEtag(), "-2") || got.GetEtag() != done.GetEtag() || got.GetMetadata()["k"] != "v" {
		t.Errorf("got %v", got)
	}
	if !bytes.Equal(f.read(got, 0, got.GetBytes()), append(first, last...)) {
		t.Error("the data does not match the parts")
	}
	if over := f.read(got, bucket.MinPartSize-2, 5); !bytes.Equal(over, append(first[bucket.MinPartSize-2:], last[:3]...)) {
		t.Errorf("across the parts: %x", over)
	}
	if len(f.items.Changes("bucket/default/pictures")) != 1 {
		t.Error("want exactly one change record")
	}
	if _, err := f.Complete(t.Context(), pictures, u, bucket.Completion{Parts: parts}); !errors.Is(err, bucket.ErrBadPart) && !errors.Is(err, bucket.ErrNoUpload) {
		t.Errorf("again: %v", err)
	}
	if _, err := f.PutPart(t.Context(), pictures, u, 1, strings.NewReader("late"), nil); !errors.Is(err, bucket.ErrNoUpload) {
		t.Errorf("a late part: %v", err)
	}
	if n := len(f.items.Referenced()); n != 2 {
		t.Errorf("%d blobs are referenced, want 2", n)
	}
}

func TestInvalidUploadRequestsAreRejected(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	u := f.begin("film")
	small, other := f.part(u, 1, []byte("small")), f.part(u, 2, []byte("other"))
	for _, tc := range []struct {
		name  string
		parts []bucket.Part
		want  error
	}{
		{"none", []bucket.Part{}, bucket.ErrBadPart},
		{"order", []bucket.Part{other, small}, bucket.ErrPartOrder},
		{"twice", []bucket.Part{small, small}, bucket.ErrSmallPart},
		{"small", []bucket.Part{small, other}, bucket.ErrSmallPart},
		{"absent", []bucket.Part{{Number: 3, ETag: small.ETag}}, bucket.ErrBadPart},
		{"changed", []bucket.Part{{Number: 1, ETag: other.ETag}}, bucket.ErrBadPart},
	} {
		if _, err := f.Complete(t.Context(), pictures, u, bucket.Completion{Parts: tc.parts}); !errors.Is(err, tc.want) {
			t.Errorf("%s: got %v, want %v", tc.name, err, tc.want)
		}
	}
	if _, err := f.Upload(t.Context(), pictures, "other", u.ID); !errors.Is(err, bucket.ErrNoUpload) {
		t.Errorf("another key: %v", err)
	}
	if err := f.Abort(t.Context(), pictures, u); err != nil {
		t.Fatal(err)
	}
	if left, err := f.Uploads(t.Context(), pictures, ""); err != nil || len(left) != 0 {
		t.Errorf("left: %v, %v", left, err)
	}
	if err := f.RemoveIfEmpty(t.Context(), pictures, func(context.Context) error { return nil }); err != nil {
		t.Errorf("the bucket is not empty: %v", err)
	}
	if err := f.Abort(t.Context(), pictures, u); !errors.Is(err, bucket.ErrNoUpload) {
		t.Errorf("again: %v", err)
	}
}

// TestManyPiecesAreJoined completes an upload that has more pieces than an item can
// list.
func TestManyPiecesAreJoined(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.SetPieces(2<<20, 4)
	u := f.begin("film")
	content := random(3*bucket.MinPartSize + 7)
	var parts []bucket.Part
	for i := range 4 {
		parts = append(parts, f.part(u, i+1, content[i*bucket.MinPartSize:min((i+1)*bucket.MinPartSize, len(content))]))
	}
	done, err := f.Complete(t.Context(), pictures, u, bucket.Completion{Parts: parts})
	if err != nil {
		t.Fatal(err)
	}
	if n := len(done.GetPieces()); n != 4 {
		t.Errorf("%d pieces", n)
	}
	if !bytes.Equal(f.read(done, 0, done.GetBytes()), content) {
		t.Error("the data does not match the parts")
	}
}

func TestContentIsCutIntoPieces(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.SetPieces(10<<10, 4)
	want := random(31 << 10)
	o := f.put("x", want)
	if len(o.GetPieces()) != 4 || !bytes.Equal(f.read(o, 0, o.GetBytes()), want) || !bytes.Equal(f.read(o, 15<<10, 10<<10), want[15<<10:25<<10]) {
		t.Errorf("%d pieces", len(o.GetPieces()))
	}
	if _, err := f.Put(t.Context(), pictures, "y", bytes.NewReader(random(41<<10)), bucket.WriteOptions{}); !errors.Is(err, errdefs.ErrTooLarge) {
		t.Errorf("too many pieces: %v", err)
	}
}

// The commit tests each part's revision. Only the parts' records are written, because their data would be 5 GB.
func TestLargestCompletionFitsIntoATransaction(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	in := bucket.Bucket{App: strings.Repeat("a", 63), Name: strings.Repeat("b", 63)}
	u, err := f.Begin(t.Context(), in, &eventspb.Upload{
		Key: strings.Repeat("k", bucket.MaxKey), Metadata: map[string]string{"m": strings.Repeat("v", bucket.MaxMetadata-1)},
	})
	if err != nil {
		t.Fatal(err)
	}
	var last *eventspb.Txn
	f.items.Before = func(txn *eventspb.Txn) error { last = txn; return nil }
	if _, err := f.PutPart(t.Context(), in, u, 1, strings.NewReader("x"), nil); err != nil {
		t.Fatal(err)
	}
	keyspace := last.GetPuts()[0].GetKeyspace()
	var parts eventspb.Txn
	for number := 1; number <= bucket.MaxPieces; number++ {
		key := fmt.Sprintf("%05d", number)
		digest := sha256.Sum256([]byte(key))
		value, err := proto.Marshal(&eventspb.Object{
			Bytes: bucket.MinPartSize, Pieces: []*eventspb.Piece{{Digest: digest[:], Bytes: bucket.MinPartSize}},
		})
		if err != nil {
			t.Fatal(err)
		}
		parts.Puts = append(parts.Puts, &eventspb.Put{Keyspace: keyspace, Key: key, Value: value})
	}
	if _, err := f.items.Commit(t.Context(), &parts); err != nil {
		t.Fatal(err)
	}

	if _, err := f.Complete(t.Context(), in, u, bucket.Completion{}); err != nil {
		t.Fatal(err)
	}
	if tested := len(last.GetConditions()); tested <= bucket.MaxPieces {
		t.Fatalf("the commit has only %d conditions", tested)
	}
	if size := proto.Size(last); size > events.MaxTxnBytes*7/8 { // the rest is for tags and larger revisions
		t.Errorf("the commit has %d bytes, and the limit is %d", size, events.MaxTxnBytes)
	}
}
