package bucket

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/blob"
)

const (
	// InlineMax is the largest content that an item holds itself. Larger ones would
	// make listings and events heavy; smaller ones are not worth a file on three nodes.
	InlineMax = 4 << 10
	// pieceSize is that of the first pieces. A node that has none waits for one chunk
	// only, whatever the size; a repair moves one piece after the other.
	pieceSize = 64 << 20
	// piecesPerSize is after how many pieces their size doubles, so that their list
	// stays short for content of any size.
	piecesPerSize = 256
	// piecesMax bounds the list, which lies in the item.
	piecesMax = 1000
)

// ErrTooLarge says that content is larger than an object can be.
var ErrTooLarge = errors.New("the content is too large for one object")

// write stores content and notes in o where it is. On an error nothing names what was
// stored, and the blob store deletes it in time.
func (s *Store) write(ctx context.Context, o *eventspb.Object, r io.Reader) error {
	rest := bufio.NewReaderSize(r, 64<<10)
	head, err := rest.Peek(InlineMax + 1)
	switch {
	case errors.Is(err, io.EOF):
		o.Body, o.Bytes = bytes.Clone(head), int64(len(head))
		return nil
	case err != nil: // a body that was cut short is io.ErrUnexpectedEOF
		return fmt.Errorf("read content: %w", err)
	}
	for {
		if _, err := rest.Peek(1); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("read content: %w", err)
		}
		count := len(o.GetPieces())
		if count == s.piecesMax {
			return ErrTooLarge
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

// blobsOf names what an object's item keeps alive.
func blobsOf(o *eventspb.Object) []string {
	names := make([]string, len(o.GetPieces()))
	for i, piece := range o.GetPieces() {
		names[i] = fmt.Sprintf("%x", piece.GetDigest())
	}
	return names
}

// Read returns length bytes of an object's content from offset on, for the caller to
// close. The content is that of the object as it was got, whoever replaces it
// meanwhile.
func (s *Store) Read(ctx context.Context, o *Object, offset, length int64) io.ReadCloser {
	if len(o.GetPieces()) == 0 {
		body := o.GetBody()[min(offset, int64(len(o.GetBody()))):]
		return io.NopCloser(bytes.NewReader(body[:min(length, int64(len(body)))]))
	}
	return &content{ctx: ctx, blobs: s.blobs, pieces: o.GetPieces(), skip: offset, left: length}
}

// content reads pieces one after the other.
type content struct {
	ctx    context.Context
	blobs  Blobs
	pieces []*eventspb.Piece
	skip   int64 // bytes before the next one wanted
	left   int64
	open   io.ReadCloser // the piece at hand, or nil
}

func (c *content) Read(p []byte) (int, error) {
	for c.left > 0 {
		if c.open == nil {
			if err := c.next(); err != nil {
				return 0, err
			}
		}
		n, err := c.open.Read(p[:min(int64(len(p)), c.left)])
		c.left -= int64(n)
		if errors.Is(err, io.EOF) {
			err = errors.Join(c.Close())
		}
		if n > 0 || err != nil {
			return n, err
		}
	}
	return 0, io.EOF
}

// next opens the piece that has the next byte.
func (c *content) next() error {
	for len(c.pieces) > 0 && c.skip >= c.pieces[0].GetBytes() {
		c.skip -= c.pieces[0].GetBytes()
		c.pieces = c.pieces[1:]
	}
	if len(c.pieces) == 0 {
		return io.ErrUnexpectedEOF
	}
	var err error
	c.open, err = c.blobs.Stream(c.ctx, blob.Digest(c.pieces[0].GetDigest()), c.skip)
	c.pieces, c.skip = c.pieces[1:], 0
	return err
}

// Close gives back the piece at hand.
func (c *content) Close() error {
	if c.open == nil {
		return nil
	}
	err := c.open.Close()
	c.open = nil
	return err
}
