package auth

import (
	"encoding/binary"
	"hash/crc32"
	"strings"
)

// Kept returns the number of cached keys.
func (r *Keyring) Kept() int {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return len(r.cache)
}

// MaxKept is the cache's capacity.
const MaxKept = maxCachedKeys

// WellFormed checks a token's prefix, length and checksum, as a leak scanner would.
func WellFormed(text string) bool {
	body, ok := strings.CutPrefix(text, Prefix)
	if !ok {
		return false
	}
	raw, err := encoding().DecodeString(body)
	if err != nil || len(raw) != secretBytes+checksumBytes {
		return false
	}
	return binary.BigEndian.Uint32(raw[secretBytes:]) == crc32.ChecksumIEEE(raw[:secretBytes])
}
