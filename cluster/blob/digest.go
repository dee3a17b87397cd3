package blob

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// DigestPrefix starts the text form of a digest. Events store their digests without it.
const DigestPrefix = "sha256:"

// Digest is the SHA-256 that identifies a blob. Every value is safe to use in a path.
type Digest [sha256.Size]byte

// Sum returns the digest of data.
func Sum(data []byte) Digest { return sha256.Sum256(data) }

// ParseDigest reads the text form, "sha256:" and 64 lower-case hex digits. The
// error wraps ErrBadDigest.
func ParseDigest(text string) (Digest, error) {
	hexed, ok := strings.CutPrefix(text, DigestPrefix)
	if !ok {
		return Digest{}, fmt.Errorf("%w: %q lacks %q", ErrBadDigest, clip(text), DigestPrefix)
	}
	d, ok := parseHex(hexed)
	if !ok {
		return Digest{}, fmt.Errorf("%w: %q", ErrBadDigest, clip(text))
	}
	return d, nil
}

// String returns the text form that ParseDigest reads.
func (d Digest) String() string { return DigestPrefix + d.hex() }

// MarshalText returns the text form.
func (d Digest) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalText reads the text form.
func (d *Digest) UnmarshalText(text []byte) error {
	parsed, err := ParseDigest(string(text))
	if err == nil {
		*d = parsed
	}
	return err
}

func (d Digest) hex() string { return hex.EncodeToString(d[:]) }

// parseHex accepts exactly 64 lowercase hex digits, so that each digest has one file
// name.
func parseHex(text string) (d Digest, ok bool) {
	if len(text) != 2*len(d) || strings.ToLower(text) != text {
		return d, false
	}
	_, err := hex.Decode(d[:], []byte(text))
	return d, err == nil
}

// clip truncates untrusted input for errors and logs.
func clip(text string) string { return text[:min(len(text), 80)] }

// Rank orders nodes for d by rendezvous hashing. All nodes compute the same order, and
// adding or removing a node moves only that node's blobs. Use it to implement
// Config.Owners.
func Rank(d Digest, nodes []string) []string {
	type scored struct {
		score uint64
		node  string
	}
	ranked := make([]scored, len(nodes))
	var h xxhash.Digest
	for i, node := range nodes {
		h.Reset()
		_, _ = h.Write(d[:]) // documented never to fail
		_, _ = h.WriteString(node)
		ranked[i] = scored{h.Sum64(), node}
	}
	slices.SortFunc(ranked, func(a, b scored) int {
		switch {
		case a.score > b.score:
			return -1
		case a.score < b.score:
			return 1
		}
		return strings.Compare(a.node, b.node)
	})
	order := make([]string, len(ranked))
	for i, r := range ranked {
		order[i] = r.node
	}
	return order
}

// Spread reorders a ring so that it visits every zone before it returns to one.
func Spread(ring []string, zone func(node string) string) []string {
	turn := make(map[string]int, len(ring))
	seen := map[string]int{}
	for _, node := range ring {
		turn[node] = seen[zone(node)]
		seen[zone(node)]++
	}
	slices.SortStableFunc(ring, func(a, b string) int { return turn[a] - turn[b] })
	return ring
}

func compare(a, b Digest) int { return bytes.Compare(a[:], b[:]) }
