package invoke

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/plugins"
)

// slowestFetch is the rate in bytes per second below which a call's deadline ends the fetch of its payload.
// It is an eighth of 1 Mbit/s. The blob store ends a fetch that stands still much sooner.
const slowestFetch = 16 << 10

// fetchTime returns how much a payload, which may be nil, adds to a call's deadline.
func fetchTime(in *plugins.Input) time.Duration {
	return time.Duration(in.Bytes()/slowestFetch) * time.Second
}

// Blobs is the part of [blob.Store] that Inputs uses.
type Blobs interface {
	Pin(d blob.Digest)
	Unpin(d blob.Digest)
	Stream(ctx context.Context, d blob.Digest, offset int64) (io.ReadCloser, error)
	Spare() int64
}

// Inputs copies the payloads of calls from the blob store to files on the same disk. It is safe for concurrent use.
type Inputs struct {
	blobs Blobs
	// unwritten is how many bytes the fetches in progress have yet to write.
	unwritten atomic.Int64
	// held is the size of all payloads that have not been released.
	held atomic.Int64
}

// NewInputs returns an Inputs that reads from blobs.
func NewInputs(blobs Blobs) *Inputs { return &Inputs{blobs: blobs} }

// Fetch implements executor.Config.Input. It fails with [blob.ErrNoSpace] instead of taking the disk's
// reserve, and with [blob.ErrLost] if no node has a piece.
//
// A payload must leave as much room as the others take. Many calls can name one object, and
// no quota counts their copies, so they could otherwise keep all apps from storing anything.
func (f *Inputs) Fetch(ctx context.Context, in *plugins.Input, file io.Writer) (release func(), _ error) {
	size := in.Bytes()
	others := f.held.Add(size) - size
	release = func() { f.held.Add(-size) }
	if err := f.copyPayload(ctx, in, file, others); err != nil {
		release()
		return nil, err
	}
	return release, nil
}

// copyPayload writes a payload if that leaves keepFree of the spare bytes.
func (f *Inputs) copyPayload(ctx context.Context, in *plugins.Input, file io.Writer, keepFree int64) error {
	left := in.Bytes()
	wanted := f.unwritten.Add(left) + keepFree
	defer func() { f.unwritten.Add(-left) }()
	if spare := f.blobs.Spare(); wanted > spare {
		return fmt.Errorf("%w: the payload has %d MiB, and this node's disk has room for %d MiB", blob.ErrNoSpace, left>>20, max(spare-wanted+left, 0)>>20)
	}
	for _, piece := range in.Pieces {
		f.blobs.Pin(piece.Digest)
		defer f.blobs.Unpin(piece.Digest)
	}
	buf := make([]byte, 256<<10)
	for _, piece := range in.Pieces {
		if err := f.copyPiece(ctx, piece, file, buf); err != nil {
			return err
		}
		f.unwritten.Add(-piece.Bytes)
		left -= piece.Bytes
	}
	return nil
}

// copyPiece relies on the store to verify what it reads.
func (f *Inputs) copyPiece(ctx context.Context, piece plugins.Piece, file io.Writer, buf []byte) error {
	r, err := f.blobs.Stream(ctx, piece.Digest, 0)
	if err != nil {
		return err
	}
	defer r.Close() // read-only, so the error does not matter
	n, err := io.CopyBuffer(cancellableWriter{ctx, file}, io.LimitReader(r, piece.Bytes+1), buf)
	if err == nil && n != piece.Bytes {
		return fmt.Errorf("%w: blob %s does not have %d bytes", blob.ErrLost, blob.Digest(piece.Digest), piece.Bytes)
	}
	return err
}

// cancellableWriter ends a copy from a local replica, which does not watch the context.
type cancellableWriter struct {
	ctx context.Context
	to  io.Writer
}

func (w cancellableWriter) Write(p []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	return w.to.Write(p)
}
