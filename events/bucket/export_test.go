package bucket

// MaxPieces is the most pieces that an object keeps without joining them.
const MaxPieces = maxPieces

// SetPieces overrides the piece size and the maximum piece count.
func (s *Store) SetPieces(size int64, limit int) { s.pieceSize, s.maxPieces = size, limit }
