package maprun

import (
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"path"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/project"
)

// listPatience is how long a listing that has begun waits out an outage.
const listPatience = 5 * time.Minute

// uploadsAtOnce hides the round trips of a result with many small files.
const uploadsAtOnce = 16

// Prefix names the objects whose keys begin with Key.
type Prefix struct{ App, Bucket, Key string }

// eachObject visits the objects below a prefix in the order of their keys, until visit returns false.
// It skips the empty objects with which some programs mark a folder.
func eachObject(ctx context.Context, c *client.Client, prefix Prefix, visit func(client.ObjectInfo) bool) error {
	fetch := func(next string, _ int) (*client.ObjectPage, error) {
		for asked := time.Now(); ; {
			page, err := c.Objects(ctx, prefix.App, prefix.Bucket, prefix.Key, next, true)
			outage := errors.Is(err, client.ErrUnavailable) || errors.As(err, new(*client.UnknownOutcomeError))
			mayWait := next != "" && time.Since(asked) < listPatience
			if !outage || !mayWait || !backoff.Sleep(ctx, time.Second) {
				return page, err
			}
		}
	}
	for page, err := range client.Pages(client.All, fetch) {
		if errors.Is(err, client.ErrNotFound) {
			return project.Inputf("the app %s has no bucket %s; if you mean a path on this computer, begin it with ./", prefix.App, prefix.Bucket)
		}
		if err != nil {
			return fmt.Errorf("list %s:%s: %w", prefix.Bucket, prefix.Key, err)
		}
		for _, object := range page.Objects {
			marker := object.Bytes == 0 && strings.HasSuffix(object.Key, "/")
			if !marker && !visit(object) {
				return nil
			}
		}
	}
	return nil
}

// outBucket is an --out-dir in a bucket. The cluster writes the results there, except for those that the function names.
type outBucket struct {
	client *client.Client
	// prefix is empty or ends in a slash.
	prefix Prefix
	// objects has a hash of each object's name, and one of its name and ETag, as the run began. It is sorted.
	objects []uint64
	// removed has a hash of each name that the run has deleted since. The lock of the claims guards it.
	removed map[uint64]bool
}

var _ destination = (*outBucket)(nil)

func openBucket(ctx context.Context, c *client.Client, prefix Prefix) (*outBucket, error) {
	b := &outBucket{client: c, prefix: prefix, removed: map[uint64]bool{}}
	err := eachObject(ctx, c, prefix, func(o client.ObjectInfo) bool {
		name := strings.TrimPrefix(o.Key, prefix.Key)
		b.objects = append(b.objects, objectHash(name, ""), objectHash(name, o.ETag))
		return true
	})
	slices.Sort(b.objects)
	return b, err
}

func objectHash(name, etag string) uint64 { return shortHash([]byte(name + "\x00" + etag)) }

func (b *outBucket) locate(name string) string { return b.prefix.Bucket + ":" + b.prefix.Key + name }

func (b *outBucket) prepare(name string, in *client.MapInput) {
	in.Output = &wire.ObjectRef{Bucket: b.prefix.Bucket, Key: b.prefix.Key + name}
}

func (b *outBucket) accepts(name string) bool {
	return utf8.ValidString(name) && len(b.prefix.Key)+len(name) <= frame.MaxFileName
}

func (b *outBucket) holds(name, etag string) bool {
	_, found := slices.BinarySearch(b.objects, objectHash(name, etag))
	return found && !b.removed[objectHash(name, "")]
}

func (b *outBucket) save(name string, r client.MapResult) (string, error) {
	if r.Call.Output == nil {
		return "", fmt.Errorf("the cluster has not stored %s", b.locate(name))
	}
	return r.Call.Output.ETag, nil
}

func (b *outBucket) saveFiles(ctx context.Context, files []file) error {
	uploads, ctx := errgroup.WithContext(ctx)
	uploads.SetLimit(uploadsAtOnce)
	for i, f := range files {
		uploads.Go(func() (err error) {
			size := f.content.Size()
			open := func() (io.ReadCloser, error) { return io.NopCloser(io.NewSectionReader(f.content, 0, size)), nil }
			files[i].sum, err = b.client.UploadObject(ctx, b.prefix.App, b.prefix.Bucket, b.prefix.Key+f.name, mime.TypeByExtension(path.Ext(f.name)), open, size)
			return err
		})
	}
	return uploads.Wait()
}

func (b *outBucket) head(ctx context.Context, name string, limit int64) ([]byte, error) {
	r, w := io.Pipe()
	var download sync.WaitGroup
	defer download.Wait()
	defer r.Close() // it ends a longer download
	download.Go(func() { w.CloseWithError(b.client.GetObject(ctx, b.prefix.App, b.prefix.Bucket, b.prefix.Key+name, w)) })
	text, err := io.ReadAll(io.LimitReader(r, limit))
	if errors.Is(err, client.ErrNotFound) {
		return nil, nil
	}
	return text, err
}

func (b *outBucket) remove(ctx context.Context, name string) error {
	b.removed[objectHash(name, "")] = true
	return b.client.DeleteObject(ctx, b.prefix.App, b.prefix.Bucket, b.prefix.Key+name)
}

func (b *outBucket) each(ctx context.Context, visit func(name string)) error {
	return eachObject(ctx, b.client, b.prefix, func(o client.ObjectInfo) bool {
		visit(strings.TrimPrefix(o.Key, b.prefix.Key))
		return true
	})
}

// sync has nothing to do, because an object is durable once it is written.
func (*outBucket) sync() error { return nil }
