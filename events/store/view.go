package store

import (
	"bytes"
	"errors"

	"go.etcd.io/bbolt"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events/store/storepb"
	"github.com/covey-dev/covey/internal/integrity"
)

// view reads the file through one bbolt transaction. It records the first error.
// Callers must check err when they finish, and discard their results if it is set.
type view struct {
	buckets [bucketCount]*bbolt.Bucket
	cursors [bucketCount]*bbolt.Cursor // reused by seek
	path    string
	err     error
}

// newView opens the buckets.
func newView(tx *bbolt.Tx) view {
	v := view{path: tx.DB().Path()}
	for i, name := range bucketNames {
		if v.buckets[i] = tx.Bucket([]byte(name)); v.buckets[i] == nil {
			v.corrupt(bucket(i), errors.New("it is missing"))
			break
		}
		v.cursors[i] = v.buckets[i].Cursor()
	}
	return v
}

// fail records the first error.
func (v *view) fail(err error) {
	if v.err == nil {
		v.err = err
	}
}

var (
	errShort    = errors.New("truncated value")
	errChecksum = errors.New("checksum mismatch")
	errOrder    = errors.New("keys are out of order")
)

// corrupt records that a stored value is invalid.
func (v *view) corrupt(b bucket, err error) {
	v.fail(integrity.Damaged(v.path, "bucket %q: %w", bucketNames[b], err))
}

// checkKey checks a key that a cursor returned, unless it is nil.
func (v *view) checkKey(b bucket, key, stored []byte, ordered bool) {
	switch _, seal := cutSeal(stored); {
	case key == nil:
	case uint32(seal>>32) != keySum(b, key):
		v.corrupt(b, errChecksum)
	case !ordered:
		v.corrupt(b, errOrder)
	}
}

// seek returns the first key at or after from, and its sealed value. If from is absent, it
// checks the keys on both sides: a damaged key misleads the search, which then ends next
// to that key or in the wrong place.
func (v *view) seek(b bucket, from []byte) (key, stored []byte) {
	key, stored = v.cursors[b].Seek(from)
	order := bytes.Compare(key, from)
	v.checkKey(b, key, stored, order >= 0)
	if order != 0 {
		before, stored := v.cursors[b].Prev()
		v.checkKey(b, before, stored, bytes.Compare(before, from) < 0)
	}
	return key, stored
}

// unseal checks a stored value and returns it without its seal, or nil.
func (v *view) unseal(b bucket, key, stored []byte) []byte {
	value, seal := cutSeal(stored)
	if seal != sealOf(b, key, value) {
		v.corrupt(b, errChecksum)
		return nil
	}
	return value
}

// get returns a value, or nil.
func (v *view) get(b bucket, key []byte) []byte {
	if found, stored := v.seek(b, key); found != nil && bytes.Equal(found, key) {
		return v.unseal(b, key, stored)
	}
	return nil
}

func (v *view) has(b bucket, key []byte) bool { return v.get(b, key) != nil }

// read loads a value and reports whether there is one.
func (v *view) read(b bucket, key []byte, msg proto.Message) bool {
	value := v.get(b, key)
	if value == nil {
		return false
	}
	if err := proto.Unmarshal(value, msg); err != nil {
		v.corrupt(b, err)
	}
	return true
}

// each calls f for each key with the prefix, in order starting at from, until f returns
// false. f must not write to the bucket.
func (v *view) each(b bucket, prefix, from []byte, f func(key, value []byte) bool) {
	c := v.buckets[b].Cursor()
	if bytes.Compare(from, prefix) < 0 {
		from = prefix
	}
	v.seek(b, from)
	var previous []byte
	for key, stored := c.Seek(from); key != nil; key, stored = c.Next() {
		v.checkKey(b, key, stored, bytes.Compare(previous, key) < 0)
		if !bytes.HasPrefix(key, prefix) {
			return
		}
		if value := v.unseal(b, key, stored); v.err != nil || !f(key, value) {
			return
		}
		previous = key
	}
}

// eachBefore is like each, but descends from the last key before end.
func (v *view) eachBefore(b bucket, prefix, end []byte, f func(key, value []byte) bool) {
	c := v.buckets[b].Cursor()
	v.seek(b, end)
	first, _ := c.First()
	if first == nil {
		return
	}
	c.Seek(end)
	for v.err == nil && bytes.Compare(first, end) < 0 {
		key, stored := c.Prev()
		if key == nil {
			continue // bbolt stops at each page that the open transaction has emptied
		}
		v.checkKey(b, key, stored, bytes.Compare(key, end) < 0)
		if !bytes.HasPrefix(key, prefix) {
			return
		}
		if value := v.unseal(b, key, stored); v.err != nil || !f(key, value) {
			return
		}
		end = key
	}
}

// state returns the store-wide metadata.
func (v *view) state() *storepb.State {
	s := &storepb.State{}
	v.read(meta, stateKey, s)
	return s
}

// queue returns a queue's descriptor, or nil.
func (v *view) queue(name string) *storepb.Queue {
	q := &storepb.Queue{}
	if !v.read(queues, []byte(name), q) {
		return nil
	}
	return q
}

// stream returns a stream's descriptor, or nil.
func (v *view) stream(name string) *storepb.Stream {
	s := &storepb.Stream{}
	if !v.read(streams, []byte(name), s) {
		return nil
	}
	return s
}

// keyspace returns a keyspace's descriptor, or nil.
func (v *view) keyspace(name string) *storepb.Keyspace {
	s := &storepb.Keyspace{}
	if !v.read(keyspaces, []byte(name), s) {
		return nil
	}
	return s
}
