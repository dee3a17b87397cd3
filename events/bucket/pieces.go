package bucket

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
)

const (
	// MaxInline is the largest object stored in its item. Larger ones would bloat
	// listings and events, and smaller ones do not justify a file on three nodes.
	MaxInline = 4 << 10
	// pieceSize is the initial piece size. It does not affect the time to first byte,
	// because blobs are fetched in chunks. Repair copies one piece at a time.
	pieceSize = 64 << 20
	// The piece size doubles every piecesPerSize pieces, which keeps the list short for
	// huge objects.
	piecesPerSize = 256
	// maxPieces limits the piece list, which is stored in the item.
	maxPieces = 1000
)

var errTooLarge = errdefs.New(errdefs.ErrTooLarge, "the object is too large")

// WriteData stores data as that of an object, but in no bucket. The caller must commit a reference to the
// pieces before the [events.Write] in ctx ends.
func (s *Store) WriteData(ctx context.Context, r io.Reader) (*eventspb.Object, error) {
	o := new(eventspb.Object)
	if err := s.write(ctx, o, r); err != nil {
		return nil, err
	}
	return o, nil
}

// write stores the data and records its location in o. After an error the stored pieces
// are unreferenced, so the blob store eventually deletes them.
func (s *Store) write(ctx context.Context, o *eventspb.Object, r io.Reader) error {
	rest := bufio.NewReaderSize(r, 64<<10)
	head, err := rest.Peek(MaxInline + 1)
	switch {
	case errors.Is(err, io.EOF):
		o.Body = bytes.Clone(head)
		o.Bytes = int64(len(head))
		return nil
	case err != nil: // a truncated body gives io.ErrUnexpectedEOF
		return fmt.Errorf("read content: %w", err)
	}
	for {
		if _, err := rest.Peek(1); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("read content: %w", err)
		}
		count := len(o.GetPieces())
		if count == s.maxPieces {
			return errTooLarge
		}
		piece, err := s.piece(ctx, io.LimitReader(rest, s.pieceSize<<(count/piecesPerSize)))
		if err != nil {
			return err
		}
		o.Pieces = append(o.Pieces, piece)
		o.Bytes += piece.GetBytes()
	}
}

func (s *Store) piece(ctx context.Context, r io.Reader) (*eventspb.Piece, error) {
	d, size, err := s.blobs.Put(ctx, r)
	if err != nil {
		return nil, fmt.Errorf("store content: %w", err)
	}
	return &eventspb.Piece{Digest: d[:], Bytes: size}, nil
}

// Digests returns the digests of pieces in hex.
func Digests(pieces []*eventspb.Piece) []string {
	names := make([]string, len(pieces))
	for i, piece := range pieces {
		names[i] = fmt.Sprintf("%x", piece.GetDigest())
	}
	return names
}

// blobBytes returns the size of an object's pieces.
func blobBytes(o *eventspb.Object) uint64 { return uint64(o.GetBytes()) - uint64(len(o.GetBody())) }

// Read returns a reader for length bytes of o, starting at offset. The caller must
// close it. Overwriting the object does not affect the reader.
func (s *Store) Read(ctx context.Context, o *Object, offset, length int64) io.ReadCloser {
	_, app, _, _ := events.Split(o.keyspace)
	return s.read(ctx, app, o.Object, offset, length)
}

// ReadData is like [Store.Read] for all of some data that an app has stored.
func (s *Store) ReadData(ctx context.Context, app string, o *eventspb.Object) io.ReadCloser {
	return s.read(ctx, app, o, 0, o.GetBytes())
}

// Pin keeps an app's data readable on all nodes until unpin is called, even if its object is deleted.
func (s *Store) Pin(app string, o *eventspb.Object) (unpin func()) {
	return sync.OnceFunc(s.blobs.Pin(app, o.GetPieces()))
}

func (s *Store) read(ctx context.Context, app string, o *eventspb.Object, offset, length int64) io.ReadCloser {
	if len(o.GetPieces()) == 0 {
		body := o.GetBody()[min(offset, int64(len(o.GetBody()))):]
		return io.NopCloser(bytes.NewReader(body[:min(length, int64(len(body)))]))
	}
	return &pieceReader{ctx: ctx, blobs: s.blobs, pieces: o.GetPieces(), skip: offset, left: length, unpin: s.Pin(app, o)}
}

// pieceReader reads consecutive pieces as one stream.
type pieceReader struct {
	ctx    context.Context
	blobs  Blobs
	pieces []*eventspb.Piece
	skip   int64 // bytes to skip before reading
	left   int64
	open   io.ReadCloser // the current piece, or nil
	unpin  func()        // may be nil
}

func (c *pieceReader) Read(p []byte) (int, error) {
	for c.left > 0 {
		if c.open == nil {
			if err := c.next(); err != nil {
				return 0, err
			}
		}
		n, err := c.open.Read(p[:min(int64(len(p)), c.left)])
		c.left -= int64(n)
		if errors.Is(err, io.EOF) {
			err = c.closePiece()
		}
		if n > 0 || err != nil {
			return n, err
		}
	}
	return 0, io.EOF
}

// next opens the piece that has the next byte.
func (c *pieceReader) next() error {
	for len(c.pieces) > 0 && c.skip >= c.pieces[0].GetBytes() {
		c.skip -= c.pieces[0].GetBytes()
		c.pieces = c.pieces[1:]
	}
	if len(c.pieces) == 0 {
		return io.ErrUnexpectedEOF
	}
	var err error
	c.open, err = c.blobs.Stream(c.ctx, blob.Digest(c.pieces[0].GetDigest()), c.skip)
	c.pieces = c.pieces[1:]
	c.skip = 0
	return err
}

// Close releases all pieces.
func (c *pieceReader) Close() error {
	if c.unpin != nil {
		c.unpin()
	}
	return c.closePiece()
}

func (c *pieceReader) closePiece() error {
	if c.open == nil {
		return nil
	}
	err := c.open.Close()
	c.open = nil
	return err
}
