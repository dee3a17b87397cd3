package store

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
	"github.com/covey-dev/covey/internal/feature"
)

// maxKeyPart limits names, IDs, keys and dedup keys. Two of them must fit in the 32 KiB of a bbolt key.
const maxKeyPart = 4 << 10

// storedKeyPart is the highest maxKeyPart of any build. Never lower it.
const storedKeyPart = 4 << 10

// Admit validates a transaction against this build's limits, and returns nil if it may enter the log. Only the
// leader calls it. Replicas check only what depends on the order of transactions: conditions and leases.
func Admit(txn *eventspb.Txn) error {
	if err := feature.Check(txn); err != nil {
		return err
	}
	envelopes, err := readEnvelopes(nil, txn)
	if err != nil {
		return err
	}
	return rules{keyPart: maxKeyPart}.validate(txn, envelopes)
}

// rules holds the limits of one build.
type rules struct{ keyPart int }

// validate runs the checks that do not depend on the state.
func (r rules) validate(txn *eventspb.Txn, envelopes []*storepb.Envelope) error {
	if n := len(txn.GetDedup()); n > r.keyPart {
		return fmt.Errorf("dedup key is %d bytes; the limit is %d", n, r.keyPart)
	}
	if txn.GetDedup() != "" && !OnlyAppends(txn) {
		return errors.New("a transaction with a dedup key may only append")
	}
	for i, c := range txn.GetConditions() {
		if c.GetTest() == nil {
			return fmt.Errorf("condition %d has no test", i)
		}
	}
	for i, s := range txn.GetSettles() {
		if s.GetVerdict() == eventspb.Verdict_VERDICT_UNSPECIFIED {
			return fmt.Errorf("settle %d has no verdict", i)
		}
	}
	for i, p := range txn.GetPuts() {
		err := r.validateItem(p.GetKeyspace(), p.GetKey(), p.GetEmit(), p.GetBlobs()...)
		if t := p.GetTimer(); t != nil && err == nil {
			err = r.validateNames(t.GetQueue())
		}
		if p.GetGroup() != "" && err == nil {
			err = r.validateNames(p.GetGroup())
		}
		if err != nil {
			return fmt.Errorf("put %d: %w", i, err)
		}
	}
	stored := rules{keyPart: max(r.keyPart, storedKeyPart)} // a lowered limit must not keep an item from being deleted
	for i, d := range txn.GetDeletes() {
		if err := stored.validateItem(d.GetKeyspace(), d.GetKey(), d.GetEmit()); err != nil {
			return fmt.Errorf("delete %d: %w", i, err)
		}
	}
	for i, p := range txn.GetPurges() {
		if err := r.validateResult(p.GetResult()); err != nil {
			return fmt.Errorf("purge %d: %w", i, err)
		}
		if p.GetCancel() && (p.GetDead() || len(p.GetSeqs()) == 0) {
			return fmt.Errorf("purge %d: only live messages that it lists can be cancelled", i)
		}
	}
	for i, d := range txn.GetRedrives() {
		if span := d.GetSpan(); span != nil && (span.GetLimit() == 0 || span.GetLimit() > maxBulk) {
			return fmt.Errorf("redrive %d: a step looks at 1 to %d messages", i, maxBulk)
		}
	}
	for i, s := range txn.GetSubscribes() {
		if err := r.validateNames(s.GetStream(), s.GetQueue()); err != nil {
			return fmt.Errorf("subscribe %d: %w", i, err)
		}
	}
	for i, a := range txn.GetAppends() {
		if err := r.validateAppend(a, envelopes[i]); err != nil {
			return fmt.Errorf("append %d: %w", i, err)
		}
	}
	return nil
}

// validateNames rejects names that cannot be stored.
func (r rules) validateNames(names ...string) error {
	for _, name := range names {
		if name == "" || len(name) > r.keyPart {
			return fmt.Errorf("name is %d bytes; it must be 1 to %d", len(name), r.keyPart)
		}
	}
	return nil
}

func (r rules) validateItem(keyspace, key, emit string, blobs ...string) error {
	if err := r.validateNames(keyspace, key); err != nil {
		return err
	}
	if len(emit) > r.keyPart {
		return r.validateNames(emit)
	}
	for _, b := range blobs {
		if !validDigest(b) {
			return fmt.Errorf("%.80q is not a hex SHA-256 digest", b)
		}
	}
	return nil
}

// maxResult limits the value of a Purge.result, which is stored once for each message.
const maxResult = 8 << 10

// validateResult checks a Purge.result, which may be nil.
func (r rules) validateResult(p *eventspb.Put) error {
	switch {
	case p == nil:
		return nil
	case len(p.GetKey()) > r.keyPart || len(p.GetValue()) > maxResult:
		return fmt.Errorf("the result of a removed message may have %d bytes in its key, and %d in its value", r.keyPart, maxResult)
	}
	return r.validateNames(p.GetKeyspace())
}

func (r rules) validateAppend(a *eventspb.Append, l *storepb.Envelope) error {
	if (a.GetQueue() == "") == (a.GetStream() == "") {
		return fmt.Errorf("exactly one of queue and stream must be set")
	}
	if err := r.validateNames(a.GetQueue()+a.GetStream(), l.GetId()); err != nil {
		return err
	}
	if n := max(len(l.GetKey()), len(a.GetDedup()), len(a.GetUnique())); n > r.keyPart {
		return fmt.Errorf("message key or dedup key is %d bytes; the limit is %d", n, r.keyPart)
	}
	if n := max(len(l.GetGroup()), len(a.GetAfter())); n > r.keyPart {
		return fmt.Errorf("the group's name is %d bytes; the limit is %d", n, r.keyPart)
	}
	if !slices.Contains(events.Priorities[:], l.GetPriority()) {
		return fmt.Errorf("there is no priority %d", l.GetPriority())
	}
	if a.GetReplace() != nil && (a.GetDedup() == "" || a.GetQueue() == "") {
		return errors.New("only a message with a dedup key, in a queue, can replace another")
	}
	if a.GetQueue() == "" && a.GetUnique()+a.GetAfter() != "" {
		return errors.New("only a message in a queue can be unique, or follow a group")
	}
	if a.GetReplace() != nil && a.GetUnique() != "" {
		return errors.New("a unique message cannot replace another")
	}
	if err := errors.Join(r.validateResult(a.GetReplace().GetResult()), r.validateResult(a.GetAlias())); err != nil {
		return err
	}
	if b := l.GetBlob(); b != "" && !validDigest(b) {
		return fmt.Errorf("%.80q is not a hex SHA-256 digest", b)
	}
	for _, piece := range l.GetPieces() {
		if len(piece.GetDigest()) != sha256.Size || a.GetQueue() == "" {
			return errors.New("a piece needs a SHA-256 digest, and a message in a queue")
		}
	}
	return nil
}

// validDigest reports whether s is a SHA-256 digest in lowercase hex.
func validDigest(s string) bool { return len(s) == 64 && strings.Trim(s, "0123456789abcdef") == "" }
