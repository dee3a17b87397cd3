package store

import (
	"encoding/binary"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events/store/storepb"
)

// emptyValue is the value of index keys. It is not nil, because bbolt returns nil for
// absent keys.
var emptyValue = []byte{}

// withHeader returns a buffer with the length-prefixed header and spare capacity for
// the message.
func (v *view) withHeader(h *storepb.Header, room int) []byte {
	size := proto.Size(h)
	value := binary.AppendUvarint(make([]byte, 0, binary.MaxVarintLen32+size+room), uint64(size))
	value, err := proto.MarshalOptions{Deterministic: true, UseCachedSize: true}.MarshalAppend(value, h)
	if err != nil {
		v.fail(err)
	}
	return value
}

// pack returns the stored value for a new message and adds its size to h.
func (v *view) pack(h *storepb.Header, msg []byte) []byte {
	h.Bytes += uint64(len(msg))
	return append(v.withHeader(h, len(msg)), msg...)
}

// unpack splits a stored value into the header and the encoded message. The message is
// empty if it is stored in a stream.
func (v *view) unpack(b bucket, value []byte) (*storepb.Header, []byte) {
	h := &storepb.Header{}
	size, n := binary.Uvarint(value)
	if n <= 0 || size > uint64(len(value)-n) {
		v.corrupt(b, errShort)
		return h, nil
	}
	end := n + int(size)
	if err := proto.Unmarshal(value[n:end], h); err != nil {
		v.corrupt(b, err)
	}
	return h, value[end:]
}

// message returns a message from a list, or nil.
func (v *view) message(list, seq uint64) (*storepb.Header, []byte) {
	value := v.get(messages, seqKey(list, seq))
	if value == nil {
		return nil, nil
	}
	return v.unpack(messages, value)
}

// addMessage adds a message to a list and to the indexes. The caller counts the
// reference to its blob or record.
func (w *writeTxn) addMessage(s *storepb.MessageList, seq uint64, h *storepb.Header, value []byte) {
	w.put(messages, seqKey(s.GetId(), seq), value)
	w.put(ids, idKey(h.GetId(), s.GetId(), seq), emptyValue)
	if h.GetKey() != "" {
		w.put(order, orderKey(s.GetId(), h.GetKey(), seq), emptyValue)
	}
	if h.GetBarrier() {
		w.put(order, orderKey(s.GetId(), "", seq), emptyValue)
	}
	for _, key := range replaceKeys(h) {
		w.put(replaceable, orderKey(s.GetId(), key, seq), emptyValue)
	}
	if h.GetMark() != nil {
		w.put(replaceable, orderKey(s.GetId(), markedKey, seq), emptyValue)
	}
	if h.GetHold() != nil {
		w.put(holds, holdKey(h.GetHold()), seqKey(s.GetId(), seq))
	}
	w.addToLine(s, seq, h)
	w.addDue(s, seq, h.GetDueMs())
	s.Count++
	s.Bytes += h.GetBytes()
}

// removeMessage undoes addMessage.
func (w *writeTxn) removeMessage(s *storepb.MessageList, seq uint64, h *storepb.Header) {
	w.remove(messages, seqKey(s.GetId(), seq))
	w.remove(ids, idKey(h.GetId(), s.GetId(), seq))
	if h.GetKey() != "" {
		w.remove(order, orderKey(s.GetId(), h.GetKey(), seq))
	}
	if h.GetBarrier() {
		w.remove(order, orderKey(s.GetId(), "", seq))
	}
	for _, key := range replaceKeys(h) {
		w.remove(replaceable, orderKey(s.GetId(), key, seq))
	}
	if h.GetMark() != nil {
		w.remove(replaceable, orderKey(s.GetId(), markedKey, seq))
	}
	if h.GetHold() != nil {
		w.remove(holds, holdKey(h.GetHold()))
	}
	w.removeFromLine(s, seq, h)
	w.removeDue(s, seq, h.GetDueMs())
	s.Count--
	s.Bytes -= h.GetBytes()
}

// addDue indexes a message's delivery time, if it has one.
func (w *writeTxn) addDue(s *storepb.MessageList, seq uint64, ms int64) {
	if ms > 0 {
		key := dueKey(ms, s.GetId(), seq)
		w.put(due, key, emptyValue)
		w.dueChanges = append(w.dueChanges, dueChange{key: key, added: true})
		s.Timed++
	}
}

func (w *writeTxn) removeDue(s *storepb.MessageList, seq uint64, ms int64) {
	if ms > 0 {
		key := dueKey(ms, s.GetId(), seq)
		w.remove(due, key)
		w.dueChanges = append(w.dueChanges, dueChange{key: key})
		s.Timed--
	}
}

// releasePayload drops a message's reference to its stream record or blob.
func (w *writeTxn) releasePayload(h *storepb.Header) {
	if h.GetStream() != 0 {
		w.releaseRecord(h.GetStream(), h.GetPosition())
		return
	}
	w.releaseBlobs(h.GetTransient(), h.GetBlob())
	w.releaseBlobs(h.GetTransient(), h.GetPieces()...)
}
