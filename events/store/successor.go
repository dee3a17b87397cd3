package store

import (
	"fmt"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// parentOf returns the live message that an append names as its parent. The header is nil if there is none.
func (w *writeTxn) parentOf(a *eventspb.Append) (key []byte, h *storepb.Header, msg []byte) {
	list := w.findQueue(a.GetParentQueue()).GetWaiting().GetId()
	prefix := number(text(nil, a.GetParentId()), list)
	var seq uint64
	w.each(ids, prefix, nil, func(key, _ []byte) bool {
		seq, _ = cutNumber(key[len(prefix):])
		return false
	})
	h, msg = w.message(list, seq)
	return seqKey(list, seq), h, msg
}

// refuseSuccessors refuses a transaction that appends a successor of a message that has one, or is gone.
func (w *writeTxn) refuseSuccessors(txn *eventspb.Txn) *eventspb.Refusal {
	for _, a := range txn.GetAppends() {
		if a.GetParentId() == "" {
			continue
		}
		if _, h, _ := w.parentOf(a); h == nil || h.GetHasSuccessor() {
			return &eventspb.Refusal{
				Code: eventspb.RefusalCode_REFUSAL_CODE_CONDITION, Condition: int32(len(txn.GetConditions())),
				Message: fmt.Sprintf("message %.200s cannot have another successor", a.GetParentId()),
			}
		}
	}
	return nil
}

// markParent records that an append has added a message's successor, if it has.
func (w *writeTxn) markParent(a *eventspb.Append, r *eventspb.Receipt) {
	if a.GetParentId() == "" || r.GetDuplicate() {
		return
	}
	if key, h, msg := w.parentOf(a); h != nil { // the same transaction may have removed it
		h.HasSuccessor = true
		w.put(messages, key, append(w.withHeader(h, len(msg)), msg...))
	}
}
