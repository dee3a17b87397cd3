package clusterstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/blob/blobpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/rpcerr"
)

// transport reaches the blob stores of other nodes over gRPC.
type transport struct {
	// bulk is for the bytes of blobs, and conn for all else.
	conn, bulk connector
}

type connector func(ctx context.Context, node state.NodeID) (*grpc.ClientConn, error)

var _ blob.Transport = (*transport)(nil)

func (connect connector) client(ctx context.Context, node string) (blobpb.BlobsClient, error) {
	conn, err := connect(ctx, state.NodeID(node))
	if err != nil {
		return nil, err
	}
	return blobpb.NewBlobsClient(conn), nil
}

// Has implements blob.Transport.
func (t *transport) Has(ctx context.Context, node string, digests []blob.Digest) ([]bool, error) {
	c, err := t.conn.client(ctx, node)
	if err != nil {
		return nil, err
	}
	reply, err := c.Has(ctx, requestFor(digests))
	if err != nil {
		return nil, errorCodec().FromStatus(err)
	}
	if len(reply.GetHas()) != len(digests) {
		return nil, fmt.Errorf("node %s reported on %d of %d digests", node, len(reply.GetHas()), len(digests))
	}
	return reply.GetHas(), nil
}

// Get implements blob.Transport.
func (t *transport) Get(ctx context.Context, node string, d blob.Digest, offset int64) (_ io.ReadCloser, size int64, err error) {
	c, err := t.bulk.client(ctx, node)
	if err != nil {
		return nil, 0, err
	}
	ctx, cancel := context.WithCancel(ctx)
	replies, err := c.Get(ctx, &blobpb.GetRequest{Digest: d[:], Offset: offset})
	var first *blobpb.GetReply
	if err == nil {
		first, err = replies.Recv()
	}
	if err != nil {
		cancel()
		return nil, 0, errorCodec().FromStatus(err)
	}
	return &replyReader{replies: replies, rest: first.GetData(), cancel: cancel}, first.GetSize(), nil
}

// replyReader reads the data of a Get.
type replyReader struct {
	replies blobpb.Blobs_GetClient
	rest    []byte
	cancel  context.CancelFunc
}

func (r *replyReader) Read(p []byte) (int, error) {
	if len(r.rest) == 0 {
		reply, err := r.replies.Recv()
		if errors.Is(err, io.EOF) {
			return 0, io.EOF
		}
		if err != nil {
			return 0, errorCodec().FromStatus(err)
		}
		r.rest = reply.GetData()
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

func (r *replyReader) Close() error {
	r.cancel()
	return nil
}

// Copy implements blob.Transport.
func (t *transport) Copy(ctx context.Context, node string, d blob.Digest, from string, progress func(arrived int64)) error {
	c, err := t.conn.client(ctx, node)
	if err != nil {
		return err
	}
	replies, err := c.Copy(ctx, &blobpb.CopyRequest{Digest: d[:], From: from})
	for err == nil {
		var reply *blobpb.CopyReply
		if reply, err = replies.Recv(); err == nil {
			progress(reply.GetArrived())
		} else if errors.Is(err, io.EOF) {
			return nil
		}
	}
	return errorCodec().FromStatus(err)
}

// Find implements blob.Transport.
func (t *transport) Find(ctx context.Context, node string, d blob.Digest) (blob.Holding, error) {
	c, err := t.conn.client(ctx, node)
	if err != nil {
		return blob.Holding{}, err
	}
	reply, err := c.Find(ctx, &blobpb.FindRequest{Digest: d[:]})
	return blob.Holding{State: blob.HoldingState(reply.GetState()), Bytes: reply.GetBytes()}, errorCodec().FromStatus(err)
}

// List implements blob.Transport.
func (t *transport) List(ctx context.Context, node string, shard int) (inv blob.Inventory, err error) {
	c, err := t.conn.client(ctx, node)
	if err != nil {
		return inv, err
	}
	reply, err := c.List(ctx, &blobpb.ListRequest{Shard: int32(shard)})
	if err != nil {
		return inv, errorCodec().FromStatus(err)
	}
	inv = blob.Inventory{Next: int(reply.GetNext()), Epoch: reply.GetEpoch(), Full: reply.GetFull()}
	inv.Digests, err = digestsOf(slices.Collect(slices.Chunk(reply.GetDigests(), len(blob.Digest{}))))
	return inv, err
}

// Fetch implements blob.Transport.
func (t *transport) Fetch(ctx context.Context, node string, digests []blob.Digest) (blob.Fetched, error) {
	c, err := t.conn.client(ctx, node)
	if err != nil {
		return blob.Fetched{}, err
	}
	reply, err := c.Fetch(ctx, requestFor(digests))
	return blob.Fetched{Tried: int(reply.GetTried()), Copied: int(reply.GetCopied()), Failure: reply.GetFailure()}, errorCodec().FromStatus(err)
}

func requestFor(digests []blob.Digest) *blobpb.HasRequest {
	req := &blobpb.HasRequest{Digests: make([][]byte, len(digests))}
	for i := range digests {
		req.Digests[i] = digests[i][:]
	}
	return req
}

// server serves this node's blob store to other nodes.
type server struct {
	blobpb.UnimplementedBlobsServer
	store *blob.Store
}

// Has implements blobpb.BlobsServer.
func (s *server) Has(_ context.Context, req *blobpb.HasRequest) (*blobpb.HasReply, error) {
	digests, err := digestsOf(req.GetDigests())
	if err != nil {
		return nil, err
	}
	return &blobpb.HasReply{Has: s.store.ServeHas(digests)}, nil
}

// List implements blobpb.BlobsServer.
func (s *server) List(_ context.Context, req *blobpb.ListRequest) (*blobpb.ListReply, error) {
	inv := s.store.ServeList(int(req.GetShard()))
	reply := &blobpb.ListReply{Next: int32(inv.Next), Epoch: inv.Epoch, Full: inv.Full}
	for _, d := range inv.Digests {
		reply.Digests = append(reply.Digests, d[:]...)
	}
	return reply, nil
}

// Fetch implements blobpb.BlobsServer.
func (s *server) Fetch(ctx context.Context, req *blobpb.HasRequest) (*blobpb.FetchReply, error) {
	digests, err := digestsOf(req.GetDigests())
	if err != nil {
		return nil, err
	}
	done := s.store.ServeFetch(ctx, digests)
	return &blobpb.FetchReply{Tried: int32(done.Tried), Copied: int32(done.Copied), Failure: strings.ToValidUTF8(done.Failure, "?")}, nil
}

// messageBytes is how much of a blob travels in one message. Each counts as progress, also on a slow link that many share.
// With its fields, a message still fits gRPC's pooled buffers of 32 KiB.
const messageBytes = 32<<10 - 32

// Get implements blobpb.BlobsServer.
func (s *server) Get(req *blobpb.GetRequest, replies blobpb.Blobs_GetServer) error {
	d, err := digestOf(req.GetDigest())
	if err != nil {
		return err
	}
	r, size, err := s.store.ServeGet(replies.Context(), d, req.GetOffset())
	if err != nil {
		return errorCodec().ToStatus(err)
	}
	defer r.Close() // read-only
	buf := make([]byte, min(size, messageBytes))
	for left := size - req.GetOffset(); ; {
		n, err := io.ReadFull(r, buf[:max(min(left, int64(len(buf))), 0)])
		if err != nil {
			return errorCodec().ToStatus(err)
		}
		left -= int64(n)
		if err := replies.Send(&blobpb.GetReply{Data: buf[:n], Size: size}); err != nil || left <= 0 {
			return err
		}
	}
}

// Copy implements blobpb.BlobsServer.
func (s *server) Copy(req *blobpb.CopyRequest, replies blobpb.Blobs_CopyServer) error {
	d, err := digestOf(req.GetDigest())
	if err != nil {
		return err
	}
	writer, _ := cluster.PeerID(replies.Context())
	order := blob.CopyOrder{Digest: d, Writer: string(writer), From: req.GetFrom()}
	return errorCodec().ToStatus(s.store.ServeCopy(replies.Context(), order, func(arrived int64) {
		_ = replies.Send(&blobpb.CopyReply{Arrived: arrived}) // a failure ends the context
	}))
}

// Find implements blobpb.BlobsServer.
func (s *server) Find(_ context.Context, req *blobpb.FindRequest) (*blobpb.FindReply, error) {
	d, err := digestOf(req.GetDigest())
	if err != nil {
		return nil, err
	}
	has := s.store.ServeFind(d)
	return &blobpb.FindReply{State: int32(has.State), Bytes: has.Bytes}, nil
}

func digestsOf(raws [][]byte) (_ []blob.Digest, err error) {
	digests := make([]blob.Digest, len(raws))
	for i := 0; err == nil && i < len(raws); i++ {
		digests[i], err = digestOf(raws[i])
	}
	return digests, err
}

func digestOf(raw []byte) (blob.Digest, error) {
	var d blob.Digest
	if copy(d[:], raw) != len(d) || len(raw) != len(d) {
		return d, status.Errorf(codes.InvalidArgument, "digest of %d bytes", len(raw))
	}
	return d, nil
}

// errorCodec lists the errors that keep their identity between nodes.
func errorCodec() rpcerr.Codec {
	return rpcerr.Codec{Domain: "covey.blob", Kinds: []rpcerr.Kind{
		{Reason: "NOT_FOUND", Code: codes.NotFound, Err: blob.ErrNotFound},
		{Reason: "NO_SPACE", Code: codes.ResourceExhausted, Err: blob.ErrNoSpace},
		{Reason: "BUSY", Code: codes.Aborted, Err: blob.ErrBusy},
		{Reason: "BAD_TRANSFER", Code: codes.InvalidArgument, Err: blob.ErrBadTransfer},
		{Reason: "TOO_LARGE", Code: codes.OutOfRange, Err: errdefs.ErrTooLarge},
		{Reason: "MISMATCH", Code: codes.DataLoss, Err: blob.ErrMismatch},
		{Reason: "CLOSED", Code: codes.FailedPrecondition, Err: blob.ErrClosed},
	}}
}
