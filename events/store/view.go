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
	tx      *bbolt.Tx
	overlay *changes                   // nil in the write transaction, which sees its own changes
	cursors [bucketCount]*bbolt.Cursor // reused by seek
	path    string
	err     error
}

// boltCursor returns a bucket's shared cursor. It panics if the bucket is missing, which guard reports as damage.
func (v *view) boltCursor(b bucket) *bbolt.Cursor {
	if v.cursors[b] == nil {
		v.cursors[b] = v.tx.Bucket([]byte(bucketNames[b])).Cursor()
	}
	return v.cursors[b]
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

// seek returns the file's first key at or after from, and its sealed value. If from is absent, it
// checks the keys on both sides: a damaged key misleads the search, which then ends next
// to that key or in the wrong place.
func (v *view) seek(b bucket, from []byte) (key, stored []byte) {
	key, stored = v.boltCursor(b).Seek(from)
	order := bytes.Compare(key, from)
	v.checkKey(b, key, stored, order >= 0)
	if order != 0 {
		before, stored := v.boltCursor(b).Prev()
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

// getInFile is get without the overlay.
func (v *view) getInFile(b bucket, key []byte) []byte {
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

// eachInFile is each without the overlay.
func (v *view) eachInFile(b bucket, prefix, from []byte, f visitor) {
	c := v.boltCursor(b).Bucket().Cursor()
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

// eachInFileBefore is eachBefore without the overlay.
func (v *view) eachInFileBefore(b bucket, prefix, end []byte, f visitor) {
	c := v.boltCursor(b).Bucket().Cursor()
	v.seek(b, end)
	c.Seek(end)
	for key, stored := c.Prev(); key != nil; key, stored = c.Prev() {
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
