package bucket

// SetPieces makes pieces of a size, and at most a number of them.
func (s *Store) SetPieces(size int64, most int) { s.pieceSize, s.maxPieces = size, most }
