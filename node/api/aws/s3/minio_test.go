package s3_test

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
)

func random(size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(size)}).Read(b)
	return b
}

// wantCode requires an S3 error with the given code.
func wantCode(t *testing.T, err error, code string) {
	t.Helper()
	if got := minio.ToErrorResponse(err).Code; got != code {
		t.Errorf("got %v (%s), want %s", err, got, code)
	}
}

// TestMinioKeepsObjects runs typical operations with the MinIO client.
func TestMinioKeepsObjects(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	c, ctx := s.minio(adminKey), t.Context()
	if err := c.MakeBucket(ctx, "pictures", minio.MakeBucketOptions{Region: "eu-central-1"}); err != nil {
		t.Fatal(err)
	}
	wantCode(t, c.MakeBucket(ctx, "pictures", minio.MakeBucketOptions{}), "BucketAlreadyOwnedByYou")
	if ok, err := c.BucketExists(ctx, "pictures"); !ok || err != nil {
		t.Fatalf("the bucket is not there: %v", err)
	}
	if ok, err := c.BucketExists(ctx, "nothing"); ok || err != nil {
		t.Fatalf("another bucket is there: %v", err)
	}
	for _, size := range []int{0, 5, 1 << 10, 64 << 10, 3<<20 + 7} {
		want := random(size)
		put, err := c.PutObject(ctx, "pictures", "dir/a b+c%.png", bytes.NewReader(want), int64(size), minio.PutObjectOptions{
			ContentType: "image/png", UserMetadata: map[string]string{"Author": "me"}, SendContentMd5: size == 5,
		})
		if err != nil {
			t.Fatalf("%d bytes: %v", size, err)
		}
		o, err := c.GetObject(ctx, "pictures", "dir/a b+c%.png", minio.GetObjectOptions{})
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(o)
		info, statErr := c.StatObject(ctx, "pictures", "dir/a b+c%.png", minio.StatObjectOptions{})
		if err := errors.Join(err, statErr); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%d bytes came back as %d, %v", size, len(got), err)
		}
		if info.ETag != put.ETag || info.ContentType != "image/png" || info.UserMetadata["Author"] != "me" || info.Size != int64(size) {
			t.Errorf("%d bytes: %+v", size, info)
		}
	}
	o, err := c.GetObject(ctx, "pictures", "dir/a b+c%.png", minio.GetObjectOptions{})
	if err != nil {
		t.Fatal(err)
	}
	part := make([]byte, 100)
	if _, err := o.ReadAt(part, 2<<20); err != nil || !bytes.Equal(part, random(3<<20 + 7)[2<<20:2<<20+100]) {
		t.Errorf("a range in the middle: %v", err)
	}
	_, err = c.StatObject(ctx, "pictures", "absent", minio.StatObjectOptions{})
	wantCode(t, err, "NoSuchKey")
	wantCode(t, c.RemoveBucket(ctx, "pictures"), "BucketNotEmpty")
	if err := c.RemoveObject(ctx, "pictures", "dir/a b+c%.png", minio.RemoveObjectOptions{}); err != nil {
		t.Error(err)
	}
	if err := c.RemoveBucket(ctx, "pictures"); err != nil {
		t.Error(err)
	}
}

func TestMinioUploadsInParts(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	c, ctx := s.minio(adminKey), t.Context()
	if err := c.MakeBucket(ctx, "films", minio.MakeBucketOptions{}); err != nil {
		t.Fatal(err)
	}
	want := random(11<<20 + 3)
	// With an unknown size, the client uses a multipart upload.
	put, err := c.PutObject(ctx, "films", "film", io.MultiReader(bytes.NewReader(want)), -1, minio.PutObjectOptions{PartSize: 5 << 20})
	if err != nil {
		t.Fatal(err)
	}
	if !strings.HasSuffix(put.ETag, "-3") {
		t.Errorf("the ETag is %s", put.ETag)
	}
	dst := minio.CopyDestOptions{Bucket: "films", Object: "copy"}
	if _, err := c.CopyObject(ctx, dst, minio.CopySrcOptions{Bucket: "films", Object: "film"}); err != nil {
		t.Fatal(err)
	}
	// Composing copies parts of objects into an upload.
	dst.Object = "twice"
	src := minio.CopySrcOptions{Bucket: "films", Object: "film"}
	if _, err := c.ComposeObject(ctx, dst, src, src); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string][]byte{"film": want, "copy": want, "twice": append(slices.Clone(want), want...)} {
		o, err := c.GetObject(ctx, "films", name, minio.GetObjectOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(o); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s came back as %d bytes, %v", name, len(got), err)
		}
	}
	for upload := range c.ListIncompleteUploads(ctx, "films", "", true) {
		t.Errorf("left: %+v", upload)
	}
}

func TestMinioLists(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	c, ctx := s.minio(adminKey), t.Context()
	if err := c.MakeBucket(ctx, "many", minio.MakeBucketOptions{}); err != nil {
		t.Fatal(err)
	}
	want := []string{"a", "a/1", "a/2", "b c/1", "ü&<>\n", "z"}
	for _, key := range want {
		if _, err := c.PutObject(ctx, "many", key, strings.NewReader(key), int64(len(key)), minio.PutObjectOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	slices.Sort(want)
	list := func(o minio.ListObjectsOptions) []string {
		var keys []string
		for info := range c.ListObjects(ctx, "many", o) {
			if info.Err != nil {
				t.Fatal(info.Err)
			}
			keys = append(keys, info.Key)
		}
		return keys
	}
	for _, v1 := range []bool{false, true} {
		if got := list(minio.ListObjectsOptions{Recursive: true, UseV1: v1, MaxKeys: 2}); !slices.Equal(got, want) {
			t.Errorf("v1 is %v: all are %q", v1, got)
		}
		got := list(minio.ListObjectsOptions{UseV1: v1, MaxKeys: 2})
		slices.Sort(got)
		if !slices.Equal(got, []string{"a", "a/", "b c/", "z", "ü&<>\n"}) {
			t.Errorf("v1 is %v: the top is %q", v1, got)
		}
		if got := list(minio.ListObjectsOptions{Prefix: "a/", UseV1: v1}); !slices.Equal(got, []string{"a/1", "a/2"}) {
			t.Errorf("v1 is %v: the folder is %q", v1, got)
		}
	}
	gone := make(chan minio.ObjectInfo, len(want))
	for _, key := range want {
		gone <- minio.ObjectInfo{Key: key}
	}
	close(gone)
	for e := range c.RemoveObjects(ctx, "many", gone, minio.RemoveObjectsOptions{}) {
		t.Errorf("remove: %+v", e)
	}
	if got := list(minio.ListObjectsOptions{Recursive: true}); len(got) != 0 {
		t.Errorf("left: %q", got)
	}
}

func TestPresignedURLsWorkWithoutAClient(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	c, ctx := s.minio(adminKey), t.Context()
	if err := c.MakeBucket(ctx, "shared", minio.MakeBucketOptions{}); err != nil {
		t.Fatal(err)
	}
	up, err := c.PresignedPutObject(ctx, "shared", "a/b c.txt", time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	do := func(method string, u *url.URL, body string) (int, string, http.Header) {
		req, err := http.NewRequestWithContext(ctx, method, u.String(), strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = resp.Body.Close() }()
		raw, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode, string(raw), resp.Header
	}
	if status, body, _ := do("PUT", up, "hello"); status != 200 {
		t.Fatalf("put: %d %s", status, body)
	}
	params := url.Values{"response-content-type": {"text/plain"}}
	down, err := c.PresignedGetObject(ctx, "shared", "a/b c.txt", time.Minute, params)
	if err != nil {
		t.Fatal(err)
	}
	if status, body, h := do("GET", down, ""); status != 200 || body != "hello" || h.Get("Content-Type") != "text/plain" {
		t.Errorf("get: %d %q %v", status, body, h)
	}
	if status, body, _ := do("PUT", down, "other"); status != 403 || !strings.Contains(body, "SignatureDoesNotMatch") {
		t.Errorf("a URL for reading wrote: %d %s", status, body)
	}
	late := *down
	late.RawQuery = strings.Replace(late.RawQuery, "X-Amz-Expires=60", "X-Amz-Expires=99", 1)
	if status, body, _ := do("GET", &late, ""); status != 403 {
		t.Errorf("a URL with more time: %d %s", status, body)
	}
}

func TestKeysDoWhatTheirScopesSay(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	ctx := t.Context()
	if err := s.minio(adminKey).MakeBucket(ctx, "mine", minio.MakeBucketOptions{}); err != nil {
		t.Fatal(err)
	}
	put := func(key string) error {
		_, err := s.minio(key).PutObject(ctx, "mine", "x", strings.NewReader("x"), 1, minio.PutObjectOptions{})
		return err
	}
	if err := put(adminKey); err != nil {
		t.Fatal(err)
	}
	wantCode(t, put(readerKey), "AccessDenied")
	wantCode(t, put("CVKANOBODY"), "InvalidAccessKeyId")
	wantCode(t, put(shopKey), "NoSuchBucket")
	if _, err := s.minio(readerKey).StatObject(ctx, "mine", "x", minio.StatObjectOptions{}); err != nil {
		t.Errorf("a reader reads: %v", err)
	}
	if err := s.minio(shopKey).MakeBucket(ctx, "mine", minio.MakeBucketOptions{}); err != nil {
		t.Errorf("another app has a bucket of that name: %v", err)
	}
	if err := put(shopKey); err != nil {
		t.Error(err)
	}
	if n := len(s.items.Changes("bucket/shop/mine")); n != 1 {
		t.Errorf("%d changes in the other app", n)
	}
}
