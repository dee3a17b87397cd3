package auth

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"encoding/binary"
	"hash/crc32"
	"strings"
)

// Prefix starts every API token so that leak scanners can recognize it. Tokens end in a
// checksum, which lets scanners discard false positives.
const Prefix = "covey_"

const (
	secretBytes   = 32
	checksumBytes = 4
)

// encoding uses only letters and digits, so a double click selects the whole token.
func encoding() *base32.Encoding {
	return base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)
}

// Hash is the SHA-256 of a token, the only form that the cluster stores.
type Hash [sha256.Size]byte

// HashOf hashes a token, including its prefix. It allocates only if secret is too long
// to be a token.
func HashOf(secret string) Hash {
	if len(secret) > maxSecret {
		return sha256.Sum256([]byte(secret))
	}
	var buf [maxSecret]byte
	return sha256.Sum256(buf[:copy(buf[:], secret)])
}

// NewSecret generates a token. The caller shows it once and stores its hash.
func NewSecret() string {
	var raw [secretBytes + checksumBytes]byte
	// crypto/rand.Read never returns an error.
	_, _ = rand.Read(raw[:secretBytes])
	binary.BigEndian.PutUint32(raw[secretBytes:], crc32.ChecksumIEEE(raw[:secretBytes]))
	return Prefix + encoding().EncodeToString(raw[:])
}

// NewToken generates a token that ends in the hex hash of the cluster's CA. With that, a
// client can verify a node before it sends the token.
func NewToken(caHash string) string { return NewSecret() + "_" + caHash }

// WellFormed reports whether secret starts with the format and checksum that NewSecret gives
// it, followed by nothing but a CA's hash.
func WellFormed(secret string) bool {
	text, ok := strings.CutPrefix(secret, Prefix)
	text, _, _ = strings.Cut(text, "_")
	raw, err := encoding().DecodeString(text)
	decoded := ok && err == nil && len(raw) == secretBytes+checksumBytes
	return decoded && binary.BigEndian.Uint32(raw[secretBytes:]) == crc32.ChecksumIEEE(raw[:secretBytes])
}
