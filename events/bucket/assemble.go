package bucket

import (
	"bytes"
	"context"
	"crypto/md5" //nolint:gosec // S3's ETags are MD5; not used for security
	"encoding/hex"
	"fmt"
	"io"
	"slices"

	"github.com/covey-dev/covey/events/eventspb"
)

// assemble selects the requested parts and returns them with the resulting object,
// which has an S3 multipart ETag.
func assemble(stored []*Object, wanted []Part) ([]*Object, *eventspb.Object, error) {
	if len(wanted) == 0 {
		return nil, nil, ErrBadPart
	}
	if !slices.IsSortedFunc(wanted, func(a, b Part) int { return a.Number - b.Number }) {
		return nil, nil, ErrPartOrder
	}
	byNumber := make(map[int]*Object, len(stored))
	for _, part := range stored {
		byNumber[part.Number()] = part
	}
	picked := make([]*Object, len(wanted))
	o := &eventspb.Object{Origin: "CompleteMultipartUpload"}
	for i, want := range wanted {
		part := byNumber[want.Number]
		repeated := i > 0 && wanted[i-1].Number == want.Number
		switch {
		case part == nil || part.GetEtag() != want.ETag || repeated:
			return nil, nil, fmt.Errorf("%w: part %d", ErrBadPart, want.Number)
		case i < len(wanted)-1 && part.GetBytes() < MinPartSize:
			return nil, nil, ErrSmallPart
		}
		picked[i] = part
		o.Bytes += part.GetBytes()
	}
	o.Etag = MultipartETag(wanted)
	return picked, o, nil
}

// MultipartETag returns the ETag of an object that consists of the given parts.
func MultipartETag(parts []Part) string {
	sum := md5.New() //nolint:gosec // see above
	for _, part := range parts {
		raw, _ := hex.DecodeString(part.ETag) // a malformed one matches no stored part
		sum.Write(raw)
	}
	return fmt.Sprintf("%x-%d", sum.Sum(nil), len(parts))
}

// link points an object at the data of its parts. It copies data only if a part is stored inline.
func (s *Store) link(ctx context.Context, o *eventspb.Object, parts []*Object) error {
	if len(parts) == 1 && len(parts[0].GetPieces()) == 0 {
		o.Body = parts[0].GetBody()
		return nil
	}
	for _, part := range parts {
		pieces := part.GetPieces()
		if len(pieces) == 0 && part.GetBytes() > 0 {
			piece, err := s.piece(ctx, bytes.NewReader(part.GetBody()))
			if err != nil {
				return err
			}
			pieces = []*eventspb.Piece{piece}
		}
		for i, piece := range pieces {
			o.Pieces = append(o.Pieces, &eventspb.Piece{Digest: piece.GetDigest(), Bytes: piece.GetBytes(), Part: i == 0})
		}
	}
	return nil
}

// join rewrites the data as fewer, larger pieces. This loses the part boundaries.
func (s *Store) join(ctx context.Context, o *eventspb.Object) error {
	old := o.GetPieces()
	each := (len(old) + s.maxPieces - 1) / s.maxPieces
	o.Pieces = nil
	for len(old) > 0 {
		n := min(each, len(old))
		r := &pieceReader{ctx: ctx, blobs: s.blobs, pieces: old[:n]}
		for _, piece := range old[:n] {
			r.left += piece.GetBytes()
		}
		piece, err := s.piece(ctx, struct{ io.Reader }{r})
		if err := closeAfter(r, err); err != nil {
			return fmt.Errorf("join pieces: %w", err)
		}
		o.Pieces = append(o.Pieces, piece)
		old = old[n:]
	}
	return nil
}

// closeAfter closes c and returns the first error.
func closeAfter(c io.Closer, err error) error {
	if closed := c.Close(); err == nil {
		err = closed
	}
	return err
}
