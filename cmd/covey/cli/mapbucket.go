package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// listPatience is how long a listing that has begun waits out an outage.
const listPatience = 5 * time.Minute

// mapPrefix reads an argument of `covey map` as [APP/]BUCKET:PREFIX. It returns nil for a path on this computer.
func (s *session) mapPrefix(arg, app string) (*entry, error) {
	if _, err := os.Lstat(arg); err == nil || !isObject(arg) {
		return nil, nil
	}
	prefix, err := s.parseEntry(arg)
	if err != nil {
		return nil, err
	}
	if bucket, _, _ := strings.Cut(arg, ":"); strings.Contains(bucket, "/") && prefix.app != app {
		return nil, usagef("%s must be in the function's app, %s", bucket, app)
	}
	prefix.app = app
	return &prefix, nil
}

// eachObject visits the objects below a prefix in the order of their keys, until visit returns false.
// It skips the empty objects with which some programs mark a folder.
func eachObject(ctx context.Context, c *client.Client, prefix entry, visit func(client.ObjectInfo) bool) error {
	answered := time.Now()
	for next := ""; ; {
		page, err := c.Objects(ctx, prefix.app, prefix.source, prefix.key, next, true)
		outage := errors.Is(err, client.ErrUnavailable) || errors.As(err, new(*client.UnknownOutcomeError))
		mayWait := next != "" && time.Since(answered) < listPatience
		if outage && mayWait && backoff.Sleep(ctx, time.Second) {
			continue
		}
		if errors.Is(err, client.ErrNotFound) {
			return usagef("the app %s has no bucket %s; if you mean a path on this computer, begin it with ./", prefix.app, prefix.source)
		}
		if err != nil {
			return fmt.Errorf("list %s:%s: %w", prefix.source, prefix.key, err)
		}
		for _, object := range page.Objects {
			marker := object.Bytes == 0 && strings.HasSuffix(object.Key, "/")
			if !marker && !visit(object) {
				return nil
			}
		}
		if page.Next == "" {
			return nil
		}
		next = page.Next
		answered = time.Now()
	}
}

// mapBucket is an --out-dir in a bucket. The cluster writes the results there.
type mapBucket struct {
	client *client.Client
	// prefix is empty or ends in a slash.
	prefix entry
	// objects has a hash of each object's name, and one of its name and ETag, as the run began. It is sorted.
	objects []uint64
}

var _ mapDestination = (*mapBucket)(nil)

func openMapBucket(ctx context.Context, c *client.Client, prefix entry) (*mapBucket, error) {
	b := &mapBucket{client: c, prefix: prefix}
	err := eachObject(ctx, c, prefix, func(o client.ObjectInfo) bool {
		name := strings.TrimPrefix(o.Key, prefix.key)
		b.objects = append(b.objects, objectHash(name, ""), objectHash(name, o.ETag))
		return true
	})
	slices.Sort(b.objects)
	return b, err
}

func objectHash(name, etag string) uint64 { return shortHash([]byte(name + "\x00" + etag)) }

func (b *mapBucket) locate(name string) string { return b.prefix.source + ":" + b.prefix.key + name }

func (b *mapBucket) prepare(name string, in *client.MapInput) {
	in.Output = &wire.ObjectRef{Bucket: b.prefix.source, Key: b.prefix.key + name}
}

// holds takes an empty ETag for any.
func (b *mapBucket) holds(name, etag string) bool {
	_, found := slices.BinarySearch(b.objects, objectHash(name, etag))
	return found
}

func (b *mapBucket) save(name string, r client.MapResult) (string, error) {
	if r.Call.Output == nil {
		return "", fmt.Errorf("the cluster has not stored %s", b.locate(name))
	}
	return r.Call.Output.ETag, nil
}

func (b *mapBucket) remove(ctx context.Context, name string) error {
	if !b.holds(name, "") {
		return nil
	}
	return b.client.DeleteObject(ctx, b.prefix.app, b.prefix.source, b.prefix.key+name)
}

func (b *mapBucket) each(ctx context.Context, visit func(name string)) error {
	return eachObject(ctx, b.client, b.prefix, func(o client.ObjectInfo) bool {
		visit(strings.TrimPrefix(o.Key, b.prefix.key))
		return true
	})
}

// sync has nothing to do, because a call succeeds only with its object.
func (*mapBucket) sync() error { return nil }
