package blob

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/covey-dev/covey/internal/budget"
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
	in := &arrival{digest: d}
	defer s.arrivals.add(d, in)()
	if fetchNearby(ctx, s, in) {
		s.metrics.fetches.Inc()
		return nil
	}
	in.size = 0 // an owner's damaged file may have told a wrong one
	ring := s.others(d)
	near := ring[:min(nearOwners, len(ring))]
	err := s.fetchFrom(ctx, in, near)
	if err != nil && ctx.Err() == nil && len(ring) > len(near) {
		// A cache or a former owner may still have a replica.
		if holders := s.holders(ctx, d, ring[len(near):]); len(holders) > 0 {
			err = s.fetchFrom(ctx, in, holders)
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
	return slices.DeleteFunc(s.aliveFirst(s.cfg.Owners(d)), func(node string) bool { return node == s.cfg.Self })
}

// fetchFrom downloads a blob from nodes. If the result is corrupt, it retries each node
// separately, because it cannot tell which one sent the bad data.
func (s *Store) fetchFrom(ctx context.Context, in *arrival, nodes []string) error {
	err := s.pull(ctx, in, nodes)
	if !errors.Is(err, ErrMismatch) {
		return err
	}
	causes := []error{err}
	for _, node := range nodes {
		if err := s.pull(ctx, in, []string{node}); err == nil {
			return nil
		} else if errors.Is(err, ErrNoSpace) || ctx.Err() != nil {
			return err
		} else {
			causes = append(causes, err)
		}
	}
	return errors.Join(causes...)
}

// pull downloads one copy from nodes, and commits it.
func (s *Store) pull(ctx context.Context, in *arrival, nodes []string) error {
	from, err := openDownload(ctx, s, in.digest, 0, nodes)
	if err != nil {
		return err
	}
	defer from.Close()
	if in.size > 0 && from.size != in.size {
		return fmt.Errorf("%w: size %d instead of %d", ErrBadTransfer, from.size, in.size)
	}
	in.total = from.size
	in.bytes.Store(0)
	stage, err := s.newTempBlob(from.size, in.keepFree)
	if err != nil {
		return err
	}
	if _, err := io.CopyBuffer(io.MultiWriter(stage, in), from, make([]byte, min(blockSize, from.size+1))); err != nil {
		stage.discard()
		return err
	}
	return stage.commit(ctx, in.digest)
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
	ctx, cancel := context.WithTimeout(ctx, s.cfg.StallTimeout)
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
	// One of local and remote is set, unless a read has failed.
	local  *replica
	remote *download
	store  *Store
	ctx    context.Context
	digest Digest
	rest   []byte // unread part of the latest local block
	offset int64  // of the next local block
	size   int64
	loads  int // from the remote store
}

var _ io.ReadCloser = (*stream)(nil)

// Read implements io.Reader.
func (r *stream) Read(p []byte) (int, error) {
	for len(r.rest) == 0 && r.remote == nil {
		if r.offset >= r.size {
			return 0, io.EOF
		}
		if err := r.next(); err != nil {
			return 0, r.store.readError(r.ctx, r.digest, err)
		}
	}
	if r.remote == nil {
		n := copy(p, r.rest)
		r.rest = r.rest[n:]
		return n, nil
	}
	n, err := r.remote.Read(p)
	if errors.Is(err, io.EOF) && r.remote.offset >= r.size {
		return n, io.EOF
	}
	return n, r.store.readError(r.ctx, r.digest, err)
}

// next reads the next local block, or else fails over.
func (r *stream) next() (err error) {
	if r.local == nil {
		return r.failOver()
	}
	if r.rest, err = r.local.block(r.offset); err != nil {
		_ = r.Close()
		return r.failOver()
	}
	r.offset += int64(len(r.rest))
	return nil
}

// failOver continues on other nodes. With a remote store it caches the whole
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
	if err := budget.From(r.ctx).Cover(ReadWindow); err != nil {
		return err
	}
	ring := r.store.others(r.digest)
	near := min(nearOwners, len(ring))
	r.remote, err = openDownload(r.ctx, r.store, r.digest, r.offset, ring[:near])
	if err != nil && r.ctx.Err() == nil && len(ring) > near {
		// As in fetch, a non-owner may have a replica.
		r.remote, err = openDownload(r.ctx, r.store, r.digest, r.offset, r.store.holders(r.ctx, r.digest, ring[near:]))
	}
	if err == nil {
		r.size = r.remote.size
	}
	return err
}

// Close ends the download, or closes the local file.
func (r *stream) Close() error {
	if r.remote != nil {
		r.remote.Close()
	}
	if r.local == nil {
		return nil
	}
	return r.local.Close()
}
