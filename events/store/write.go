package store

import (
	"bytes"
	"fmt"

	"go.etcd.io/bbolt"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// stateKey is the key of the State in meta.
var stateKey = []byte("state")

// deterministic makes all replicas store identical bytes.
var deterministic = proto.MarshalOptions{Deterministic: true}

// writeTxn applies entries within one bbolt write transaction. It caches the
// descriptors of queues, streams and keyspaces. Any error discards the whole
// transaction, so intermediate steps need not check for errors.
type writeTxn struct {
	view
	changes     *changes // all its writes, for reads
	size        int      // approximate bytes written
	sum         uint64   // of all seals outside meta
	state       *storepb.State
	descriptors map[descriptorKey]*descriptor
	// groups holds the groups that the current entry has changed, by ID.
	groups map[uint64]*storepb.Group
	// maybeFinished holds the IDs of the groups that noteFinished must look at.
	maybeFinished []uint64
	// out is the outcome of the current Txn, and arrived holds the lines in its Arrivals.
	out     *eventspb.Outcome
	arrived map[arrival]bool
	// wallMs is the wall-clock time of the current Txn.
	wallMs int64
	// bounds holds the limits of the current Txn.
	bounds bounds
	// cause holds the cause attributes of the current Txn.
	cause map[string]string
	// settling holds the messages that the current Txn settles. check sets it for run.
	settling []leasedMessage
	// envelopes describes the messages that the current Txn appends. check sets it for
	// run.
	envelopes []*storepb.Envelope
	// dueChanges holds the changes of the due index since the last publish.
	dueChanges []dueChange
	// touched holds what the zone maps must learn at the next publish.
	touched []touch
	// failures holds the changes of the failureIndex since the last publish.
	failures []failure
}

// descriptorKey identifies a descriptor by bucket and name.
type descriptorKey struct {
	kind bucket
	name string
}

// descriptor is a cached Queue, Stream or Keyspace. msg is nil if it does not exist.
type descriptor struct {
	msg     proto.Message
	changed bool
}

// begin loads the state.
func begin(tx *bbolt.Tx, path string) *writeTxn {
	d := &writeTxn{view: view{tx: tx, path: path}, changes: newChanges(), descriptors: make(map[descriptorKey]*descriptor)}
	d.groups = map[uint64]*storepb.Group{}
	d.arrived = map[arrival]bool{}
	for b := range bucketCount {
		d.boltCursor(b).Bucket().FillPercent = b.fill()
	}
	d.state = d.view.state()
	d.sum, _ = cutNumber(d.get(meta, []byte(sumKey)))
	return d
}

// apply applies the entries that are not in the state yet, and reports the hash after each.
func (w *writeTxn) apply(entries []Entry, hashed func(stateHash)) ([][]*eventspb.TxnResult, error) {
	results := make([][]*eventspb.TxnResult, len(entries))
	for i, e := range entries {
		if w.err != nil || e.Index <= w.state.GetApplied() {
			continue
		}
		results[i] = w.entry(e)
		if err := w.flush(); err == nil {
			hashed(w.hash())
		}
	}
	return results, w.err
}

// weight estimates the cost of a commit in bytes. It also counts dirty pages, because the commit holds
// a whole page in memory even for a small write.
func (w *writeTxn) weight(pageSize int) int {
	stats := w.tx.Stats()
	return max(w.size, int(stats.GetNodeCount())*pageSize/pageWeight)
}

// rollback discards the transaction if it is still open.
func (w *writeTxn) rollback() {
	if w.tx != nil {
		_ = w.tx.Rollback() // fails only if already closed
	}
}

// flush writes the cached descriptors and state, and returns the first error.
func (w *writeTxn) flush() error {
	if w.err != nil {
		return w.err
	}
	for key, h := range w.descriptors {
		switch {
		case !h.changed:
		case h.msg == nil:
			w.remove(key.kind, []byte(key.name))
		default:
			w.write(key.kind, []byte(key.name), h.msg)
		}
		h.changed = false
	}
	w.flushGroups()
	w.write(meta, stateKey, w.state)
	w.put(meta, []byte(sumKey), number(nil, w.sum))
	return w.err
}

// put stores a value with its seal.
func (w *writeTxn) put(b bucket, key, value []byte) {
	w.size += len(key) + len(value)
	seal := sealOf(b, key, value)
	if b != meta {
		w.subtract(b, key)
		w.sum += seal
	}
	stored := number(append(make([]byte, 0, len(value)+sealSize), value...), seal)
	w.keep(change{bucket: b, key: bytes.Clone(key), value: stored[:len(value):len(value)]})
	if err := w.boltCursor(b).Bucket().Put(key, stored); err != nil {
		w.fail(fmt.Errorf("write to %s: %w", bucketNames[b], err))
	}
}

// keep holds a change for the reads that follow the next publish.
func (w *writeTxn) keep(c change) {
	w.changes.ReplaceOrInsert(c)
	if c.bucket == messages || c.bucket == items {
		w.touched = append(w.touched, touch{c.bucket, c.key})
	}
}

func (w *writeTxn) remove(b bucket, key []byte) {
	w.size += len(key)
	if !w.subtract(b, key) {
		return
	}
	w.keep(change{bucket: b, key: bytes.Clone(key)})
	if err := w.boltCursor(b).Delete(); err != nil {
		w.fail(fmt.Errorf("delete from %s: %w", bucketNames[b], err))
	}
}

// subtract takes a key's seal out of the sum. If the key exists, it returns true and
// leaves the bucket's cursor there.
func (w *writeTxn) subtract(b bucket, key []byte) bool {
	found, stored := w.seek(b, key)
	if found == nil || !bytes.Equal(found, key) {
		return false
	}
	w.unseal(b, key, stored)
	_, seal := cutSeal(stored)
	w.sum -= seal
	return true
}

// write stores a message.
func (w *writeTxn) write(b bucket, key []byte, msg proto.Message) { w.put(b, key, w.encode(msg)) }

// encode marshals msg deterministically.
func (w *writeTxn) encode(msg proto.Message) []byte {
	data, err := deterministic.Marshal(msg)
	if err != nil {
		w.fail(fmt.Errorf("encode %s: %w", msg.ProtoReflect().Descriptor().Name(), err))
	}
	return data
}

// newID returns an ID that has never been used.
func (w *writeTxn) newID() uint64 {
	w.state.LastId++
	return w.state.LastId
}

// descriptor returns the named descriptor, loading it if necessary.
func (w *writeTxn) descriptor(kind bucket, name string) *descriptor {
	key := descriptorKey{kind, name}
	h := w.descriptors[key]
	if h != nil {
		return h
	}
	h = &descriptor{}
	switch kind {
	case queues:
		if q := w.view.queue(name); q != nil {
			h.msg = q
		}
	case streams:
		if s := w.view.stream(name); s != nil {
			h.msg = s
		}
	default:
		if s := w.view.keyspace(name); s != nil {
			h.msg = s
		}
	}
	w.descriptors[key] = h
	return h
}

// find returns a descriptor for reading, or nil.
func find[M proto.Message](d *writeTxn, kind bucket, name string) M {
	msg, _ := d.descriptor(kind, name).msg.(M)
	return msg
}

// forUpdate returns a descriptor for modification, creating it if necessary.
func forUpdate[M proto.Message](d *writeTxn, kind bucket, name string, create func() M) M {
	h := d.descriptor(kind, name)
	if h.msg == nil {
		h.msg = create()
	}
	h.changed = true
	return h.msg.(M)
}

func (w *writeTxn) findQueue(name string) *storepb.Queue {
	return find[*storepb.Queue](w, queues, name)
}

func (w *writeTxn) findStream(name string) *storepb.Stream {
	return find[*storepb.Stream](w, streams, name)
}

func (w *writeTxn) findKeyspace(name string) *storepb.Keyspace {
	return find[*storepb.Keyspace](w, keyspaces, name)
}

// queue returns a queue for modification.
func (w *writeTxn) queue(name string) *storepb.Queue {
	return forUpdate(w, queues, name, func() *storepb.Queue {
		return &storepb.Queue{
			Id: w.newID(), Last: w.floorOf(queues, name), Waiting: w.newList(name, false), Dead: w.newList(name, true),
		}
	})
}

// newList creates an empty message list for a queue.
func (w *writeTxn) newList(queue string, dead bool) *storepb.MessageList {
	s := &storepb.MessageList{Id: w.newID()}
	w.write(owners, number(nil, s.GetId()), &storepb.Owner{Queue: queue, Dead: dead})
	return s
}

// stream returns a stream for modification.
func (w *writeTxn) stream(name string) *storepb.Stream {
	return forUpdate(w, streams, name, func() *storepb.Stream {
		floor := w.floorOf(streams, name)
		return &storepb.Stream{Id: w.newID(), First: floor + 1, Last: floor}
	})
}

// keyspace returns a keyspace for modification.
func (w *writeTxn) keyspace(name string) *storepb.Keyspace {
	return forUpdate(w, keyspaces, name, func() *storepb.Keyspace {
		s := &storepb.Keyspace{Id: w.newID()}
		w.write(owners, number(nil, s.GetId()), &storepb.Owner{Keyspace: name})
		return s
	})
}

// retainBlobs adds a reference to each blob, ignoring empty digests.
func (w *writeTxn) retainBlobs(transient bool, digests ...string) {
	w.countBlobs(digests, transient, 1)
}

// releaseBlobs removes a reference from each blob.
func (w *writeTxn) releaseBlobs(transient bool, digests ...string) {
	w.countBlobs(digests, transient, ^uint64(0))
}

// countBlobs adds to each blob's reference counts, modulo 2^64.
func (w *writeTxn) countBlobs(digests []string, transient bool, add uint64) {
	for _, digest := range digests {
		if digest == "" {
			continue
		}
		all, brief := blobCounts(w.get(blobs, []byte(digest)))
		all += add
		if transient {
			brief += add
		}
		switch {
		case all == 0:
			w.remove(blobs, []byte(digest))
		case brief == 0:
			w.put(blobs, []byte(digest), number(nil, all))
		default:
			w.put(blobs, []byte(digest), number(number(nil, all), brief))
		}
	}
}

// blobCounts decodes the numbers of a blob's references, and of the transient ones among them.
func blobCounts(value []byte) (all, transient uint64) {
	all, rest := cutNumber(value)
	transient, _ = cutNumber(rest)
	return all, transient
}
