package store

import (
	"encoding/binary"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events/store/storepb"
)

// emptyValue is the value of index keys. It is not nil, because bbolt returns nil for
// absent keys.
var nothing = []byte{}

// withHeader returns a buffer with the length-prefixed header and spare capacity for
// the message.
func (v *view) withHead(h *storepb.Head, room int) []byte {
	size := proto.Size(h)
	value := binary.AppendUvarint(make([]byte, 0, binary.MaxVarintLen32+size+room), uint64(size))
	value, err := proto.MarshalOptions{Deterministic: true, UseCachedSize: true}.MarshalAppend(value, h)
	if err != nil {
		v.fail(err)
	}
	return value
}

// pack returns the stored value for a new message and records its size in h.
func (v *view) pack(h *storepb.Head, msg []byte) []byte {
	h.Bytes = uint64(len(msg))
	return append(v.withHead(h, len(msg)), msg...)
}

// unpack splits a stored value into the header and the encoded message. The message is
// empty if it is stored in a stream.
func (v *view) unpack(b bucket, value []byte) (*storepb.Head, []byte) {
	h := &storepb.Head{}
	size, n := binary.Uvarint(value)
	if n <= 0 || size > uint64(len(value)-n) {
		v.damaged(b, errShort)
		return h, nil
	}
	end := n + int(size)
	if err := proto.Unmarshal(value[n:end], h); err != nil {
		v.damaged(b, err)
	}
	return h, value[end:]
}

// message returns a message from a list, or nil.
func (v *view) message(shelf, seq uint64) (*storepb.Head, []byte) {
	value := v.buckets[messages].Get(slot(shelf, seq))
	if value == nil {
		return nil, nil
	}
	return v.unpack(messages, value)
}

// addMessage adds a message to a list and to the indexes. The caller counts the
// reference to its blob or record.
func (d *writeTxn) shelve(s *storepb.Shelf, seq uint64, h *storepb.Head, value []byte) {
	d.put(messages, slot(s.GetId(), seq), value)
	d.put(ids, idKey(h.GetId(), s.GetId(), seq), nothing)
	if h.GetKey() != "" {
		d.put(order, orderKey(s.GetId(), h.GetKey(), seq), nothing)
	}
	d.time(s, seq, h.GetNotBeforeUnixMs())
	s.Count++
	s.Bytes += h.GetBytes()
}

// removeMessage undoes addMessage.
func (d *writeTxn) unshelve(s *storepb.Shelf, seq uint64, h *storepb.Head) {
	d.remove(messages, slot(s.GetId(), seq))
	d.remove(ids, idKey(h.GetId(), s.GetId(), seq))
	if h.GetKey() != "" {
		d.remove(order, orderKey(s.GetId(), h.GetKey(), seq))
	}
	d.untime(s, seq, h.GetNotBeforeUnixMs())
	s.Count--
	s.Bytes -= h.GetBytes()
}

// addDue indexes a message's delivery time, if it has one.
func (d *writeTxn) time(s *storepb.Shelf, seq uint64, ms int64) {
	if ms > 0 {
		d.put(due, dueKey(ms, s.GetId(), seq), nothing)
		s.Timed++
	}
}

func (d *writeTxn) untime(s *storepb.Shelf, seq uint64, ms int64) {
	if ms > 0 {
		d.remove(due, dueKey(ms, s.GetId(), seq))
		s.Timed--
	}
}

// releasePayload drops a message's reference to its stream record or blob.
func (d *writeTxn) letGo(h *storepb.Head) {
	if h.GetStream() != 0 {
		d.unuse(h.GetStream(), h.GetPosition())
		return
	}
	d.releaseBlobs(h.GetBlob())
}
