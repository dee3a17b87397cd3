package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/node/api/management"
	"github.com/covey-dev/covey/node/nodepb"
	"github.com/covey-dev/covey/node/quota"
)

// blobTransport reaches the blob stores of other nodes over gRPC.
type blobTransport struct {
	conn func(ctx context.Context, node state.NodeID) (*grpc.ClientConn, error)
}

var _ blob.Transport = (*blobTransport)(nil)

func (t *blobTransport) client(ctx context.Context, node string) (nodepb.BlobsClient, error) {
	conn, err := t.conn(ctx, state.NodeID(node))
	if err != nil {
		return nil, err
	}
	return nodepb.NewBlobsClient(conn), nil
}

// Has implements blob.Transport.
func (t *blobTransport) Has(ctx context.Context, node string, digests []blob.Digest) ([]bool, error) {
	c, err := t.client(ctx, node)
	if err != nil {
		return nil, err
	}
	req := &nodepb.BlobHasRequest{Digests: make([][]byte, len(digests))}
	for i := range digests {
		req.Digests[i] = digests[i][:]
	}
	reply, err := c.Has(ctx, req)
	if err != nil {
		return nil, blobFromStatus(err)
	}
	if len(reply.GetHas()) != len(digests) {
		return nil, fmt.Errorf("node %s reported on %d of %d digests", node, len(reply.GetHas()), len(digests))
	}
	return reply.GetHas(), nil
}

// Get implements blob.Transport.
func (t *blobTransport) Get(ctx context.Context, node string, d blob.Digest, offset int64, buf []byte) (n int, size int64, err error) {
	c, err := t.client(ctx, node)
	if err != nil {
		return 0, 0, err
	}
	reply, err := c.Get(ctx, &nodepb.BlobGetRequest{Digest: d[:], Offset: offset, Length: int64(len(buf))})
	if err != nil {
		return 0, 0, blobFromStatus(err)
	}
	return copy(buf, reply.GetData()), reply.GetSize(), nil
}

// Put implements blob.Transport.
func (t *blobTransport) Put(ctx context.Context, node string, chunk blob.Chunk) (next int64, err error) {
	c, err := t.client(ctx, node)
	if err != nil {
		return 0, err
	}
	reply, err := c.Put(ctx, &nodepb.BlobPutRequest{Digest: chunk.Digest[:], Size: chunk.Size, Offset: chunk.Offset, Data: chunk.Data})
	if err != nil {
		return 0, blobFromStatus(err)
	}
	return reply.GetNext(), nil
}

// blobServer serves this node's blob store to other nodes.
type blobServer struct {
	nodepb.UnimplementedBlobsServer
	store *blob.Store
}

// Has implements nodepb.BlobsServer.
func (s *blobServer) Has(_ context.Context, req *nodepb.BlobHasRequest) (*nodepb.BlobHasReply, error) {
	digests := make([]blob.Digest, len(req.GetDigests()))
	for i, raw := range req.GetDigests() {
		d, err := digestOf(raw)
		if err != nil {
			return nil, err
		}
		digests[i] = d
	}
	return &nodepb.BlobHasReply{Has: s.store.ServeHas(digests)}, nil
}

// Get implements nodepb.BlobsServer.
func (s *blobServer) Get(ctx context.Context, req *nodepb.BlobGetRequest) (*nodepb.BlobGetReply, error) {
	d, err := digestOf(req.GetDigest())
	if err != nil {
		return nil, err
	}
	buf := make([]byte, min(max(req.GetLength(), 0), blob.ChunkMax))
	n, size, err := s.store.ServeGet(ctx, d, req.GetOffset(), buf)
	if err != nil {
		return nil, blobToStatus(err)
	}
	return &nodepb.BlobGetReply{Data: buf[:n], Size: size}, nil
}

// Put implements nodepb.BlobsServer.
func (s *blobServer) Put(ctx context.Context, req *nodepb.BlobPutRequest) (*nodepb.BlobPutReply, error) {
	d, err := digestOf(req.GetDigest())
	if err != nil {
		return nil, err
	}
	next, err := s.store.ServePut(ctx, blob.Chunk{Digest: d, Size: req.GetSize(), Offset: req.GetOffset(), Data: req.GetData()})
	if err != nil {
		return nil, blobToStatus(err)
	}
	return &nodepb.BlobPutReply{Next: next}, nil
}

func digestOf(raw []byte) (blob.Digest, error) {
	var d blob.Digest
	if copy(d[:], raw) != len(d) || len(raw) != len(d) {
		return d, status.Errorf(codes.InvalidArgument, "digest of %d bytes", len(raw))
	}
	return d, nil
}

// blobCodes maps the blob store's errors to gRPC codes.
func blobCodes() map[codes.Code]error {
	return map[codes.Code]error{
		codes.NotFound:           blob.ErrNotFound,
		codes.ResourceExhausted:  blob.ErrNoSpace,
		codes.Aborted:            blob.ErrBusy,
		codes.InvalidArgument:    blob.ErrBadChunk,
		codes.OutOfRange:         blob.ErrTooLarge,
		codes.DataLoss:           blob.ErrMismatch,
		codes.FailedPrecondition: blob.ErrClosed,
	}
}

// blobToStatus converts a store error to a gRPC status.
func blobToStatus(err error) error {
	for code, known := range blobCodes() {
		if errors.Is(err, known) {
			return status.Error(code, err.Error())
		}
	}
	return err
}

// blobFromStatus is the inverse of blobToStatus.
func blobFromStatus(err error) error {
	if known, ok := blobCodes()[status.Code(err)]; ok {
		return fmt.Errorf("%w: %w", known, err)
	}
	return err
}

// codeStore adapts the blob store to the textual digests in the cluster's state.
type codeStore struct{ store *blob.Store }

// uploads adapts the blob store to the API's code uploads.
type uploads struct {
	store *quota.Quotas
	code  codeStore
}

var _ management.Code = uploads{}

// Put implements management.Code.
func (u uploads) Put(ctx context.Context, app string, r io.Reader) (digest string, size int64, err error) {
	d, size, err := u.store.PutCode(ctx, app, r)
	return d.String(), size, err
}

// PutLayer implements management.Code.
func (u uploads) PutLayer(ctx context.Context, app string, d blob.Digest, r io.Reader) (int64, error) {
	return u.store.PutLayer(ctx, app, d, r)
}

// Owned implements management.Code.
func (u uploads) Owned(ctx context.Context, app string, digests []string) (map[string]uint64, error) {
	return u.store.Owned(ctx, app, digests)
}

// Open implements management.Code.
func (u uploads) Open(ctx context.Context, digest string) (io.ReadSeekCloser, error) {
	return u.code.open(ctx, digest)
}

// open opens the code with the given digest, for the executor.
func (c codeStore) open(ctx context.Context, digest string) (*os.File, error) {
	d, err := blob.ParseDigest(digest)
	if err != nil {
		return nil, err
	}
	return c.store.Open(ctx, d)
}

// errBehind stops the blob store from collecting garbage based on stale state.
var errBehind = errors.New("this node's state may be behind the cluster's")

// blobOwners ranks the members as owners of a digest.
func (n *Node) blobOwners(d blob.Digest) []string {
	members := n.cluster.View().Members()
	ids := make([]string, 0, len(members))
	for _, m := range members {
		ids = append(ids, string(m.ID))
	}
	return blob.Rank(d, ids)
}

func (n *Node) blobAlive(node string) bool {
	id := state.NodeID(node)
	if id == n.cluster.ID() {
		return true
	}
	for _, p := range *n.peers.Load() {
		if p.ID == id {
			return p.Alive
		}
	}
	return false
}

// blobEverywhere yields the digests of function code. It omits layers, because a node that
// runs an image keeps them unpacked.
func (n *Node) blobEverywhere() iter.Seq[blob.Digest] {
	return parseDigests(n.cluster.View().DigestsWithoutLayers())
}

func parseDigests(texts iter.Seq[string]) iter.Seq[blob.Digest] {
	return func(yield func(blob.Digest) bool) {
		for text := range texts {
			if d, err := blob.ParseDigest(text); err == nil && !yield(d) {
				return
			}
		}
	}
}

// blobNamed yields every digest that the cluster references.
func (n *Node) blobNamed(ctx context.Context) (iter.Seq[blob.Digest], error) {
	if n.cluster.Leader() == "" {
		return nil, errBehind
	}
	inEvents, err := n.eventBlobs(ctx)
	if err != nil {
		return nil, err
	}
	// Catch up second: a deploy moves its code's reference from the events to the state.
	ctx, cancel := context.WithTimeout(ctx, blobsTimeout)
	defer cancel()
	if _, err := n.cluster.Consistent(ctx); err != nil {
		return nil, errors.Join(errBehind, err)
	}
	return func(yield func(blob.Digest) bool) {
		for _, some := range []iter.Seq[blob.Digest]{inEvents, parseDigests(n.cluster.View().Digests())} {
			for d := range some {
				if !yield(d) {
					return
				}
			}
		}
	}, nil
}

const (
	// maxPrefetchBytes limits the code that a node prefetches, which in most clusters
	// is all of it. Other code is fetched on its first call.
	maxPrefetchBytes = 1 << 30
	// codeRetry is the delay before retrying a failed prefetch.
	codeRetry = 10 * time.Second
)

// prefetchLoop fetches and prepares the code of aliased versions that may run here.
// First calls then need not wait, and the node can serve them even if it is cut off.
func (n *Node) prefetchLoop(ctx context.Context) error {
	have := map[string]bool{}
	for {
		changed := n.cluster.Changed() // before View, so that no change is missed
		var again <-chan time.Time
		if !n.prefetch(ctx, n.cluster.View(), have) {
			again = time.After(codeRetry)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-again:
		}
	}
}

// prefetch fetches the code that is not in have, and reports whether all of it
// succeeded.
func (n *Node) prefetch(ctx context.Context, view *state.View, have map[string]bool) bool {
	self := view.Member(n.cluster.ID())
	if self == nil {
		return true
	}
	all, budget := true, uint64(maxPrefetchBytes)
	if sdk := view.AWSSDK().GetDigest(); sdk != "" && !have[sdk] {
		all = n.exec.PrepareSDK(ctx, sdk) == nil // otherwise each start reports the error
		have[sdk] = all
	}
	for _, f := range view.Functions("") {
		for _, ver := range f.Versions {
			// Images are large, so only the start of an instance fetches them.
			if !f.Aliased(ver.Key.Number) || !self.Eligible(ver.Config) || state.IsImage(ver.Config) {
				continue
			}
			artifact := self.Artifact(ver.Config)
			if artifact == nil || artifact.GetSize() > budget {
				continue
			}
			budget -= artifact.GetSize()
			spec := executor.Spec{Runtime: ver.Config.GetRuntime(), Digest: artifact.GetDigest(), Handler: ver.Config.GetHandler()}
			id := spec.Runtime + " " + spec.Digest
			if have[id] || ctx.Err() != nil {
				continue
			}
			if err := n.exec.Prepare(ctx, &spec); err != nil {
				n.log.Debug().Str("function", ver.Key.String()).Err(err).Msg("code prefetch failed")
				all = false
				continue
			}
			have[id] = true
		}
	}
	return all
}
