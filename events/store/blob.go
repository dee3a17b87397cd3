package store

// keepBlobs counts contents that name blobs; empty digests are none.
func (d *writeTxn) keepBlobs(digests ...string) { d.countBlobs(digests, 1) }

// releaseBlobs is the inverse.
func (d *writeTxn) releaseBlobs(digests ...string) { d.countBlobs(digests, ^uint64(0)) }

// countBlobs adds to the number of contents that name each blob, modulo 2^64.
func (d *writeTxn) countBlobs(digests []string, add uint64) {
	for _, digest := range digests {
		if digest == "" {
			continue
		}
		n, _ := cutNumber(d.buckets[blobs].Get([]byte(digest)))
		if n += add; n == 0 {
			d.remove(blobs, []byte(digest))
			continue
		}
		d.put(blobs, []byte(digest), number(nil, n))
	}
}
