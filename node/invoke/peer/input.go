package peer

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// A payload in the blob store crosses the link as the list of its pieces. The list is the frame's
// body, because a head has room for too few.

// pieceSize is the size of a digest and a length.
const pieceSize = sha256.Size + 8

// maxInput keeps sums of sizes from overflowing, which would pass the check for disk space.
const maxInput = 1 << 47

// bodyOf returns the body of a call's frame.
func bodyOf(call *plugins.Call) []byte {
	if call.Input == nil {
		return call.Body
	}
	b := make([]byte, 0, len(call.Input.Pieces)*pieceSize)
	for _, piece := range call.Input.Pieces {
		b = binary.LittleEndian.AppendUint64(append(b, piece.Digest[:]...), uint64(piece.Bytes))
	}
	return b
}

// setBody is the inverse of bodyOf, for a call whose head has been parsed.
func setBody(call *plugins.Call, body []byte) error {
	if call.Input == nil {
		call.Body = body
		return nil
	}
	if len(body)%pieceSize != 0 {
		return fmt.Errorf("%w: list of pieces has %d bytes", frame.ErrProtocol, len(body))
	}
	var total int64
	for ; len(body) > 0; body = body[pieceSize:] {
		piece := plugins.Piece{Digest: [sha256.Size]byte(body), Bytes: int64(binary.LittleEndian.Uint64(body[sha256.Size:]))}
		if piece.Bytes < 0 || piece.Bytes > maxInput-total {
			return fmt.Errorf("%w: piece of %d bytes", frame.ErrProtocol, piece.Bytes)
		}
		total += piece.Bytes
		call.Input.Pieces = append(call.Input.Pieces, piece)
	}
	return nil
}
