package blob

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/budget"
)

type (
	transientKey struct{}
	patientKey   struct{}
)

// Transient marks writes of data that lives for one call. It gets only the replicas that a write waits for.
func Transient(ctx context.Context) context.Context {
	return context.WithValue(ctx, transientKey{}, true)
}

// Patient marks writes of data that would be costly to make again. They outlast an election, and an outage of about a minute.
func Patient(ctx context.Context) context.Context { return context.WithValue(ctx, patientKey{}, true) }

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
		err = in.passOn(ctx, d)
	} else if s.usesRemote() {
		err = s.putRemote(ctx, st, d)
	} else if err = st.commit(ctx, d); err == nil {
		err = replicate(ctx, s, d, size, nil)
	}
	if err != nil {
		return d, size, err
	}
	s.metrics.puts.Inc()
	return d, size, nil
}

// durable returns how many replicas a write waits for, if that many nodes are staying.
func (s *Store) durable(staying int) int {
	return max(1, min(max(durableCount, s.cfg.Voters()/2+1), ownerCount, staying))
}

// staying returns d's ring without the nodes that are leaving.
func (s *Store) staying(d Digest) []string {
	return slices.DeleteFunc(s.cfg.Owners(d), func(node string) bool { return s.cfg.Member(node).Leaving })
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

// retryWait sleeps with jittered exponential backoff.
func retryWait(ctx context.Context, attempt int) error {
	if !backoff.Sleep(ctx, backoff.Delay(50*time.Millisecond, 1600*time.Millisecond, attempt)) {
		return ctx.Err()
	}
	return nil
}
