package blob

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/internal/errdefs"
)

const (
	// receiveMax limits concurrent uploads. Further senders get ErrBusy.
	receiveMax = 64
	// receiveIdle is the idle timeout of a partial upload.
	receiveIdle = time.Minute
)

// upload is a blob arriving in ordered chunks. Several nodes can send the same blob
// cooperatively, because each is told the next offset.
type upload struct {
	store *Store
	size  int64
	// last is the arrival time of the latest chunk.
	last atomic.Pointer[time.Time]

	mu    sync.Mutex
	stage *tempBlob // nil before the first chunk and after the end
	ended bool
}

// abandon discards the partial data. The sender must start over.
func (rx *upload) abandon() {
	rx.mu.Lock()
	defer rx.mu.Unlock()
	rx.endLocked()
}

// endLocked discards the temporary file. A later chunk gets ErrBusy, and its sender
// starts a new upload.
func (rx *upload) endLocked() {
	if rx.stage != nil {
		rx.stage.discard()
		rx.stage = nil
	}
	rx.ended = true
}

// ServeHas is the server side of Transport.Has. It resets the Config.GCAfter period of
// each blob found, because the caller now relies on it.
func (s *Store) ServeHas(digests []Digest) []bool {
	has := make([]bool, len(digests))
	remote := s.usesRemote()
	for _, d := range digests {
		s.onDisk(d)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, d := range digests {
		if e := s.entries[d]; e != nil {
			e.unreferenced = time.Time{}
			has[i] = true
		}
		if has[i] || remote { // the lease also protects the remote copies
			s.leases[d] = time.Now()
		}
	}
	return has
}

// ServeGet is the server side of Transport.Get. It serves only verified local files and never fetches.
// A damaged replica counts as ErrNotFound, also in Read.
func (s *Store) ServeGet(ctx context.Context, d Digest, offset int64) (_ io.ReadCloser, size int64, err error) {
	f, err := s.openLocal(ctx, d)
	if errors.Is(err, ErrMismatch) {
		return nil, 0, fmt.Errorf("serve blob %s: %w", d, ErrNotFound)
	}
	if err != nil {
		return nil, 0, err
	}
	if offset < 0 {
		return nil, 0, errors.Join(fmt.Errorf("%w: offset %d", ErrBadChunk, offset), f.Close())
	}
	return &served{replica: f, offset: offset}, f.size, nil
}

// served reads a replica for another node.
type served struct {
	*replica
	offset int64
}

func (r *served) Read(p []byte) (int, error) {
	if r.offset >= r.size {
		return 0, io.EOF
	}
	data, err := r.block(r.offset)
	if err != nil {
		return 0, fmt.Errorf("serve blob %s: %w", r.digest, ErrNotFound)
	}
	n := copy(p, data)
	r.offset += int64(n)
	return n, nil
}

// ServePut is the server side of Transport.Put. It returns the next expected offset,
// which is the blob's size once the blob is durable. An out-of-order chunk is ignored.
func (s *Store) ServePut(ctx context.Context, c Chunk) (next int64, err error) {
	if err := s.checkChunk(c); err != nil {
		return 0, err
	}
	s.lease(c.Digest)
	defer s.lease(c.Digest)
	have, err := s.holds(ctx, c.Digest)
	if err != nil {
		return 0, err
	}
	if have {
		return c.Size, nil
	}
	rx, err := s.uploadFor(c)
	if err != nil {
		return 0, err
	}
	if rx == nil {
		return c.Size, nil
	}
	next, err = rx.addChunk(ctx, c)
	if err != nil || next == c.Size {
		s.removeUpload(c.Digest, rx)
	}
	if err == nil && next == c.Size {
		s.metrics.received.Add(float64(c.Size))
	}
	return next, err
}

// checkChunk rejects malformed and oversized chunks.
func (s *Store) checkChunk(c Chunk) error {
	switch n := int64(len(c.Data)); {
	case n > ChunkMax, c.Size < 0, c.Offset < 0, c.Offset > c.Size, n > c.Size-c.Offset:
		return fmt.Errorf("%w: %d bytes at %d of %d", ErrBadChunk, n, c.Offset, c.Size)
	case n == 0 && c.Size > 0:
		return fmt.Errorf("%w: no data", ErrBadChunk)
	case c.Size > s.cfg.SizeMax:
		return fmt.Errorf("receive blob of %d bytes: %w", c.Size, errdefs.ErrTooLarge)
	}
	return nil
}

// holds reports whether the local replica exists and is intact right now.
func (s *Store) holds(ctx context.Context, d Digest) (bool, error) {
	f, err := s.openWhole(ctx, d)
	switch {
	case unusable(err):
		return false, nil
	case err != nil:
		return false, err
	}
	return s.touch(d), f.Close()
}

// uploadFor finds or starts the upload that c belongs to. It returns nil if another
// sender has just completed the blob, since a new upload would only time out.
func (s *Store) uploadFor(c Chunk) (*upload, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, ErrClosed
	}
	if rx := s.uploads[c.Digest]; rx != nil {
		if rx.size != c.Size {
			return nil, fmt.Errorf("%w: size %d, another sender says %d", ErrBadChunk, c.Size, rx.size)
		}
		return rx, nil
	}
	if s.touchLocked(c.Digest) {
		return nil, nil
	}
	if len(s.uploads) >= receiveMax {
		return nil, ErrBusy
	}
	rx := &upload{store: s, size: c.Size}
	rx.last.Store(new(time.Now()))
	s.uploads[c.Digest] = rx
	return rx, nil
}

// addChunk appends one chunk. An error aborts the upload.
func (rx *upload) addChunk(ctx context.Context, c Chunk) (next int64, err error) {
	rx.mu.Lock()
	defer rx.mu.Unlock()
	rx.last.Store(new(time.Now()))
	if rx.ended {
		return 0, ErrBusy // just finished by another sender, or timed out
	}
	if rx.stage == nil {
		if rx.stage, err = rx.store.newTempBlob(c.Size, rx.store.watermark()); err != nil {
			rx.ended = true
			return 0, err
		}
	}
	if c.Offset != rx.stage.size {
		return rx.stage.size, nil
	}
	if _, err := rx.stage.Write(c.Data); err != nil {
		rx.endLocked()
		return 0, err
	}
	if rx.stage.size < rx.size {
		return rx.stage.size, nil
	}
	st := rx.stage
	rx.stage = nil // commit cleans up the temporary file
	rx.ended = true
	if err := st.commit(ctx, c.Digest); err != nil {
		return 0, err
	}
	return rx.size, nil
}

// removeUpload unregisters rx, unless a new upload has replaced it.
func (s *Store) removeUpload(d Digest, rx *upload) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.uploads[d] == rx {
		delete(s.uploads, d)
	}
}

// expireUploads aborts idle uploads.
func (s *Store) expireUploads(now time.Time) {
	var idle []*upload
	s.mu.Lock()
	for d, rx := range s.uploads {
		if now.Sub(*rx.last.Load()) >= receiveIdle {
			idle = append(idle, rx)
			delete(s.uploads, d)
		}
	}
	s.mu.Unlock()
	for _, rx := range idle {
		rx.abandon()
	}
}
