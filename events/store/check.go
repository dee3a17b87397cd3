package store

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// check returns the reason to refuse a transaction, or nil. A transaction that passes
// can only fail on a disk error.
func (w *writeTxn) check(txn *eventspb.Txn) *eventspb.Refusal {
	err := validate(txn)
	if err == nil {
		err = w.readEnvelopes(txn)
	}
	if err != nil {
		return &eventspb.Refusal{Code: eventspb.RefusalCode_REFUSAL_CODE_INVALID, Message: err.Error()}
	}
	for i, c := range txn.GetConditions() {
		if item, ok := w.evaluate(c); !ok {
			return &eventspb.Refusal{
				Code: eventspb.RefusalCode_REFUSAL_CODE_CONDITION, Condition: int32(i), Item: omitLargeValue(item),
				Message: fmt.Sprintf("condition %d failed", i),
			}
		}
	}
	w.settling = w.settling[:0]
	for _, s := range txn.GetSettles() {
		c := s.GetLease()
		h, msg := w.findLeased(c)
		if h == nil || w.isSettling(c) {
			return &eventspb.Refusal{
				Code:    eventspb.RefusalCode_REFUSAL_CODE_LEASE,
				Message: fmt.Sprintf("the lease on message %d of %s, attempt %d, is no longer valid", c.GetSeq(), c.GetQueue(), c.GetAttempt()),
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
		return item, false // validate rejects this case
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

// findLeased returns a lease's message if it is still live and on the same attempt.
func (w *writeTxn) findLeased(c *eventspb.Lease) (*storepb.Header, []byte) {
	q := w.findQueue(c.GetQueue())
	if q == nil {
		return nil, nil
	}
	h, msg := w.message(q.GetWaiting().GetId(), c.GetSeq())
	if h.GetAttempt() != c.GetAttempt() {
		return nil, nil
	}
	return h, msg
}

// OnlyAppends reports whether a transaction adds messages and does nothing else.
func OnlyAppends(txn *eventspb.Txn) bool {
	return len(txn.GetAppends()) > 0 && len(txn.GetConditions())+len(txn.GetSettles())+len(txn.GetPuts())+len(txn.GetDeletes())+
		len(txn.GetSubscribes())+len(txn.GetUnsubscribes())+len(txn.GetPurges())+len(txn.GetRedrives())+len(txn.GetDrops())+
		len(txn.GetForgets())+len(txn.GetFeeds())+len(txn.GetTrims()) == 0
}

// validate runs the checks that do not depend on the state.
func validate(txn *eventspb.Txn) error {
	if n := len(txn.GetDedup()); n > maxKeyPart {
		return fmt.Errorf("dedup key is %d bytes; the limit is %d", n, maxKeyPart)
	} else if n > 0 && !OnlyAppends(txn) {
		return errors.New("a transaction with a dedup key may only append")
	}
	for i, c := range txn.GetConditions() {
		if c.GetTest() == nil {
			return fmt.Errorf("condition %d has no test", i)
		}
	}
	for i, s := range txn.GetSettles() {
		if v := s.GetVerdict(); v < eventspb.Verdict_VERDICT_DONE || v > eventspb.Verdict_VERDICT_DEAD {
			return fmt.Errorf("settle %d has no verdict", i)
		}
	}
	for i, p := range txn.GetPuts() {
		err := validateItem(p.GetKeyspace(), p.GetKey(), p.GetEmit(), p.GetBlobs()...)
		if t := p.GetTimer(); t != nil && err == nil {
			err = validateNames(t.GetQueue())
		}
		if err != nil {
			return fmt.Errorf("put %d: %w", i, err)
		}
	}
	for i, r := range txn.GetDeletes() {
		if err := validateItem(r.GetKeyspace(), r.GetKey(), r.GetEmit()); err != nil {
			return fmt.Errorf("delete %d: %w", i, err)
		}
	}
	for i, s := range txn.GetSubscribes() {
		if err := validateNames(s.GetStream(), s.GetQueue()); err != nil {
			return fmt.Errorf("subscribe %d: %w", i, err)
		}
	}
	return nil
}

// validateNames rejects names that cannot be stored.
func validateNames(names ...string) error {
	for _, name := range names {
		if name == "" || len(name) > maxKeyPart {
			return fmt.Errorf("name is %d bytes; it must be 1 to %d", len(name), maxKeyPart)
		}
	}
	return nil
}

func validateItem(keyspace, key, emit string, blobs ...string) error {
	if err := validateNames(keyspace, key); err != nil {
		return err
	}
	if len(emit) > maxKeyPart {
		return validateNames(emit)
	}
	for _, b := range blobs {
		if !validDigest(b) {
			return fmt.Errorf("%.80q is not a hex SHA-256 digest", b)
		}
	}
	return nil
}

// readEnvelopes decodes and validates the envelopes of the messages that txn appends.
func (w *writeTxn) readEnvelopes(txn *eventspb.Txn) error {
	w.envelopes = w.envelopes[:0]
	for i, a := range txn.GetAppends() {
		l := &storepb.Envelope{}
		err := proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(a.GetMessage(), l)
		if err == nil {
			err = validateAppend(a, l)
		}
		if err != nil {
			return fmt.Errorf("append %d: %w", i, err)
		}
		w.envelopes = append(w.envelopes, l)
	}
	return nil
}

func validateAppend(a *eventspb.Append, l *storepb.Envelope) error {
	if (a.GetQueue() == "") == (a.GetStream() == "") {
		return fmt.Errorf("exactly one of queue and stream must be set")
	}
	if err := validateNames(a.GetQueue()+a.GetStream(), l.GetId()); err != nil {
		return err
	}
	if n := max(len(l.GetKey()), len(a.GetDedup())); n > maxKeyPart {
		return fmt.Errorf("message key or dedup key is %d bytes; the limit is %d", n, maxKeyPart)
	}
	if b := l.GetBlob(); b != "" && !validDigest(b) {
		return fmt.Errorf("%.80q is not a hex SHA-256 digest", b)
	}
	return nil
}

// validDigest reports whether s is a SHA-256 digest in lowercase hex.
func validDigest(s string) bool { return len(s) == 64 && strings.Trim(s, "0123456789abcdef") == "" }
