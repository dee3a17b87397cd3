package store

import (
	"fmt"

	"go.etcd.io/bbolt"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// stateKey is the only key in meta.
var stateKey = []byte("state")

// deterministic keeps the contents of all members alike.
var deterministic = proto.MarshalOptions{Deterministic: true}

// writeTxn is the state while entries are applied to it, in one transaction of the file.
// Heads of queues, streams and spaces are loaded once, however many messages they get.
// After an error the whole transaction is thrown away, so that nothing in between has to
// look at it.
type writeTxn struct {
	view
	tx    *bbolt.Tx
	size  int // about how much was written
	state *storepb.State
	heads map[headKey]*head
	// cause is that of the transaction that is being applied.
	cause map[string]string
	// claimed is what the transaction at hand settles; check finds it, run uses it.
	claimed []claimed
	// labels are those of the messages that it appends; check reads them, run uses them.
	labels []*storepb.Label
}

// headKey names what a head belongs to, by the bucket that holds it.
type headKey struct {
	kind bucket
	name string
}

// head is a Queue, a Stream or a Space; nil when there is none.
type head struct {
	msg     proto.Message
	changed bool
}

// begin loads the state.
func begin(tx *bbolt.Tx) *writeTxn {
	d := &writeTxn{view: look(tx), tx: tx, heads: make(map[headKey]*head)}
	if d.err != nil {
		return d
	}
	for _, b := range d.buckets {
		// Most keys come in order: full pages instead of half empty ones.
		b.FillPercent = 0.95
	}
	d.state = d.view.state()
	return d
}

// apply applies the entries that are not in the state yet.
func (d *writeTxn) apply(entries []Entry) ([][]*eventspb.TxnResult, error) {
	results := make([][]*eventspb.TxnResult, len(entries))
	for i, e := range entries {
		if d.err == nil && e.Index > d.state.GetApplied() {
			results[i] = d.entry(e)
		}
	}
	return results, d.end()
}

// cancel throws the transaction away, if it has not ended.
func (d *writeTxn) cancel() {
	if d.tx != nil {
		_ = d.tx.Rollback() // its error says that it has
	}
}

// end writes what changed in memory only, and returns the first error.
func (d *writeTxn) end() error {
	if d.err != nil {
		return d.err
	}
	for key, h := range d.heads {
		switch {
		case !h.changed:
		case h.msg == nil:
			d.remove(key.kind, []byte(key.name))
		default:
			d.write(key.kind, []byte(key.name), h.msg)
		}
		h.changed = false
	}
	d.write(meta, stateKey, d.state)
	return d.err
}

// put stores a value, which must not be changed afterwards.
func (d *writeTxn) put(b bucket, key, value []byte) {
	d.size += len(key) + len(value)
	if err := d.buckets[b].Put(key, value); err != nil {
		d.fail(fmt.Errorf("write to %s: %w", bucketNames[b], err))
	}
}

func (d *writeTxn) remove(b bucket, key []byte) {
	d.size += len(key)
	if err := d.buckets[b].Delete(key); err != nil {
		d.fail(fmt.Errorf("delete from %s: %w", bucketNames[b], err))
	}
}

// write stores a message.
func (d *writeTxn) write(b bucket, key []byte, msg proto.Message) { d.put(b, key, d.encode(msg)) }

// encode returns a message in the form that all members store.
func (d *writeTxn) encode(msg proto.Message) []byte {
	data, err := deterministic.Marshal(msg)
	if err != nil {
		d.fail(fmt.Errorf("encode %s: %w", msg.ProtoReflect().Descriptor().Name(), err))
	}
	return data
}

// newID returns an id that nothing had before.
func (d *writeTxn) newID() uint64 {
	d.state.LastId++
	return d.state.LastId
}

// head returns what is known under a name, loading it if need be.
func (d *writeTxn) head(kind bucket, name string) *head {
	key := headKey{kind, name}
	h := d.heads[key]
	if h != nil {
		return h
	}
	h = &head{}
	switch kind {
	case queues:
		if q := d.view.queue(name); q != nil {
			h.msg = q
		}
	case streams:
		if s := d.view.stream(name); s != nil {
			h.msg = s
		}
	default:
		if s := d.view.space(name); s != nil {
			h.msg = s
		}
	}
	d.heads[key] = h
	return h
}

// find returns a head that is only looked at, or nil.
func find[M proto.Message](d *writeTxn, kind bucket, name string) M {
	msg, _ := d.head(kind, name).msg.(M)
	return msg
}

// change returns a head that will be changed, making it if there is none.
func change[M proto.Message](d *writeTxn, kind bucket, name string, born func() M) M {
	h := d.head(kind, name)
	if h.msg == nil {
		h.msg = born()
	}
	h.changed = true
	return h.msg.(M)
}

func (d *writeTxn) findQueue(name string) *storepb.Queue {
	return find[*storepb.Queue](d, queues, name)
}

func (d *writeTxn) findStream(name string) *storepb.Stream {
	return find[*storepb.Stream](d, streams, name)
}

func (d *writeTxn) findSpace(name string) *storepb.Space {
	return find[*storepb.Space](d, spaces, name)
}

// queue returns a queue to be changed. Places go on after those of any queue that was
// dropped, so that an old claim never fits a new message.
func (d *writeTxn) queue(name string) *storepb.Queue {
	return change(d, queues, name, func() *storepb.Queue {
		return &storepb.Queue{
			Id: d.newID(), Last: d.state.GetFloor(), Waiting: d.newShelf(name, false), Dead: d.newShelf(name, true),
		}
	})
}

// newShelf makes an empty shelf for a queue.
func (d *writeTxn) newShelf(queue string, dead bool) *storepb.Shelf {
	s := &storepb.Shelf{Id: d.newID()}
	d.write(owners, number(nil, s.GetId()), &storepb.Owner{Queue: queue, Dead: dead})
	return s
}

// stream returns a stream to be changed.
func (d *writeTxn) stream(name string) *storepb.Stream {
	return change(d, streams, name, func() *storepb.Stream {
		floor := d.state.GetFloor()
		return &storepb.Stream{Id: d.newID(), First: floor + 1, Last: floor}
	})
}

// space returns a space to be changed.
func (d *writeTxn) space(name string) *storepb.Space {
	return change(d, spaces, name, func() *storepb.Space {
		s := &storepb.Space{Id: d.newID()}
		d.write(owners, number(nil, s.GetId()), &storepb.Owner{Space: name})
		return s
	})
}
