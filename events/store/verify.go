package store

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/covey-dev/covey/internal/boltfile"
	"github.com/covey-dev/covey/internal/integrity"
)

// Every stored value ends with a seal: a checksum of its bucket and key, and one that
// also covers the value. The sum of all seals outside meta is stored under sumKey. It
// reveals lost and stale keys, and is the basis of the state hash.
const (
	sealSize = 8
	sumKey   = "sum"
	// hashesKept is how many recent entries Hash remembers.
	hashesKept = 4096
)

func keySum(b bucket, key []byte) uint32 { return integrity.Sum(uint32(b)+1, key) }

func sealOf(b bucket, key, value []byte) uint64 {
	sum := keySum(b, key)
	return uint64(sum)<<32 | uint64(integrity.Sum(sum, value))
}

// cutSeal splits a stored value without checking it.
func cutSeal(stored []byte) (value []byte, seal uint64) {
	n := len(stored) - sealSize
	if n < 0 {
		return nil, 0
	}
	return stored[:n:n], binary.BigEndian.Uint64(stored[n:])
}

// FileBlobs checks a closed store, or a snapshot that starts offset bytes into a file, and reports the
// hex digest of each blob that it references.
func FileBlobs(path string, offset int64, found func(digest string)) error {
	v, err := boltfile.NewVerifier(path, offset)
	if err != nil {
		return err
	}
	defer v.Close()
	return verifyPages(context.Background(), path, v, found)
}

// verifyPages checks every page, key and value of a file. foundBlob may be nil.
func verifyPages(ctx context.Context, path string, v *boltfile.Verifier, foundBlob func(digest string)) error {
	reported := func(b bucket) bool { return b == blobs && foundBlob != nil }
	seals := boltfile.Checksums{Buckets: bucketNames[:], Check: func(index int, key, stored []byte) (uint64, bool) {
		b := bucket(index)
		value, seal := cutSeal(stored)
		if b == meta || reported(b) || uint32(seal>>32) != keySum(b, key) {
			return 0, false
		}
		return seal, seal == sealOf(b, key, value)
	}}
	var sum, want uint64
	metaKeys := 0
	scanned, err := v.Scan(ctx, seals, func(name, key, stored []byte) error {
		b := bucket(slices.Index(bucketNames[:], string(name)))
		value, seal := cutSeal(stored)
		switch {
		case seal != sealOf(b, key, value):
			return integrity.Damaged(path, "bucket %.20q: %w", name, errChecksum)
		case b != meta:
			sum += seal
		case string(key) == sumKey:
			want, _ = cutNumber(value)
			fallthrough
		default:
			metaKeys++
		}
		if reported(b) {
			foundBlob(string(key))
		}
		return ctx.Err()
	})
	if err == nil && (scanned+sum != want || metaKeys == 1) {
		return integrity.Damaged(path, "keys are missing or out of date")
	}
	return err
}

// Verify reads and checks the whole file without blocking Apply.
func (st *Store) Verify(ctx context.Context) error {
	c, err := st.snapshot(false)
	if err != nil {
		return err
	}
	return errors.Join(c.Verify(ctx), c.Close())
}

// guard runs f, which uses the file, unless the file is known to be damaged.
func (st *Store) guard(f func() error) error {
	if damage := st.damage.Load(); damage != nil {
		return *damage
	}
	err := boltfile.Guard(st.path, f)
	if errors.Is(err, integrity.ErrDamaged) {
		first := st.damage.CompareAndSwap(nil, new(err))
		if first && st.OnDamage != nil {
			st.OnDamage(err)
		}
	}
	return err
}

// stateHash is the hash of the state after one entry.
type stateHash struct{ index, hash uint64 }

// hash returns the hash of the flushed state.
func (w *writeTxn) hash() stateHash {
	return stateHash{w.state.GetApplied(), w.sum + xxhash.Sum64(w.get(meta, stateKey))}
}

// Hash returns the hash that the state had at a recent index. Replicas have the same hash
// at the same index.
func (st *Store) Hash(index uint64) (hash uint64, ok bool) {
	st.mu.Lock()
	defer st.mu.Unlock()
	h := st.hashes[index%hashesKept]
	return h.hash, h.index == index && index != 0
}

func (st *Store) recordHash(h stateHash) { st.hashes[h.index%hashesKept] = h }
