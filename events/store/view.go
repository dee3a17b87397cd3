package store

import (
	"bytes"
	"errors"
	"fmt"

	"go.etcd.io/bbolt"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events/store/storepb"
)

// view is the file as one of its transactions sees it. The first error is kept: whoever
// is done with a view asks for it, and trusts nothing that was read if there is one.
type view struct {
	buckets [bucketCount]*bbolt.Bucket
	err     error
}

// look finds the buckets.
func look(tx *bbolt.Tx) view {
	var v view
	for i, name := range bucketNames {
		if v.buckets[i] = tx.Bucket([]byte(name)); v.buckets[i] == nil {
			v.fail(&HaltError{Err: fmt.Errorf("%w: there is no bucket %q", ErrUndecodable, name)})
		}
	}
	return v
}

// fail keeps the first error.
func (v *view) fail(err error) {
	if v.err == nil {
		v.err = err
	}
}

var errShort = errors.New("it is cut off")

// damaged notes a value that this package cannot have written.
func (v *view) damaged(b bucket, err error) {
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
		v.damaged(b, err)
	}
	return true
}

// each calls f for keys that begin with prefix, in order and beginning at from, until f
// says no. f must not write to the bucket.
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

// state returns what there is once.
func (v *view) state() *storepb.State {
	s := &storepb.State{}
	v.read(meta, stateKey, s)
	return s
}

// queue returns the head of a queue, or nil.
func (v *view) queue(name string) *storepb.Queue {
	q := &storepb.Queue{}
	if !v.read(queues, []byte(name), q) {
		return nil
	}
	return q
}

// stream returns the head of a stream, or nil.
func (v *view) stream(name string) *storepb.Stream {
	s := &storepb.Stream{}
	if !v.read(streams, []byte(name), s) {
		return nil
	}
	return s
}

// space returns the head of a space, or nil.
func (v *view) space(name string) *storepb.Space {
	s := &storepb.Space{}
	if !v.read(spaces, []byte(name), s) {
		return nil
	}
	return s
}
