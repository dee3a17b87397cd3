package blob

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"
)

const (
	// receiveMax limits the copies that arrive at once. Further writers get ErrBusy.
	receiveMax = 64
	// writerMax is one writer's share of those. It is more than the turns of its writes, and leaves some
	// for other writers however slow it is.
	writerMax = 48
	// progressPeriod is how often a writer hears that its copy moves.
	progressPeriod = 200 * time.Millisecond
)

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

// ServeGet is the server side of Transport.Get. It serves only verified local data and never fetches.
// A damaged replica counts as ErrNotFound, also in Read.
func (s *Store) ServeGet(ctx context.Context, d Digest, offset int64) (_ io.ReadCloser, size int64, err error) {
	if offset < 0 {
		return nil, 0, fmt.Errorf("%w: offset %d", ErrBadTransfer, offset)
	}
	if data, ok := s.inMemory.get(d); ok {
		return io.NopCloser(bytes.NewReader(data[min(offset, int64(len(data))):])), int64(len(data)), nil
	}
	f, err := s.openLocal(ctx, d)
	if errors.Is(err, ErrMismatch) {
		return nil, 0, fmt.Errorf("serve blob %s: %w", d, ErrNotFound)
	}
	if err != nil {
		return nil, 0, err
	}
	return &served{replica: f, offset: offset}, f.size, nil
}

// served reads a replica for another node.
type served struct {
	*replica
	offset int64
	rest   []byte // of the latest block
}

func (r *served) Read(p []byte) (int, error) {
	if r.offset >= r.size {
		return 0, io.EOF
	}
	if len(r.rest) == 0 {
		var err error
		if r.rest, err = r.block(r.offset); err != nil {
			return 0, fmt.Errorf("serve blob %s: %w", r.digest, ErrNotFound)
		}
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	r.store.metrics.sent.Add(float64(n))
	r.offset += int64(n)
	return n, nil
}

// CopyOrder is a request from the node Writer to read a blob from the node From.
type CopyOrder struct {
	Digest       Digest
	Writer, From string
}

// ServeCopy is the server side of Transport.Copy. It calls progress on the caller's goroutine.
func (s *Store) ServeCopy(ctx context.Context, order CopyOrder, progress func(arrived int64)) error {
	d := order.Digest
	s.lease(d)
	defer s.lease(d)
	if have, err := s.holds(ctx, d); have || err != nil {
		return err
	}
	if !s.receiving.take(order.Writer) {
		return ErrBusy
	}
	defer s.receiving.release(order.Writer)
	in := &arrival{digest: d, keepFree: s.watermark(), progress: progress}
	defer s.arrivals.add(d, in)()
	if err := s.pull(ctx, in, []string{order.From}); err != nil {
		return err
	}
	s.metrics.received.Add(float64(in.bytes.Load()))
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

// receiveSlots counts the copies that are arriving. It is safe for concurrent use.
type receiveSlots struct {
	mu      sync.Mutex
	writers []string // one for each copy
}

// take reports whether a slot was free, and within the writer's share.
func (r *receiveSlots) take(writer string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	held := 0
	for _, w := range r.writers {
		if w == writer {
			held++
		}
	}
	if len(r.writers) == receiveMax || held == writerMax {
		return false
	}
	r.writers = append(r.writers, writer)
	return true
}

func (r *receiveSlots) release(writer string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.Index(r.writers, writer)
	r.writers = slices.Delete(r.writers, i, i+1)
}
