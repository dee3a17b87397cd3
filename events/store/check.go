package store

import (
	"bytes"
	"cmp"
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
func (d *writeTxn) check(txn *eventspb.Txn) *eventspb.Refusal {
	if err := cmp.Or(valid(txn), d.readLabels(txn)); err != nil {
		return &eventspb.Refusal{Code: eventspb.RefusalCode_REFUSAL_CODE_INVALID, Message: err.Error()}
	}
	for i, c := range txn.GetConditions() {
		if item, ok := d.holds(c); !ok {
			return &eventspb.Refusal{
				Code: eventspb.RefusalCode_REFUSAL_CODE_CONDITION, Condition: int32(i), Item: short(item),
				Message: fmt.Sprintf("condition %d failed", i),
			}
		}
	}
	d.claimed = d.claimed[:0]
	for _, s := range txn.GetSettles() {
		c := s.GetClaim()
		h, msg := d.good(c)
		if h == nil || d.isClaimed(c) {
			return &eventspb.Refusal{
				Code:    eventspb.RefusalCode_REFUSAL_CODE_CLAIM,
				Message: fmt.Sprintf("the lease on message %d of %s, attempt %d, is no longer valid", c.GetSeq(), c.GetQueue(), c.GetAttempt()),
			}
		}
		d.claimed = append(d.claimed, claimed{c, h, msg})
	}
	return nil
}

// maxRefusalValue is the largest item value included in a refusal. One response can
// carry many refusals, whose size the caller does not control.
const shownMax = 1 << 10

// omitLargeValue returns item without its value if that exceeds maxRefusalValue.
func short(item *eventspb.Item) *eventspb.Item {
	if len(item.GetValue()) <= shownMax {
		return item
	}
	item = proto.CloneOf(item)
	item.Value = nil
	return item
}

// evaluate returns the item that a condition refers to and whether the condition is
// true.
func (d *writeTxn) holds(c *eventspb.Condition) (*eventspb.Item, bool) {
	var item *eventspb.Item
	if s := d.findSpace(c.GetSpace()); s != nil {
		item = d.item(s.GetId(), c.GetKey()).GetItem()
	}
	switch test := c.GetTest().(type) {
	case *eventspb.Condition_Revision:
		return item, item.GetRevision() == test.Revision
	case *eventspb.Condition_Below:
		return item, item == nil || bytes.Compare(item.GetValue(), test.Below) < 0
	case *eventspb.Condition_Newest:
		newest := max(d.findQueue(c.GetSpace()).GetLast(), d.findStream(c.GetSpace()).GetLast())
		return nil, newest <= test.Newest
	case *eventspb.Condition_Exists:
		return item, (item != nil) == test.Exists
	default:
		return item, false // validate rejects this case
	}
}

// leasedMessage is a message whose lease has been verified.
type claimed struct {
	claim *eventspb.Claim
	head  *storepb.Head
	msg   []byte
}

// isSettling reports whether the transaction already settles the message. The list is
// short, so a linear search is fine.
func (d *writeTxn) isClaimed(c *eventspb.Claim) bool {
	return slices.ContainsFunc(d.claimed, func(o claimed) bool {
		return o.claim.GetSeq() == c.GetSeq() && o.claim.GetQueue() == c.GetQueue()
	})
}

// findLeased returns a lease's message if it is still live and on the same attempt.
func (d *writeTxn) good(c *eventspb.Claim) (*storepb.Head, []byte) {
	q := d.findQueue(c.GetQueue())
	if q == nil {
		return nil, nil
	}
	h, msg := d.message(q.GetWaiting().GetId(), c.GetSeq())
	if h.GetAttempt() != c.GetAttempt() {
		return nil, nil
	}
	return h, msg
}

// OnlyAppends reports whether a transaction adds messages and does nothing else.
func OnlyAppends(txn *eventspb.Txn) bool {
	return len(txn.GetAppends()) > 0 && len(txn.GetConditions())+len(txn.GetSettles())+len(txn.GetPuts())+len(txn.GetDeletes())+
		len(txn.GetSubscribes())+len(txn.GetUnsubscribes())+len(txn.GetPurges())+len(txn.GetRedrives())+len(txn.GetDrops())+
		len(txn.GetFeeds())+len(txn.GetTrims()) == 0
}

// validate runs the checks that do not depend on the state.
func valid(txn *eventspb.Txn) error {
	if n := len(txn.GetDedup()); n > textMax {
		return fmt.Errorf("dedup key is %d bytes; the limit is %d", n, textMax)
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
		if err := validItem(p.GetSpace(), p.GetKey(), p.GetEmit(), p.GetBlobs()...); err != nil {
			return fmt.Errorf("put %d: %w", i, err)
		}
	}
	for i, r := range txn.GetDeletes() {
		if err := validItem(r.GetSpace(), r.GetKey(), r.GetEmit()); err != nil {
			return fmt.Errorf("delete %d: %w", i, err)
		}
	}
	for i, s := range txn.GetSubscribes() {
		if err := validNames(s.GetStream(), s.GetQueue()); err != nil {
			return fmt.Errorf("subscribe %d: %w", i, err)
		}
	}
	return nil
}

// validateNames rejects names that cannot be stored.
func validNames(names ...string) error {
	for _, name := range names {
		if name == "" || len(name) > textMax {
			return fmt.Errorf("name is %d bytes; it must be 1 to %d", len(name), textMax)
		}
	}
	return nil
}

func validItem(space, key, emit string, blobs ...string) error {
	if err := validNames(space, key); err != nil {
		return err
	}
	if len(emit) > textMax {
		return validNames(emit)
	}
	for _, b := range blobs {
		if !validDigest(b) {
			return fmt.Errorf("%.80q is not a hex SHA-256 digest", b)
		}
	}
	return nil
}

// readEnvelopes decodes and validates the envelopes of the messages that txn appends.
func (d *writeTxn) readLabels(txn *eventspb.Txn) error {
	d.labels = d.labels[:0]
	for i, a := range txn.GetAppends() {
		l := &storepb.Label{}
		err := proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(a.GetMessage(), l)
		if err == nil {
			err = validAppend(a, l)
		}
		if err != nil {
			return fmt.Errorf("append %d: %w", i, err)
		}
		d.labels = append(d.labels, l)
	}
	return nil
}

func validAppend(a *eventspb.Append, l *storepb.Label) error {
	if (a.GetQueue() == "") == (a.GetStream() == "") {
		return fmt.Errorf("exactly one of queue and stream must be set")
	}
	if err := validNames(a.GetQueue()+a.GetStream(), l.GetId()); err != nil {
		return err
	}
	if n := max(len(l.GetKey()), len(a.GetDedup())); n > textMax {
		return fmt.Errorf("message key or dedup key is %d bytes; the limit is %d", n, textMax)
	}
	if b := l.GetBlob(); b != "" && !validDigest(b) {
		return fmt.Errorf("%.80q is not a hex SHA-256 digest", b)
	}
	return nil
}

// validDigest reports whether s is a SHA-256 digest in lowercase hex.
func validDigest(s string) bool { return len(s) == 64 && strings.Trim(s, "0123456789abcdef") == "" }
