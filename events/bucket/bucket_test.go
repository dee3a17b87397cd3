package bucket_test

import (
	"bytes"
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/bucket/buckettest"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/errdefs"
)

var pictures = bucket.Bucket{App: "default", Name: "pictures"}

// fixture is an in-memory store.
type fixture struct {
	*bucket.Store
	t     testing.TB
	items *buckettest.Items
	blobs *buckettest.Blobs
}

func newFixture(t testing.TB) *fixture {
	f := &fixture{t: t, items: buckettest.NewItems(), blobs: buckettest.NewBlobs()}
	f.Store = bucket.New(f.items, f.blobs, clock.System{})
	return f
}

func (f *fixture) put(key string, content []byte) *bucket.Object {
	f.t.Helper()
	o, err := f.Put(context.Background(), pictures, key, bytes.NewReader(content), bucket.WriteOptions{})
	if err != nil {
		f.t.Fatalf("put %q: %v", key, err)
	}
	return o
}

func (f *fixture) read(o *bucket.Object, offset, length int64) []byte {
	f.t.Helper()
	r := f.Read(context.Background(), o, offset, length)
	got, err := io.ReadAll(r)
	if err := errors.Join(err, r.Close()); err != nil {
		f.t.Fatalf("read %q: %v", o.Key, err)
	}
	return got
}

// random returns pseudorandom bytes seeded by size.
func random(size int) []byte {
	b := make([]byte, size)
	r := rand.NewChaCha8([32]byte{byte(size)})
	_, _ = r.Read(b)
	return b
}

func TestObjectRoundTrip(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	for _, size := range []int{0, 1, bucket.MaxInline, bucket.MaxInline + 1, 100 << 10} {
		want := random(size)
		put := f.put("a/b", want)
		got, err := f.Get(t.Context(), pictures, "a/b")
		if err != nil {
			t.Fatal(err)
		}
		if got.GetBytes() != int64(size) || got.GetEtag() != fmt.Sprintf("%x", md5.Sum(want)) || got.Revision != put.Revision {
			t.Errorf("%d bytes: %v", size, got)
		}
		if !bytes.Equal(f.read(got, 0, got.GetBytes()), want) {
			t.Errorf("%d bytes came back differently", size)
		}
		from, to := size/3, size/2
		if !bytes.Equal(f.read(got, int64(from), int64(to-from)), want[from:to]) {
			t.Errorf("bytes %d to %d of %d are wrong", from, to, size)
		}
	}
	if _, err := f.Get(t.Context(), pictures, "a"); !errors.Is(err, bucket.ErrNotFound) {
		t.Errorf("an absent object: %v", err)
	}
}

func TestEachChangeEmitsOneRecord(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.put("x", []byte("one"))
	f.put("x", []byte("second"))
	if err := f.Delete(t.Context(), pictures, "x", "absent"); err != nil {
		t.Fatal(err)
	}
	changes := f.items.Changes("bucket/default/pictures")
	if len(changes) != 3 {
		t.Fatalf("%d changes, want 3", len(changes))
	}
	size := func(item *eventspb.Item) int64 {
		o := &eventspb.Object{}
		if err := proto.Unmarshal(item.GetValue(), o); err != nil {
			t.Fatal(err)
		}
		return o.GetBytes()
	}
	if changes[1].GetKey() != "x" || size(changes[1].GetOld()) != 3 || size(changes[1].GetNew()) != 6 {
		t.Errorf("the second change is %v", changes[1])
	}
	if changes[2].GetNew() != nil || size(changes[2].GetOld()) != 6 {
		t.Errorf("the deletion is %v", changes[2])
	}
}

// truncatedReader fails like a client that disconnects.
type truncatedReader struct{ r io.Reader }

func (c truncatedReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

func TestTruncatedBodyCreatesNoObject(t *testing.T) {
	t.Parallel()
	for _, size := range []int{0, 10, bucket.MaxInline + 1, 1 << 20} {
		f := newFixture(t)
		_, err := f.Put(t.Context(), pictures, "x", truncatedReader{bytes.NewReader(random(size))}, bucket.WriteOptions{})
		if !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("%d bytes: %v", size, err)
		}
		if _, err := f.Get(t.Context(), pictures, "x"); !errors.Is(err, bucket.ErrNotFound) {
			t.Errorf("%d bytes were kept: %v", size, err)
		}
	}
}

func TestRejectedBodyCreatesNoObject(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	no := errors.New("no")
	_, err := f.Put(t.Context(), pictures, "x", strings.NewReader("x"), bucket.WriteOptions{Check: func(*eventspb.Object) error { return no }})
	if !errors.Is(err, no) || len(f.items.Changes("bucket/default/pictures")) != 0 {
		t.Errorf("got %v", err)
	}
}

func TestInvalidKeysAreRejected(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	for _, key := range []string{"", strings.Repeat("x", bucket.MaxKey+1), "a\xff", "a\x00b"} {
		if _, err := f.Put(t.Context(), pictures, key, strings.NewReader("x"), bucket.WriteOptions{}); !errors.Is(err, bucket.ErrBadKey) {
			t.Errorf("%.10q: %v", key, err)
		}
	}
	noted := bucket.WriteOptions{Metadata: map[string]string{"by": "caf\xe9"}}
	if _, err := f.Put(t.Context(), pictures, "a", strings.NewReader("x"), noted); !errors.Is(err, bucket.ErrText) {
		t.Errorf("non-UTF-8 metadata: %v", err)
	}
	f.put("../a//b/", []byte("odd, but fine"))
}

func TestConditionalPutLosesNoWrite(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.put("n", []byte("0"))
	// Inject a concurrent write between each read and commit.
	meanwhile := 3
	f.items.Before = func(txn *eventspb.Txn) error {
		if len(txn.GetConditions()) > 0 && meanwhile > 0 {
			meanwhile--
			f.put("n", []byte("other"))
		}
		return nil
	}
	var seen []string
	_, err := f.Put(t.Context(), pictures, "n", strings.NewReader("mine"), bucket.WriteOptions{If: func(old *bucket.Object) error {
		seen = append(seen, string(old.GetBody()))
		return nil
	}})
	if err != nil || meanwhile != 0 || seen[len(seen)-1] != "other" {
		t.Errorf("%v, saw %q", err, seen)
	}
	fresh := bucket.WriteOptions{If: func(old *bucket.Object) error {
		if old != nil {
			return bucket.ErrPrecondition
		}
		return nil
	}}
	if _, err := f.Put(t.Context(), pictures, "n", strings.NewReader("x"), fresh); !errors.Is(err, bucket.ErrPrecondition) {
		t.Errorf("existing object: %v", err)
	}
}

func TestCopySharesTheContent(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	want := random(1 << 20)
	from := f.put("a", want)
	to := bucket.Bucket{App: "default", Name: "copies"}
	if _, err := f.Copy(t.Context(), from, to, "b", &bucket.WriteOptions{Metadata: map[string]string{"k": "v"}}); err != nil {
		t.Fatal(err)
	}
	got, err := f.Get(t.Context(), to, "b")
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(f.read(got, 0, got.GetBytes()), want) || got.GetMetadata()["k"] != "v" || got.GetOrigin() != "Copy" {
		t.Errorf("the copy is %v", got)
	}
	if f.blobs.Len() != 1 {
		t.Errorf("%d blobs", f.blobs.Len())
	}
	if err := f.Delete(t.Context(), pictures, "a"); err != nil {
		t.Fatal(err)
	}
	if len(f.items.Referenced()) != 1 {
		t.Error("the copy does not reference its blobs")
	}
}

// TestListingsMatchNaiveListing compares paginated listings with a naive
// implementation.
func TestListingsMatchNaiveListing(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		f := newFixture(t)
		keys := rapid.SliceOfDistinct(rapid.StringMatching(`[ab/]{1,6}`), rapid.ID[string]).Draw(rt, "keys")
		for _, key := range keys {
			f.put(key, nil)
		}
		slices.Sort(keys)
		prefix := rapid.StringMatching(`[ab/]{0,2}`).Draw(rt, "prefix")
		delimiter := rapid.SampledFrom([]string{"", "/", "a", "b/"}).Draw(rt, "delimiter")
		size := rapid.IntRange(1, 4).Draw(rt, "size")
		var want []string
		for _, key := range keys {
			rest, ok := strings.CutPrefix(key, prefix)
			if !ok {
				continue
			}
			if i := strings.Index(rest, delimiter); delimiter != "" && i >= 0 {
				key = prefix + rest[:i] + delimiter + "*"
			}
			if len(want) == 0 || want[len(want)-1] != key {
				want = append(want, key)
			}
		}
		var got []string
		for after, pages := "", 0; ; pages++ {
			l, err := f.List(context.Background(), pictures, bucket.ListRequest{Prefix: prefix, Delimiter: delimiter, After: after, Max: size})
			if err != nil {
				rt.Fatal(err)
			}
			page := map[string]bool{}
			for _, o := range l.Objects {
				page[o.Key] = true
			}
			for _, p := range l.Prefixes {
				page[p+"*"] = true
			}
			if len(page) > size || l.Next != "" && len(page) < size || pages > len(keys) {
				rt.Fatalf("page %d has %v, next %q", pages, page, l.Next)
			}
			got = append(got, slices.Sorted(maps.Keys(page))...)
			if after = l.Next; after == "" {
				break
			}
		}
		slices.Sort(want)
		slices.Sort(got)
		if !slices.Equal(got, want) {
			rt.Fatalf("got %q, want %q", got, want)
		}
	})
}

func TestNoWriteSucceedsWhileItsBucketIsRemoved(t *testing.T) {
	t.Parallel()
	f, ctx := newFixture(t), t.Context()
	put := func() error {
		_, err := f.Put(ctx, pictures, "a", strings.NewReader("x"), bucket.WriteOptions{})
		return err
	}
	inUse := errdefs.New(errdefs.ErrConflict, "in use")
	removals := 0
	removeWith := func(result error) error {
		return f.RemoveIfEmpty(ctx, pictures, func(context.Context) error {
			removals++
			if err := put(); !errors.Is(err, bucket.ErrClosed) {
				t.Errorf("a write after the check got %v", err)
			}
			return result
		})
	}
	if err := removeWith(inUse); !errors.Is(err, inUse) {
		t.Fatal(err)
	}
	if err := put(); err != nil {
		t.Fatalf("after a refused removal: %v", err)
	}
	if err := removeWith(nil); !errors.Is(err, bucket.ErrNotEmpty) || removals != 1 {
		t.Fatalf("a bucket with an object: %v, after %d removals", err, removals)
	}
	if err := f.Delete(ctx, pictures, "a"); err != nil {
		t.Fatal(err)
	}
	if err := removeWith(context.DeadlineExceeded); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatal(err)
	}
	if err := put(); !errors.Is(err, bucket.ErrClosed) {
		t.Errorf("after a removal that may still commit: %v", err)
	}
}
