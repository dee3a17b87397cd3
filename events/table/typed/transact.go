package typed

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/errdefs"
)

const (
	// maxAttempts bounds the conflicts of one request.
	maxAttempts = 30
	// minBackoff and maxBackoff bound the pause after a conflict.
	minBackoff, maxBackoff = 250 * time.Microsecond, 8 * time.Millisecond
	// lockTimeout limits the wait for this node's other writers of the same items. The broker limits each read and commit.
	lockTimeout = 15 * time.Second
	// tokenLifetime is how long DynamoDB remembers a client token.
	tokenLifetime = 10 * time.Minute
	// causeBytes is the room that a transaction leaves for events.AddCause.
	causeBytes = 1 << 10
)

// Token makes a transaction idempotent for ten minutes. The zero value does not.
type Token struct {
	// ID is the client's choice, and unique within the app.
	ID string
	// Request is a hash of the transaction.
	Request []byte
}

// Write applies all writes or none, and returns a result for each. They must name distinct items of one
// app. If an earlier call with the same token has applied them, the results are empty.
//
// The results are also valid with ErrCanceled. After errdefs.ErrOutcomeUnknown the writes may have been
// applied, and after any other error they have not. errdefs.ErrTooLarge means that the old items exceed
// events.MaxGetBytes, or the new ones events.MaxTxnBytes.
func (s *Store) Write(ctx context.Context, token Token, writes ...Write) ([]Result, error) {
	var contended []string
	for _, w := range writes {
		if w.readsOld() {
			contended = append(contended, w.ID())
		}
	}
	waiting, cancel := context.WithTimeout(ctx, lockTimeout)
	defer cancel()
	unlock, err := s.locks.Lock(waiting, contended)
	if err != nil {
		return nil, ErrContended
	}
	defer unlock()

	writes = slices.Clone(writes)
	hold := budget.From(ctx)
	pause := backoff.New(minBackoff, maxBackoff)
	reserved := hold.Bytes()
	for n := range maxAttempts {
		results, err := s.attempt(ctx, token, writes, n > 0)
		if !errors.Is(err, errConflict) {
			return results, err
		}
		hold.Give(hold.Bytes() - reserved)
		if !pause.Wait(ctx) {
			break
		}
	}
	return nil, ErrContended
}

// WriteEach applies writes to distinct items of one app, in as few transactions as their size allows.
// It calls applied, if set, for each one in order. It returns how many of the first ones it has applied,
// and the error that stopped it.
func (s *Store) WriteEach(ctx context.Context, writes []Write, applied func(Result)) (done int, _ error) {
	if len(writes) == 0 {
		return 0, nil
	}
	hold := budget.From(ctx)
	reserved := hold.Bytes()
	results, err := s.Write(ctx, Token{}, writes...)
	hold.Give(hold.Bytes() - reserved)
	switch {
	case err == nil:
		if applied != nil {
			for _, result := range results {
				applied(result)
			}
		}
		return len(writes), nil
	case errors.Is(err, ErrCanceled) && len(writes) == 1:
		return 0, results[0].Err
	case len(writes) == 1, !errors.Is(err, ErrCanceled) && !errors.Is(err, errdefs.ErrTooLarge):
		return 0, err
	}
	half := len(writes) / 2
	if done, err = s.WriteEach(ctx, writes[:half], applied); err != nil {
		return done, err
	}
	done, err = s.WriteEach(ctx, writes[half:], applied)
	return half + done, err
}

// attempt reads, evaluates and commits once. It returns errConflict if it should be repeated, and
// then has replaced any outdated tables in writes.
func (s *Store) attempt(ctx context.Context, token Token, writes []Write, conflicted bool) ([]Result, error) {
	names := namesToRead(token, writes)
	found, done, err := s.items.GetForUpdate(ctx, names, conflicted)
	if err != nil {
		return nil, err
	}
	defer done()
	if len(found) != len(names) {
		return nil, errReadTooLarge
	}
	stored, earlier := matchOld(token, writes, found)
	switch {
	case earlier.GetRevision() == 0:
	case bytes.Equal(earlier.GetValue(), token.Request):
		return make([]Result, len(writes)), nil
	default:
		return nil, ErrTokenReused
	}
	old, err := decodeAll(ctx, stored)
	if err != nil {
		return nil, err
	}
	results := make([]Result, len(writes))
	for i, w := range writes {
		results[i] = w.evaluate(old[i])
	}
	if slices.ContainsFunc(results, func(r Result) bool { return r.Err != nil }) {
		return results, ErrCanceled
	}

	txn := s.transaction(token, writes, stored, results)
	if len(txn.GetPuts())+len(txn.GetDeletes()) == 0 {
		return results, nil // the read was the moment at which nothing changed
	}
	if size := proto.Size(txn) + causeBytes; size > events.MaxTxnBytes {
		return nil, errdefs.New(errdefs.ErrTooLarge, fmt.Sprintf(
			"the write takes %d KiB with its index entries, and Covey's limit is %d; write fewer or smaller items at a time", size>>10, events.MaxTxnBytes>>10))
	}
	_, err = s.commit(ctx, txn)
	if failed, ok := errors.AsType[*events.ConditionError](err); ok && errors.Is(err, errConflict) {
		if err := s.reopenOutdated(ctx, writes, txn.GetConditions()[failed.Index]); err != nil {
			return nil, err
		}
	}
	return results, err
}

// namesToRead returns the item of each write that needs it, and then the token's.
func namesToRead(token Token, writes []Write) (names []*eventspb.ItemName) {
	for _, w := range writes {
		if w.readsOld() {
			names = append(names, w.name())
		}
	}
	if token.ID != "" {
		names = append(names, tokenName(token, writes))
	}
	return names
}

// matchOld assigns the items of namesToRead to the writes and to the token.
func matchOld(token Token, writes []Write, found []*eventspb.Item) (stored []*eventspb.Item, earlier *eventspb.Item) {
	stored = make([]*eventspb.Item, len(writes))
	for i, w := range writes {
		if w.readsOld() {
			stored[i] = found[0]
			found = found[1:]
		}
	}
	if token.ID != "" {
		earlier = found[0]
	}
	return stored, earlier
}

func tokenName(token Token, writes []Write) *eventspb.ItemName {
	return &eventspb.ItemName{Keyspace: events.Name(events.KindToken, writes[0].Table.Source.GetApp(), ""), Key: token.ID}
}

// transaction returns what stores the results, on condition that nothing that they rely on has changed.
func (s *Store) transaction(token Token, writes []Write, stored []*eventspb.Item, results []Result) *eventspb.Txn {
	txn := &eventspb.Txn{}
	now := s.now()
	var tables []*Table
	for _, w := range writes {
		if !slices.Contains(tables, w.Table) {
			tables = append(tables, w.Table)
			txn.Conditions = append(txn.Conditions, w.Table.unchanged())
		}
	}
	for i, w := range writes {
		if w.readsOld() {
			txn.Conditions = append(txn.Conditions, hasRevision(w.Table.keyspace, w.stored, stored[i].GetRevision()))
			if results[i].Old.Equal(results[i].New) {
				continue
			}
		}
		w.Table.addChange(txn, change{key: w.stored, old: results[i].Old, new: results[i].New, oldExpires: stored[i].GetDeadlineMs() > 0}, now)
	}
	if token.ID != "" {
		name := tokenName(token, writes)
		txn.Conditions = append(txn.Conditions, hasRevision(name.GetKeyspace(), name.GetKey(), 0))
		txn.Puts = append(txn.Puts, &eventspb.Put{Keyspace: name.GetKeyspace(), Key: name.GetKey(), Value: token.Request, TtlMs: tokenLifetime.Milliseconds()})
	}
	return txn
}

// reopenOutdated replaces a table in writes, if the condition that has failed was on its layout.
func (s *Store) reopenOutdated(ctx context.Context, writes []Write, failed *eventspb.Condition) error {
	if failed.GetKey() != layoutKey {
		return nil
	}
	var current *Table
	for i, w := range writes {
		if w.Table.keyspace != failed.GetKeyspace() {
			continue
		}
		if current == nil {
			var err error
			if current, err = s.reopen(ctx, w.Table); err != nil {
				return err
			}
		}
		writes[i].Table = current
	}
	return nil
}
