package store

// retainBlobs adds a reference to each blob, ignoring empty digests.
func (d *writeTxn) retainBlobs(digests ...string) { d.countBlobs(digests, 1) }

// releaseBlobs removes a reference from each blob.
func (d *writeTxn) releaseBlobs(digests ...string) { d.countBlobs(digests, ^uint64(0)) }

// countBlobs adds to each blob's reference count, modulo 2^64.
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
