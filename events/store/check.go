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

// check says why a transaction is refused, or nil. What it lets through cannot fail any
// more, but for the disk.
func (d *writeTxn) check(txn *eventspb.Txn) *eventspb.Refusal {
	if err := cmp.Or(valid(txn), d.readLabels(txn)); err != nil {
		return &eventspb.Refusal{Code: eventspb.RefusalCode_REFUSAL_CODE_INVALID, Message: err.Error()}
	}
	for i, c := range txn.GetConditions() {
		if item, ok := d.holds(c); !ok {
			return &eventspb.Refusal{
				Code: eventspb.RefusalCode_REFUSAL_CODE_CONDITION, Condition: int32(i), Item: short(item),
				Message: fmt.Sprintf("condition %d does not hold", i),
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
				Message: fmt.Sprintf("the claim on message %d of %s, attempt %d, is void", c.GetSeq(), c.GetQueue(), c.GetAttempt()),
			}
		}
		d.claimed = append(d.claimed, claimed{c, h, msg})
	}
	return nil
}

// shownMax is the largest value of an item that a refusal shows. Many refusals travel in one
// answer, with what others wrote.
const shownMax = 1 << 10

// short leaves out a large value.
func short(item *eventspb.Item) *eventspb.Item {
	if len(item.GetValue()) <= shownMax {
		return item
	}
	item = proto.CloneOf(item)
	item.Value = nil
	return item
}

// holds tests a condition and returns the item that it is about.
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
		return item, false // valid lets none through
	}
}

// claimed is a message whose claim was found good.
type claimed struct {
	claim *eventspb.Claim
	head  *storepb.Head
	msg   []byte
}

// isClaimed reports whether the transaction settles a message already. There are few.
func (d *writeTxn) isClaimed(c *eventspb.Claim) bool {
	return slices.ContainsFunc(d.claimed, func(o claimed) bool {
		return o.claim.GetSeq() == c.GetSeq() && o.claim.GetQueue() == c.GetQueue()
	})
}

// good returns the message of a claim if it still waits with the claim's attempt.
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

// valid holds the rules that need no state.
func valid(txn *eventspb.Txn) error {
	if n := len(txn.GetDedup()); n > textMax {
		return fmt.Errorf("a dedup has %d bytes, at most %d are allowed", n, textMax)
	} else if n > 0 && !OnlyAppends(txn) {
		return errors.New("it has a dedup and does more than append")
	}
	for i, c := range txn.GetConditions() {
		if c.GetTest() == nil {
			return fmt.Errorf("condition %d tests nothing", i)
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

// validNames refuses names that could not be stored.
func validNames(names ...string) error {
	for _, name := range names {
		if name == "" || len(name) > textMax {
			return fmt.Errorf("a name has %d bytes, not 1 to %d", len(name), textMax)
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
			return fmt.Errorf("%.80q is no SHA-256 in hex", b)
		}
	}
	return nil
}

// readLabels reads and checks what is needed of the messages that a transaction brings.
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
		return fmt.Errorf("it needs a queue or a stream")
	}
	if err := validNames(a.GetQueue()+a.GetStream(), l.GetId()); err != nil {
		return err
	}
	if n := max(len(l.GetKey()), len(a.GetDedup())); n > textMax {
		return fmt.Errorf("a key or dedup has %d bytes, at most %d are allowed", n, textMax)
	}
	if b := l.GetBlob(); b != "" && !validDigest(b) {
		return fmt.Errorf("%.80q is no SHA-256 in hex", b)
	}
	return nil
}

// validDigest reports whether a text is a SHA-256 in lower-case hex.
func validDigest(s string) bool { return len(s) == 64 && strings.Trim(s, "0123456789abcdef") == "" }
