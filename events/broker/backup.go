package broker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"google.golang.org/grpc"

	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/fsync"
)

const (
	// restoreFile holds a backup for the first leader to install.
	restoreFile = "restore"
	// copyChunk is the chunk size for streaming a backup.
	copyChunk = 1 << 20
	// restoreBackoff is the delay before retrying a failed install.
	restoreBackoff = time.Second
)

// Backup writes a snapshot of all queues, streams and items for use with Restore. It
// includes every write acknowledged before the call, and deleted data only in change records.
// On error, w may hold partial output.
func (b *Broker) Backup(ctx context.Context, w io.Writer) error {
	for s := b.finder.search(); ; {
		written := &countingWriter{w: w}
		_, err := s.next(ctx)
		if err == nil {
			err = errorCodec().FromStatus(b.copyFrom(ctx, s.node, written))
		}
		if err == nil {
			return nil
		}
		final := !errors.Is(err, events.ErrUnavailable) && !responseLost(err)
		if written.n > 0 || final || !s.retry(ctx, err) {
			return fmt.Errorf("back up events: %w", err)
		}
	}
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

// Restore stages a backup for a new cluster's first leader to install. dir is the
// group's directory, and the group must not have been opened yet.
func Restore(dir string, r io.Reader) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("restore events: %w", err)
	}
	err := fsync.Replace(filepath.Join(dir, restoreFile), func(w io.Writer) error {
		_, err := io.Copy(w, r)
		return err
	})
	if err == nil {
		err = verifyStaged(dir)
	}
	if err != nil {
		return fmt.Errorf("restore events: %w", err)
	}
	return nil
}

// verifyStaged checks a staged backup, if any. Raft would panic on a damaged one.
func verifyStaged(dir string) error {
	if err := store.VerifyFile(filepath.Join(dir, restoreFile), raftlog.HeaderSize); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// installRestored installs a staged backup, if any, before the leader serves requests.
// It returns false if leadership is lost first.
func (b *Broker) installRestored(ctx context.Context) bool {
	for {
		err := b.tryInstall(ctx)
		if err == nil {
			return true
		}
		if ctx.Err() != nil {
			return false
		}
		b.log.Error().Err(err).Msg("failed to install the events backup")
		if !backoff.Sleep(ctx, restoreBackoff) {
			return false
		}
	}
}

func (b *Broker) tryInstall(ctx context.Context) error {
	path := filepath.Join(b.cfg.Group.Dir, restoreFile)
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if err := b.group.Install(ctx, info.Size(), f); err != nil {
		return err
	}
	return os.Remove(path)
}
