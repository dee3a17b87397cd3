package store

import (
	"bytes"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// check returns the reason to refuse a transaction, or nil. A transaction that passes
// can only fail on a disk error.
func (w *writeTxn) check(txn *eventspb.Txn) *eventspb.Refusal {
	var err error
	w.envelopes, err = readEnvelopes(w.envelopes[:0], txn)
	if err != nil {
		return &eventspb.Refusal{Code: eventspb.RefusalCode_REFUSAL_CODE_INVALID, Message: err.Error()}
	}
	if refusal := RefuseDeleted(txn, w.hasTombstone); refusal != nil {
		return refusal
	}
	for i, c := range txn.GetConditions() {
		if item, ok := w.evaluate(c); !ok {
			return &eventspb.Refusal{
				Code: eventspb.RefusalCode_REFUSAL_CODE_CONDITION, Condition: int32(i), Item: omitLargeValue(item),
				Message: fmt.Sprintf("condition %d failed", i),
			}
		}
	}
	if refusal := w.refuseSuccessors(txn); refusal != nil {
		return refusal
	}
	w.settling = w.settling[:0]
	for _, s := range txn.GetSettles() {
		c := s.GetLease()
		h, msg := w.findLeased(c)
		if h == nil || w.isSettling(c) {
			return &eventspb.Refusal{
				Code:    eventspb.RefusalCode_REFUSAL_CODE_LEASE,
				Message: fmt.Sprintf("the lease on message %d of %s, attempt %d, is no longer valid", c.GetSeq(), events.Plain(c.GetQueue()), c.GetAttempt()),
			}
		}
		// A bare settlement just ends the message as cancelled, but a result or a destination record would contradict that.
		if len(txn.GetPuts())+len(txn.GetAppends()) > 0 && overrules(h.GetMark(), s) && claimsOtherEnding(s) {
			return &eventspb.Refusal{
				Code:    eventspb.RefusalCode_REFUSAL_CODE_LEASE,
				Message: fmt.Sprintf("message %d of %s has been cancelled or replaced", c.GetSeq(), events.Plain(c.GetQueue())),
			}
		}
		w.settling = append(w.settling, leasedMessage{c, h, msg})
	}
	return nil
}

// maxRefusalValue is the largest item value included in a refusal. One response can
// carry many refusals, whose size the caller does not control.
const maxRefusalValue = 1 << 10

// omitLargeValue returns item without its value if that exceeds maxRefusalValue.
func omitLargeValue(item *eventspb.Item) *eventspb.Item {
	if len(item.GetValue()) <= maxRefusalValue {
		return item
	}
	item = proto.CloneOf(item)
	item.Value = nil
	return item
}

// evaluate returns the item that a condition refers to and whether the condition is
// true.
func (w *writeTxn) evaluate(c *eventspb.Condition) (*eventspb.Item, bool) {
	var item *eventspb.Item
	if s := w.findKeyspace(c.GetKeyspace()); s != nil {
		item = w.item(s.GetId(), c.GetKey()).GetItem()
	}
	switch test := c.GetTest().(type) {
	case *eventspb.Condition_Revision:
		return item, item.GetRevision() == test.Revision
	case *eventspb.Condition_Below:
		return item, item == nil || bytes.Compare(item.GetValue(), test.Below) < 0
	case *eventspb.Condition_Newest:
		newest := max(w.findQueue(c.GetKeyspace()).GetLast(), w.findStream(c.GetKeyspace()).GetLast())
		return nil, newest <= test.Newest
	case *eventspb.Condition_Fewer:
		return nil, w.findKeyspace(c.GetKeyspace()).GetCount() < test.Fewer
	case *eventspb.Condition_Exists:
		return item, (item != nil) == test.Exists
	default:
		return item, false // Admit rejects this case
	}
}

// leasedMessage is a message whose lease has been verified.
type leasedMessage struct {
	lease  *eventspb.Lease
	header *storepb.Header
	msg    []byte
}

// isSettling reports whether the transaction already settles the message. The list is
// short, so a linear search is fine.
func (w *writeTxn) isSettling(c *eventspb.Lease) bool {
	return slices.ContainsFunc(w.settling, func(o leasedMessage) bool {
		return o.lease.GetSeq() == c.GetSeq() && o.lease.GetQueue() == c.GetQueue()
	})
}

// findLeased returns a lease's message if it is still live and on the same attempt. A message that has gone back
// to wait for its group has no valid lease, though the leader may still settle it to end it for its mark.
func (w *writeTxn) findLeased(c *eventspb.Lease) (*storepb.Header, []byte) {
	q := w.findQueue(c.GetQueue())
	if q == nil {
		return nil, nil
	}
	h, msg := w.message(q.GetWaiting().GetId(), c.GetSeq())
	if h.GetAttempt() != c.GetAttempt() || h.GetHold() != nil && h.GetMark() == nil {
		return nil, nil
	}
	return h, msg
}

// OnlyAppends reports whether a transaction adds messages and does nothing else.
func OnlyAppends(txn *eventspb.Txn) bool {
	others := len(txn.GetConditions()) + len(txn.GetSettles()) + len(txn.GetPuts()) + len(txn.GetDeletes()) +
		len(txn.GetSubscribes()) + len(txn.GetUnsubscribes()) + len(txn.GetPurges()) + len(txn.GetRedrives()) + len(txn.GetDrops()) +
		len(txn.GetForgets()) + len(txn.GetFeeds()) + len(txn.GetTrims())
	return len(txn.GetAppends()) > 0 && others == 0
}

// readEnvelopes appends the envelopes of a transaction's messages to a list.
func readEnvelopes(list []*storepb.Envelope, txn *eventspb.Txn) ([]*storepb.Envelope, error) {
	for i, a := range txn.GetAppends() {
		l := &storepb.Envelope{}
		if err := (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(a.GetMessage(), l); err != nil {
			return nil, fmt.Errorf("append %d: %w", i, err)
		}
		list = append(list, l)
	}
	return list, nil
}
