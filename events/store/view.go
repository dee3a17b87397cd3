package store

import (
	"bytes"
	"errors"
	"fmt"

	"go.etcd.io/bbolt"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events/store/storepb"
)

// view reads the file through one bbolt transaction. It records the first error.
// Callers must check err when they finish, and discard their results if it is set.
type view struct {
	buckets [bucketCount]*bbolt.Bucket
	err     error
}

// newView opens the buckets.
func newView(tx *bbolt.Tx) view {
	var v view
	for i, name := range bucketNames {
		if v.buckets[i] = tx.Bucket([]byte(name)); v.buckets[i] == nil {
			v.fail(&HaltError{Err: fmt.Errorf("%w: bucket %q is missing", ErrUndecodable, name)})
		}
	}
	return v
}

// fail records the first error.
func (v *view) fail(err error) {
	if v.err == nil {
		v.err = err
	}
}

var errShort = errors.New("truncated value")

// corrupt records that a stored value is invalid.
func (v *view) corrupt(b bucket, err error) {
	v.fail(&HaltError{Err: fmt.Errorf("%w: value in %s: %w", ErrUndecodable, bucketNames[b], err)})
}

func (v *view) has(b bucket, key []byte) bool { return v.buckets[b].Get(key) != nil }

// read loads a value and reports whether there is one.
func (v *view) read(b bucket, key []byte, msg proto.Message) bool {
	value := v.buckets[b].Get(key)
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
	for k, val := c.Seek(from); k != nil && bytes.HasPrefix(k, prefix) && v.err == nil; k, val = c.Next() {
		if !f(k, val) {
			return
		}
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
