package broker

import (
	"context"
	"errors"
	"fmt"
	"io"

	"google.golang.org/grpc"

	"github.com/covey-dev/covey/events/eventspb"
)

// copyChunk is the chunk size for streaming a backup.
const copyChunk = 1 << 20

// Backup writes a snapshot of all queues, streams and items for use with Restore. It
// includes every write acknowledged before the call, and deleted data only in change records.
// On error, w may hold partial output.
func (b *Broker) Backup(ctx context.Context, w io.Writer) error {
	written := &countingWriter{w: w}
	_, err := b.finder.atLeader(ctx, true, func(_ context.Context, node string) (retry bool, err error) {
		// The copy stays valid after a change of leader, so it ignores the attempt's context.
		err = errorCodec().FromStatus(b.copyFrom(ctx, node, written))
		return written.n == 0 && unanswered(err), err
	})
	if err != nil {
		return fmt.Errorf("back up events: %w", err)
	}
	return nil
}

// countingWriter counts the bytes written.
type countingWriter struct {
	w io.Writer
	n int64
}

// Write implements io.Writer.
func (c *countingWriter) Write(b []byte) (int, error) {
	n, err := c.w.Write(b)
	c.n += int64(n)
	return n, err
}

// copyFrom writes the state of a node, which must be the leader.
func (b *Broker) copyFrom(ctx context.Context, node string, w io.Writer) error {
	if node == string(b.cfg.Group.ID) {
		return errorCodec().ToStatus(b.copyLocal(ctx, w))
	}
	if node == "" {
		return notLeader("")
	}
	conn, err := b.cfg.Dial(ctx, node)
	if err != nil {
		return notLeader("")
	}
	stream, err := eventspb.NewCopiesClient(conn).Copy(ctx, &eventspb.CopyRequest{})
	if err != nil {
		return err
	}
	for {
		chunk, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if _, err := w.Write(chunk.GetData()); err != nil {
			return err
		}
	}
}

// copyLocal writes this node's state if it is the leader.
func (b *Broker) copyLocal(ctx context.Context, w io.Writer) error {
	l, err := b.leadership()
	if err != nil {
		return err
	}
	if err := l.proposer.readBarrier(ctx); err != nil {
		return err
	}
	if err := l.sweep(ctx); err != nil {
		return err
	}
	_, r, err := b.group.OpenSnapshot(ctx, true)
	if err != nil {
		return err
	}
	_, err = io.CopyBuffer(struct{ io.Writer }{w}, r, make([]byte, copyChunk))
	return errors.Join(err, r.Close())
}

// backupServer streams the state to other nodes.
type backupServer struct {
	eventspb.UnimplementedCopiesServer
	broker *Broker
}

// Copy implements eventspb.CopiesServer.
func (c *backupServer) Copy(_ *eventspb.CopyRequest, stream grpc.ServerStreamingServer[eventspb.CopyResponse]) error {
	return errorCodec().ToStatus(c.broker.copyLocal(stream.Context(), chunkWriter{stream}))
}

// chunkWriter sends each write as one stream message.
type chunkWriter struct {
	stream grpc.ServerStreamingServer[eventspb.CopyResponse]
}

// Write implements io.Writer.
func (c chunkWriter) Write(b []byte) (int, error) {
	if err := c.stream.Send(&eventspb.CopyResponse{Data: b}); err != nil {
		return 0, err
	}
	return len(b), nil
}
