package blob

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/errdefs"
)

// Put stores r's contents and returns the digest and size once the blob is durable on
// enough owners, or in the remote store. After an error the digest must not be referenced, but
// retrying is safe. The error may wrap ErrNoSpace, errdefs.ErrTooLarge, ErrNotDurable or a [*RemoteError].
func (s *Store) Put(ctx context.Context, r io.Reader) (Digest, int64, error) {
	d, size, err := s.PutPinned(ctx, r)
	if err == nil {
		s.Unpin(d)
	}
	return d, size, err
}

// PutPinned is like Put, but protects the blob from collection until [Store.Unpin]. Use
// it to bridge the time until the reference is committed.
func (s *Store) PutPinned(ctx context.Context, r io.Reader) (_ Digest, _ int64, err error) {
	if err := budget.From(ctx).Cover(2 * blockSize); err != nil {
		return Digest{}, 0, err
	}
	in, err := s.takeIn(ctx, r)
	if err != nil {
		return Digest{}, 0, err
	}
	d, size := in.sum()
	defer s.hold(d)()
	s.Pin(d)
	defer func() {
		if err != nil {
			s.Unpin(d)
		}
	}()
	if st := in.staged; st == nil {
		err = s.cfg.Supervise(ctx, func(ctx context.Context) error { return in.passOn(ctx, d) })
	} else if s.usesRemote() {
		err = s.putRemote(ctx, st, d)
	} else if err = st.commit(ctx, d); err == nil {
		send := func(ctx context.Context, node string) error { return s.sendTo(ctx, node, d, size) }
		err = s.cfg.Supervise(ctx, func(ctx context.Context) error { return s.replicate(ctx, d, size, send) })
	}
	if err != nil {
		return d, size, err
	}
	s.metrics.puts.Inc()
	return d, size, nil
}

// maxLate limits the writes that go on sending after they have returned. Repair completes the others.
const maxLate = 32

// durable returns how many replicas a write waits for, if that many nodes are staying.
func (s *Store) durable(staying int) int {
	return max(1, min(max(durableCount, s.cfg.Voters()/2+1), ownerCount, staying))
}

// staying returns d's ring without the nodes that are leaving.
func (s *Store) staying(d Digest) []string {
	return slices.DeleteFunc(s.cfg.Owners(d), func(node string) bool { return s.cfg.Member(node).Leaving })
}

// replicate sends d to three nodes at once, in ring order and live ones first, and replaces those
// that fail. It returns as soon as enough have it, so one slow node delays no write.
func (s *Store) replicate(ctx context.Context, d Digest, size int64, send func(ctx context.Context, node string) error) error {
	candidates := s.aliveFirst(s.staying(d))
	if len(candidates) == 0 && !s.cfg.CacheOnly {
		candidates = []string{s.cfg.Self} // not yet a member: a cluster of one
	}
	need := s.durable(len(candidates))
	want := min(ownerCount, len(candidates))
	// Each sender has a chunk and its encoded copy.
	senders := want - 1
	if s.cfg.CacheOnly {
		senders = want
	}
	if err := budget.From(ctx).Cover(int64(3*senders) * min(size, int64(s.cfg.ChunkSize))); err != nil {
		return err
	}
	sending, cancel := context.WithCancel(s.flights.base)
	detach := context.AfterFunc(ctx, cancel)
	results := make(chan error, len(candidates)) // no sender blocks
	failed := &NotDurableError{Digest: d, Need: need}
	busy := 0
	for failed.Have < need {
		for len(candidates) > 0 && sending.Err() == nil && failed.Have+busy < want && (failed.Have+busy < need || s.liveRank(candidates[0]) == 0) {
			node := candidates[0]
			candidates = candidates[1:]
			busy = busy + 1
			if !s.flights.spawn(func() { results <- s.noteSent(d, node, send(sending, node)) }) {
				results <- ErrClosed
			}
		}
		if busy == 0 {
			break
		}
		busy--
		if err := <-results; err != nil {
			failed.Causes = append(failed.Causes, err)
		} else {
			failed.Have++
		}
	}
	detach()
	finish := func() {
		for range busy {
			<-results
		}
		cancel()
		s.late.Add(-1)
	}
	if s.late.Add(1) > maxLate || busy == 0 || !s.flights.spawn(finish) {
		cancel()
		s.late.Add(-1)
	}
	if failed.Have < need {
		failed.Causes = append(failed.Causes, ctx.Err())
		return failed
	}
	return nil
}

// aliveFirst returns ring with live nodes first, otherwise preserving its order.
func (s *Store) aliveFirst(ring []string) []string {
	order := slices.Clone(ring)
	slices.SortStableFunc(order, func(a, b string) int { return s.liveRank(a) - s.liveRank(b) })
	return order
}

// liveRank returns 0 for this node and live nodes, and 1 for the rest.
func (s *Store) liveRank(node string) int {
	if node == s.cfg.Self || s.cfg.Member(node).Alive {
		return 0
	}
	return 1
}

// sendAttempts limits the attempts per node. Each resumes where the previous one
// stopped.
const sendAttempts = 3

// sendTo sends d to node and waits until it is durable there.
func (s *Store) sendTo(ctx context.Context, node string, d Digest, size int64) error {
	if node == s.cfg.Self {
		return nil
	}
	return retrySend(ctx, node, func() error { return s.send(ctx, node, d, size) })
}

func retrySend(ctx context.Context, node string, send func() error) (err error) {
	for attempt := range sendAttempts {
		if attempt > 0 {
			if err := retryWait(ctx, attempt); err != nil {
				return err
			}
		}
		if err = send(); err == nil || ctx.Err() != nil || isPermanent(err) {
			break
		}
	}
	if err != nil {
		return fmt.Errorf("node %s: %w", node, err)
	}
	return nil
}

// isPermanent reports whether retrying on the same node is pointless.
func isPermanent(err error) bool {
	return errors.Is(err, ErrNoSpace) || errors.Is(err, errdefs.ErrTooLarge) || errors.Is(err, ErrMismatch) || errors.Is(err, ErrBadChunk)
}

// retryWait sleeps with jittered exponential backoff.
func retryWait(ctx context.Context, attempt int) error {
	if !backoff.Sleep(ctx, backoff.Delay(50*time.Millisecond, 1600*time.Millisecond, attempt)) {
		return ctx.Err()
	}
	return nil
}

// send uploads this node's replica of d.
func (s *Store) send(ctx context.Context, node string, d Digest, size int64) error {
	f, err := s.openLocal(ctx, d)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	return s.sendChunks(ctx, node, d, size, f.readFull)
}

// sendChunks uploads d in chunks. The receiver returns the offset it needs, so at most one
// redundant chunk is sent.
func (s *Store) sendChunks(ctx context.Context, node string, d Digest, size int64, read func(p []byte, offset int64) error) error {
	var offset int64
	for stuck := 0; stuck < sendAttempts; {
		next, err := s.putChunk(ctx, node, Chunk{Digest: d, Size: size, Offset: offset}, read)
		switch {
		case err != nil:
			return err
		case next == size:
			s.metrics.sent.Add(float64(size))
			return nil
		case next < 0 || next > size:
			return fmt.Errorf("%w: receiver wants offset %d of %d", ErrBadChunk, next, size)
		case next <= offset:
			stuck++ // the receiver lost its partial data, perhaps in a restart
		}
		offset = next
	}
	return fmt.Errorf("send blob %s: receiver is making no progress", d)
}

// putChunk waits for room in the node's send window, reads the chunk's data, and calls Transport.Put.
func (s *Store) putChunk(ctx context.Context, node string, c Chunk, read func(p []byte, offset int64) error) (int64, error) {
	n := min(int64(s.cfg.ChunkSize), c.Size-c.Offset)
	release := s.windows.acquire(ctx, node, n)
	defer release()
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	if n == int64(s.cfg.ChunkSize) {
		buf := s.buffers.Get().(*[]byte)
		defer s.buffers.Put(buf)
		c.Data = *buf
	} else {
		c.Data = make([]byte, n)
	}
	if err := read(c.Data, c.Offset); err != nil {
		return 0, fmt.Errorf("read blob %s: %w", c.Digest, err)
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.StallTimeout)
	defer cancel()
	return s.cfg.Transport.Put(ctx, node, c)
}
