package state

import "github.com/cespare/xxhash/v2"

// KeyHash hashes a call's key to a nonzero value. The hash must be stable across nodes
// and releases. It includes the function, so that different functions pick different
// canary users. It excludes the alias, so that promoting a canary does not move keys.
func KeyHash(app, function, key string) uint64 {
	var d xxhash.Digest
	d.Reset()
	for _, part := range [...]string{app, "/", function, "\x00", key} {
		_, _ = d.WriteString(part) // never fails
	}
	return max(d.Sum64(), 1)
}

// Pick maps a [KeyHash] to [0, 1), for [View.Resolve]. Raising a version's weight only adds keys to it.
func Pick(hash uint64) float64 { return float64(hash>>11) / (1 << 53) }
