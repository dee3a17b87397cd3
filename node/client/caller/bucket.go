package caller

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/covey-dev/covey/node/client"
)

// Bucket reads and writes objects of any size. To read, the token also needs the scope read.
type Bucket struct {
	c         *Client
	app, name string
}

// Object describes an object in a listing.
type Object = client.ObjectInfo

// NewBucket returns a bucket of c's cluster. name is [APP/]NAME.
func NewBucket(c *Client, name string) *Bucket {
	b := &Bucket{c: c}
	b.app, b.name = c.split(name)
	return b
}

// Data is what an object is read from, such as an *os.File, a *bytes.Reader or an uploaded multipart.File. An
// upload may have to begin again on another node, which a plain reader could not.
type Data interface {
	io.ReaderAt
	io.Seeker
}

// Put stores all of data as an object, whatever its present offset. contentType may be empty.
func (b *Bucket) Put(ctx context.Context, key, contentType string, data Data) error {
	if key == "" {
		return b.wrap("write", errNoKey)
	}
	size, err := data.Seek(0, io.SeekEnd)
	if err != nil {
		return b.wrap("write", fmt.Errorf("measure the data: %w", err))
	}
	open := func() (io.ReadCloser, error) { return io.NopCloser(io.NewSectionReader(data, 0, size)), nil }
	return b.wrap("write", b.c.api.PutObject(ctx, b.app, b.name, key, contentType, open, size))
}

// Get copies an object to w, or returns an error that matches [ErrNotFound]. A missing bucket is [ErrInvalid].
// After another error, w may have got a part of it.
func (b *Bucket) Get(ctx context.Context, key string, w io.Writer) error {
	if key == "" {
		return b.wrap("read", errNoKey)
	}
	err := b.c.api.GetObject(ctx, b.app, b.name, key, w)
	if answer, ok := errors.AsType[*client.Error](err); ok && answer.NoBucket {
		err = fmt.Errorf("%w: the bucket does not exist", ErrInvalid)
	}
	return b.wrap("read", err)
}

// Delete removes an object. Deleting a missing object is not an error.
func (b *Bucket) Delete(ctx context.Context, key string) error {
	if key == "" { // the request would name the bucket itself
		return b.wrap("write", errNoKey)
	}
	return b.wrap("write", b.c.api.DeleteObject(ctx, b.app, b.name, key))
}

// List iterates in key order over the objects whose keys start with prefix. It stops after an error.
func (b *Bucket) List(ctx context.Context, prefix string) iter.Seq2[Object, error] {
	pages := client.Pages(client.All, func(next string, _ int) (*client.ObjectPage, error) {
		return b.c.api.Objects(ctx, b.app, b.name, prefix, next, true)
	})
	return func(yield func(Object, error) bool) {
		for page, err := range pages {
			if err != nil {
				yield(Object{}, b.wrap("list", err))
				return
			}
			for _, object := range page.Objects {
				if !yield(object, nil) {
					return
				}
			}
		}
	}
}

func (b *Bucket) wrap(action string, err error) error {
	return wrap(action+" bucket", b.name, translate(err))
}
