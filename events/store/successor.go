package store

import (
	"fmt"

	"github.com/covey-dev/covey/events/eventspb"
)

// parentOf returns the live message that an append names as its parent. Its Header is nil if there is none.
func (w *writeTxn) parentOf(a *eventspb.Append) liveMessage {
	m := liveMessage{queue: a.GetParentQueue(), list: w.findQueue(a.GetParentQueue()).GetWaiting()}
	prefix := number(text(nil, a.GetParentId()), m.list.GetId())
	w.each(ids, prefix, nil, func(key, _ []byte) bool {
		m.seq, _ = cutNumber(key[len(prefix):])
		return false
	})
	m.Header, m.body = w.message(m.list.GetId(), m.seq)
	return m
}

// refuseSuccessors refuses a transaction that appends a successor of a message that has one, or is gone.
func (w *writeTxn) refuseSuccessors(txn *eventspb.Txn) *eventspb.Refusal {
	for _, a := range txn.GetAppends() {
		if a.GetParentId() == "" {
			continue
		}
		if parent := w.parentOf(a); parent.Header == nil || parent.GetHasSuccessor() {
			return &eventspb.Refusal{
				Code: eventspb.RefusalCode_REFUSAL_CODE_CONDITION, Condition: int32(len(txn.GetConditions())),
				Message: fmt.Sprintf("message %.200s cannot have another successor", a.GetParentId()),
			}
		}
	}
	return nil
}

// markParent records that an append has added a message's successor, if it has. The successor of a cancelled
// message is cancelled too, or a handler that has not heard of its cancellation yet would keep its chain going.
func (w *writeTxn) markParent(a *eventspb.Append, r *eventspb.Receipt) {
	if a.GetParentId() == "" || r.GetDuplicate() {
		return
	}
	parent := w.parentOf(a)
	if parent.Header == nil { // the same transaction has removed it
		return
	}
	if !parent.GetMark().GetCancelled() {
		parent.HasSuccessor = true
		w.rewrite(parent)
		return
	}
	result := parent.GetMark().GetResult()
	if result != nil && a.GetQueue() != parent.queue {
		result.Key = "" // only the result of a trigger's job has a suffix
	}
	w.cancelCalls(&eventspb.Purge{Queue: a.GetQueue(), Seqs: []uint64{r.GetSeq()}, Result: result})
}
