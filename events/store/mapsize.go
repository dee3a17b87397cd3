package store

import "math/bits"

// mapSize is how large the file may become before growing it waits for readers: 64 GiB of
// addresses, or nothing where those are scarce.
const mapSize = (64 << 30) * (bits.UintSize / 64)
