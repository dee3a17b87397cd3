package buckettest

import (
	"bytes"
	"context"
	"io"
	"sync"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/events/eventspb"
)

// Blobs is an in-memory blob store.
type Blobs struct {
	mu   sync.Mutex
	fail error // guarded by mu
	held map[blob.Digest][]byte
}

// NewBlobs returns an empty store.
func NewBlobs() *Blobs { return &Blobs{held: map[blob.Digest][]byte{}} }

// Put stores the data from r.
func (b *Blobs) Put(_ context.Context, r io.Reader) (blob.Digest, int64, error) {
	data, err := io.ReadAll(r)
	if err != nil {
		return blob.Digest{}, 0, err
	}
	d := blob.Sum(data)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.fail != nil {
		return blob.Digest{}, 0, b.fail
	}
	b.held[d] = data
	return d, int64(len(data)), nil
}

// Fail makes every later Put return err. Pass nil to reset it.
func (b *Blobs) Fail(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.fail = err
}

// Stream reads a blob.
func (b *Blobs) Stream(_ context.Context, d blob.Digest, offset int64) (io.ReadCloser, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	data, ok := b.held[d]
	if !ok {
		return nil, blob.ErrNotFound
	}
	return io.NopCloser(bytes.NewReader(data[offset:])), nil
}

// Len returns the number of blobs.
func (b *Blobs) Len() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.held)
}

// Pin does nothing, because this store never deletes a blob.
func (*Blobs) Pin(string, []*eventspb.Piece) (unpin func()) { return func() {} }
