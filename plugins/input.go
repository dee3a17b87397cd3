package plugins

import "crypto/sha256"

// Input is a payload that is too large for memory, by reference. The node that runs the call reads it from the blob store.
type Input struct {
	// Pieces make up the payload, in order.
	Pieces []Piece
	// File is the path of a copy that this node has fetched for the call, or "".
	File string
}

// Piece is a blob.
type Piece struct {
	Digest [sha256.Size]byte
	Bytes  int64
}

// Bytes returns the size of the payload, or 0 if in is nil.
func (in *Input) Bytes() (n int64) {
	if in == nil {
		return 0
	}
	for _, p := range in.Pieces {
		n += p.Bytes
	}
	return n
}
