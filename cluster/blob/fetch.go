package blob

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/errdefs"
)

const (
	// nearOwners is how many nodes along the ring a fetch tries before searching the
	// rest. They include recent former owners.
	nearOwners = 5
	// fetchRounds limits how many times a fetch tries each source.
	fetchRounds = 3
	// searchConcurrency limits the nodes queried concurrently when searching for a
	// replica.
	searchConcurrency = 8
)

// fetch copies d from other nodes into this store, resuming from another node if one
// fails.
func (s *Store) fetch(ctx context.Context, d Digest) error {
	ring := s.others(d)
	near := ring[:min(nearOwners, len(ring))]
	err := s.fetchFrom(ctx, d, near)
	if err != nil && ctx.Err() == nil && len(ring) > len(near) {
		// A cache or a former owner may still have a replica.
		if holders := s.holders(ctx, d, ring[len(near):]); len(holders) > 0 {
			err = s.fetchFrom(ctx, d, holders)
		}
	}
	if err != nil {
		return fmt.Errorf("fetch: %w", err)
	}
	s.metrics.fetches.Inc()
	return nil
}

// others returns the other nodes in d's ring, live ones first.
func (s *Store) others(d Digest) []string {
	order := s.cfg.Owners(d)
	if s.cfg.CacheOnly { // many such nodes start together, and would all fetch the same code from its first owner
		rand.Shuffle(min(len(order), ownerCount), func(i, j int) { order[i], order[j] = order[j], order[i] })
	}
	var ring []string
	for _, node := range s.aliveFirst(order) {
		if node != s.cfg.Self {
			ring = append(ring, node)
		}
	}
	return ring
}

// fetchFrom downloads d from nodes. If the result is corrupt, it retries each node
// separately, because it cannot tell which one sent the bad data.
func (s *Store) fetchFrom(ctx context.Context, d Digest, nodes []string) error {
	err := s.pull(ctx, d, nodes)
	if !errors.Is(err, ErrMismatch) {
		return err
	}
	causes := []error{err}
	for _, node := range nodes {
		if err := s.pull(ctx, d, []string{node}); err == nil {
			return nil
		} else if errors.Is(err, ErrNoSpace) || ctx.Err() != nil {
			return err
		} else {
			causes = append(causes, err)
		}
	}
	return errors.Join(causes...)
}

// pull downloads one copy, asking each node in turn for the remaining bytes. It does
// not retry a node that lacks d.
func (s *Store) pull(ctx context.Context, d Digest, nodes []string) error {
	buf := s.buffers.Get().(*[]byte)
	defer s.buffers.Put(buf)
	p := &download{store: s, digest: d, buf: *buf}
	defer p.discard()
	var causes []error
	for round := range fetchRounds {
		if round > 0 {
			if err := retryWait(ctx, round); err != nil {
				return err
			}
		}
		var again []string
		causes = nil
		for _, node := range nodes {
			done, err := p.from(ctx, node)
			switch {
			case done:
				return err
			case ctx.Err() != nil:
				return ctx.Err()
			case errors.Is(err, ErrNoSpace) || errors.Is(err, errdefs.ErrTooLarge):
				return err
			case !errors.Is(err, ErrNotFound):
				again = append(again, node)
			}
			causes = append(causes, fmt.Errorf("node %s: %w", node, err))
		}
		nodes = again
		if len(nodes) == 0 {
			break
		}
	}
	return errors.Join(append(causes, ErrNotFound)...)
}

// download is a fetch in progress.
type download struct {
	store  *Store
	digest Digest
	buf    []byte
	stage  *tempBlob
	size   int64 // known once stage is not nil
}

// from downloads chunks from node. If done is true, all bytes have arrived and err is
// the result of the commit.
func (p *download) from(ctx context.Context, node string) (done bool, err error) {
	for {
		var offset int64
		if p.stage != nil {
			offset = p.stage.size
		}
		n, size, err := p.store.getChunk(ctx, node, p.digest, offset, p.buf)
		if err != nil {
			return false, err
		}
		if p.stage == nil {
			if p.stage, err = p.store.newTempBlob(size, 0); err != nil {
				return false, err
			}
			p.size = size
		}
		outOfRange := n < 0 || n > len(p.buf) || int64(n) > size-offset
		stalled := n == 0 && offset < size
		if size != p.size || outOfRange || stalled {
			return false, fmt.Errorf("%w: %d bytes at %d of %d, expected size %d", ErrBadChunk, n, offset, size, p.size)
		}
		if _, err := p.stage.Write(p.buf[:n]); err != nil {
			return false, err
		}
		if p.stage.size == p.size {
			st := p.stage
			p.stage = nil
			return true, st.commit(ctx, p.digest)
		}
	}
}

// discard deletes an unfinished download.
func (p *download) discard() {
	if p.stage != nil {
		p.stage.discard()
	}
}

// getChunk reads one chunk with a timeout, because a node can hang without closing its
// connection.
func (s *Store) getChunk(ctx context.Context, node string, d Digest, offset int64, buf []byte) (int, int64, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.ChunkTimeout)
	defer cancel()
	return s.cfg.Transport.Get(ctx, node, d, offset, buf)
}

// holders returns the nodes that have d, querying a few at a time.
func (s *Store) holders(ctx context.Context, d Digest, nodes []string) []string {
	has := make([]bool, len(nodes))
	var next sync.Mutex
	at := -1
	var asking sync.WaitGroup
	for range min(searchConcurrency, len(nodes)) {
		asking.Go(func() {
			for {
				next.Lock()
				at++
				i := at
				next.Unlock()
				if i >= len(nodes) || ctx.Err() != nil {
					return
				}
				has[i] = s.nodeHas(ctx, nodes[i], d)
			}
		})
	}
	asking.Wait()
	var found []string
	for i, node := range nodes {
		if has[i] {
			found = append(found, node)
		}
	}
	return found
}

// nodeHas reports whether node has d. It treats errors as false, which only skips one
// source.
func (s *Store) nodeHas(ctx context.Context, node string, d Digest) bool {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.ChunkTimeout)
	defer cancel()
	has, err := s.cfg.Transport.Has(ctx, node, []Digest{d})
	return err == nil && len(has) == 1 && has[0]
}

// Stream reads d starting at offset. If the local replica is missing or turns out to be
// damaged, it continues with verified data from another node, without storing it. If no
// reachable node has d, Stream or Read returns a [*LostError].
func (s *Store) Stream(ctx context.Context, d Digest, offset int64) (io.ReadCloser, error) {
	if err := budget.From(ctx).Cover(2 * blockSize); err != nil {
		return nil, err
	}
	defer s.hold(d)()
	r := &stream{store: s, ctx: ctx, digest: d, offset: offset}
	var err error
	if r.local, err = s.openLocal(ctx, d); err == nil {
		r.size = r.local.size
	} else if unusable(err) {
		err = r.failOver()
	}
	if err != nil {
		return nil, s.readError(ctx, d, err)
	}
	return r, nil
}

// StreamAll is like [Store.Stream] from the start, and also returns the blob's size.
func (s *Store) StreamAll(ctx context.Context, d Digest) (io.ReadCloser, int64, error) {
	r, err := s.Stream(ctx, d, 0)
	if err != nil {
		return nil, 0, err
	}
	return r, r.(*stream).size, nil
}

// stream reads a blob from any intact replica.
type stream struct {
	local  *replica // nil while reading from other nodes
	store  *Store
	ctx    context.Context
	digest Digest
	nodes  []string // tried in order; a failed node moves to the end
	buf    []byte
	rest   []byte // unread part of buf
	offset int64  // offset of the next chunk
	size   int64
	loads  int // from the remote store
}

var _ io.ReadCloser = (*stream)(nil)

// Read implements io.Reader.
func (r *stream) Read(p []byte) (int, error) {
	for len(r.rest) == 0 {
		if r.offset >= r.size {
			return 0, io.EOF
		}
		if err := r.next(); err != nil {
			return 0, r.store.readError(r.ctx, r.digest, err)
		}
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// next reads the next block or chunk.
func (r *stream) next() (err error) {
	if r.local == nil {
		return r.nextRemote()
	}
	if r.rest, err = r.local.block(r.offset); err != nil {
		_ = r.Close()
		return r.failOver()
	}
	r.offset += int64(len(r.rest))
	return nil
}

// failOver reads the first chunk from another node. With a remote store it caches the whole
// blob instead, because only a whole blob can be verified.
func (r *stream) failOver() (err error) {
	r.local = nil
	if r.store.usesRemote() {
		r.loads++
		if r.loads > fetchRounds {
			return fmt.Errorf("the cached copy in %s is damaged again and again; check the disk", r.store.cfg.Dir)
		}
		defer r.store.hold(r.digest)()
		if err = r.store.load(r.ctx, r.digest); err == nil {
			r.local, err = r.store.openLocal(r.ctx, r.digest)
		}
		if err == nil {
			r.size = r.local.size
		}
		return err
	}
	if err := budget.From(r.ctx).Cover(2 * int64(r.store.cfg.ChunkSize)); err != nil {
		return err
	}
	ring := r.store.others(r.digest)
	near := min(nearOwners, len(ring))
	r.nodes = slices.Clone(ring[:near])
	r.buf = make([]byte, r.store.cfg.ChunkSize)
	err = r.nextRemote()
	if err != nil && r.ctx.Err() == nil && len(ring) > near {
		// As in fetch, a non-owner may have a replica.
		r.nodes = r.store.holders(r.ctx, r.digest, ring[near:])
		err = r.nextRemote()
	}
	return err
}

// nextRemote fetches one chunk, preferring the node that served the previous one.
func (r *stream) nextRemote() error {
	var causes []error
	for try := range fetchRounds * len(r.nodes) {
		if try > 0 && try%len(r.nodes) == 0 {
			if err := retryWait(r.ctx, try/len(r.nodes)); err != nil {
				return err
			}
			causes = nil
		}
		n, size, err := r.store.getChunk(r.ctx, r.nodes[0], r.digest, r.offset, r.buf)
		outOfRange := n < 0 || n > len(r.buf)
		stalled := n == 0 && r.offset < size
		if err == nil && (outOfRange || stalled) {
			err = fmt.Errorf("%w: %d bytes at %d of %d", ErrBadChunk, n, r.offset, size)
		}
		if err == nil {
			r.rest = r.buf[:n]
			r.size = size
			r.offset += int64(n)
			return nil
		}
		if r.ctx.Err() != nil {
			return r.ctx.Err()
		}
		causes = append(causes, fmt.Errorf("node %s: %w", r.nodes[0], err))
		r.nodes = append(r.nodes[1:], r.nodes[0])
	}
	return errors.Join(append(causes, ErrNotFound)...)
}

// Close closes the local file, if any.
func (r *stream) Close() error {
	if r.local == nil {
		return nil
	}
	return r.local.Close()
}
