package blob

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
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
	st, err := s.newTempBlob(0, s.cfg.Watermark)
	if err != nil {
		return Digest{}, 0, err
	}
	if err := copyChecked(ctx, st, r); err != nil {
		st.discard()
		return Digest{}, 0, fmt.Errorf("put blob: %w", err)
	}
	d, size := st.digest(), st.size
	s.Pin(d)
	defer func() {
		if err != nil {
			s.Unpin(d)
		}
	}()
	if s.usesRemote() {
		err = s.putRemote(ctx, st, d)
	} else if err = st.commit(ctx, d); err == nil {
		err = s.cfg.Supervise(ctx, func(ctx context.Context) error { return s.replicate(ctx, d, size) })
	}
	if err != nil {
		return d, size, err
	}
	s.metrics.puts.Inc()
	return d, size, nil
}

// replicate copies d until durableCount nodes have it, or all nodes in a smaller
// cluster. It tries them in ring order, live ones first. The remaining owner fetches
// the blob once it is referenced.
func (s *Store) replicate(ctx context.Context, d Digest, size int64) error {
	ring := s.cfg.Owners(d)
	need := min(durableCount, max(len(ring), 1))
	candidates := s.aliveFirst(ring)
	if len(ring) == 0 {
		candidates = []string{s.cfg.Self} // not yet a member: a cluster of one
	}
	// Each sender has a chunk and its encoded copy.
	if err := budget.From(ctx).Cover(int64(4*(need-1)) * min(size, int64(s.cfg.ChunkSize))); err != nil {
		return err
	}
	p := replication{candidates: candidates, need: need}
	var senders sync.WaitGroup
	for range need {
		senders.Go(func() {
			for {
				node, ok := p.next()
				if !ok {
					return
				}
				p.done(node, s.sendTo(ctx, node, d, size))
			}
		})
	}
	senders.Wait()
	if p.have < need {
		return &NotDurableError{Digest: d, Have: p.have, Need: need, Causes: p.causes}
	}
	return nil
}

// replication tracks the progress of one replicate call.
type replication struct {
	need int

	mu         sync.Mutex
	candidates []string
	busy       int
	have       int
	causes     []error
}

// next returns the next candidate, if another replica is needed.
func (p *replication) next() (node string, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.have+p.busy >= p.need || len(p.candidates) == 0 {
		return "", false
	}
	node, p.candidates = p.candidates[0], p.candidates[1:]
	p.busy++
	return node, true
}

// done records the result of a send. A failure lets the next candidate be tried.
func (p *replication) done(node string, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.busy--
	if err != nil {
		p.causes = append(p.causes, fmt.Errorf("node %s: %w", node, err))
		return
	}
	p.have++
}

// aliveFirst returns ring with live nodes first, otherwise preserving its order.
func (s *Store) aliveFirst(ring []string) []string {
	order := slices.Clone(ring)
	slices.SortStableFunc(order, func(a, b string) int { return s.liveRank(a) - s.liveRank(b) })
	return order
}

// liveRank returns 0 for this node and live nodes, and 1 for the rest.
func (s *Store) liveRank(node string) int {
	if node == s.cfg.Self || s.cfg.Alive(node) {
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
	var err error
	for attempt := range sendAttempts {
		if attempt > 0 {
			if err := retryWait(ctx, attempt); err != nil {
				return err
			}
		}
		if err = s.send(ctx, node, d, size); err == nil || ctx.Err() != nil || isPermanent(err) {
			return err
		}
	}
	return err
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

// send uploads d in chunks. The receiver returns the offset it needs, so at most one
// redundant chunk is sent.
func (s *Store) send(ctx context.Context, node string, d Digest, size int64) error {
	f, err := s.openLocal(ctx, d)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()

	buf := make([]byte, min(int64(s.cfg.ChunkSize), max(size, 1)))
	var offset int64
	for stuck := 0; stuck < sendAttempts; {
		n := min(int64(len(buf)), size-offset)
		if err := f.readFull(buf[:n], offset); err != nil {
			return fmt.Errorf("read blob %s: %w", d, err)
		}
		next, err := s.putChunk(ctx, node, Chunk{Digest: d, Size: size, Offset: offset, Data: buf[:n]})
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

// putChunk calls Transport.Put with a timeout.
func (s *Store) putChunk(ctx context.Context, node string, c Chunk) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.ChunkTimeout)
	defer cancel()
	return s.cfg.Transport.Put(ctx, node, c)
}
