package store

import "math/bits"

// mapSize is the initial memory map size: 64 GiB, or 0 on 32-bit platforms.
const mapSize = (64 << 30) * (bits.UintSize / 64)
