package blob

import (
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// arrival is a blob that this node is getting. Other goroutines may only read its atomic fields.
type arrival struct {
	digest Digest
	// size is what the blob must have, or 0 if that is unknown. keepFree is the disk space that it must leave.
	size, keepFree int64
	// progress, if set, gets bytes now and then.
	progress func(arrived int64)
	reported time.Time
	// total is the size that the source has announced.
	total int64

	// searching is set while the node looks for a source, and bytes counts what has arrived.
	searching atomic.Bool
	bytes     atomic.Int64
}

var _ io.Writer = (*arrival)(nil)

// Write counts p.
func (a *arrival) Write(p []byte) (int, error) {
	arrived := a.bytes.Add(int64(len(p)))
	if a.progress != nil && (arrived == a.total || time.Since(a.reported) >= progressPeriod) {
		a.reported = time.Now()
		a.progress(arrived)
	}
	return len(p), nil
}

// registry holds a value for each blob that some calls are busy with. The zero value is ready, and safe for concurrent use.
type registry[T any] struct {
	mu       sync.Mutex
	byDigest map[Digest][]*T
}

// add registers a value until remove is called.
func (r *registry[T]) add(d Digest, value T) (remove func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byDigest == nil {
		r.byDigest = map[Digest][]*T{}
	}
	r.byDigest[d] = append(r.byDigest[d], &value)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.byDigest[d] = slices.DeleteFunc(r.byDigest[d], func(other *T) bool { return other == &value })
		if len(r.byDigest[d]) == 0 {
			delete(r.byDigest, d)
		}
	}
}

// get returns the oldest value for d.
func (r *registry[T]) get(d Digest) (value T, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if values := r.byDigest[d]; len(values) > 0 {
		return *values[0], true
	}
	return value, false
}
