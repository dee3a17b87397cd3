// Package table keeps small values by key, in the event plane. Writing one and the record
// that tells of it are one transaction, and a write can be held to the revision that its
// writer has seen, so that nobody's change is lost.
//
// Which tables there are and who may use them is not known here.
package table

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/clock"
)

const (
	// KeyMax is the longest key in bytes.
	KeyMax = 1024
	// ValueMax is the largest value in bytes.
	ValueMax = events.BodyMax
	// ListMax bounds the items of one listing.
	ListMax = 1000
)

var (
	// ErrNotFound means that there is no such item.
	ErrNotFound = errors.New("no such item")
	// ErrBadKey means that a key is empty, too long, or no text.
	ErrBadKey = fmt.Errorf("a key has 1 to %d bytes of UTF-8 and no NUL", KeyMax)
	// ErrTooLarge means that a value does not fit. A bucket takes it.
	ErrTooLarge = fmt.Errorf("a value has up to %d bytes", ValueMax)
	// ErrConflict means that the item has another revision than the writer has seen.
	ErrConflict = errors.New("the item was changed by somebody else")
)

// Table names one table of an app.
type Table struct{ App, Name string }

// space is the space of the items, and the stream that tells of them.
func (t Table) space() string { return events.Name(events.KindTable, t.App, t.Name) }

// Store is the items of all tables. It is safe for concurrent use.
type Store struct {
	items events.Store
	clock clock.Clock
}

// New returns a store over the event plane.
func New(items events.Store, clk clock.Clock) *Store { return &Store{items: items, clock: clk} }

// Write says how an item is written.
type Write struct {
	// If is the revision that the item must have, 0 for none; nil means any.
	If *uint64
	// TTL is how long the item lasts; 0 means until it is deleted.
	TTL time.Duration
}

// Get returns an item, or ErrNotFound.
func (s *Store) Get(ctx context.Context, in Table, key string) (*eventspb.Item, error) {
	if err := checkKey(key); err != nil {
		return nil, err
	}
	item, err := s.items.Get(ctx, in.space(), key)
	if err != nil {
		return nil, fmt.Errorf("get item: %w", err)
	}
	if item == nil {
		return nil, ErrNotFound
	}
	return item, nil
}

// Put writes an item and returns its revision.
func (s *Store) Put(ctx context.Context, in Table, key string, value []byte, w Write) (revision uint64, err error) {
	if len(value) > ValueMax {
		return 0, ErrTooLarge
	}
	put := &eventspb.Put{Space: in.space(), Key: key, Value: value, Emit: in.space()}
	if w.TTL > 0 {
		put.ExpiresUnixMs = s.clock.Now().Add(w.TTL).UnixMilli()
	}
	return s.commit(ctx, in, key, w.If, &eventspb.Txn{Puts: []*eventspb.Put{put}})
}

// Delete removes an item that has the revision, if one is given. It is no error if there
// is none and none was expected.
func (s *Store) Delete(ctx context.Context, in Table, key string, revision *uint64) error {
	_, err := s.commit(ctx, in, key, revision, &eventspb.Txn{
		Deletes: []*eventspb.Delete{{Space: in.space(), Key: key, Emit: in.space()}},
	})
	return err
}

func (s *Store) commit(ctx context.Context, in Table, key string, revision *uint64, txn *eventspb.Txn) (uint64, error) {
	if err := checkKey(key); err != nil {
		return 0, err
	}
	if revision != nil {
		txn.Conditions = []*eventspb.Condition{{
			Space: in.space(), Key: key, Test: &eventspb.Condition_Revision{Revision: *revision},
		}}
	}
	outcome, err := s.items.Commit(ctx, txn)
	if _, moved := errors.AsType[*events.ConditionError](err); moved {
		return 0, ErrConflict
	}
	if err != nil {
		return 0, fmt.Errorf("write item: %w", err)
	}
	return outcome.GetRevision(), nil
}

// List returns up to most items whose keys begin with prefix and sort after a key, in
// order, and whether there are more.
func (s *Store) List(ctx context.Context, in Table, prefix, after string, most int) ([]*eventspb.Item, bool, error) {
	page, err := s.items.Range(ctx, &eventspb.RangeRequest{
		Space: in.space(), Prefix: prefix, After: after, Max: int32(min(max(most, 1), ListMax)),
	})
	if err != nil {
		return nil, false, fmt.Errorf("list items: %w", err)
	}
	return page.GetItems(), page.GetMore(), nil
}

// checkKey refuses what the event plane could not keep.
func checkKey(key string) error {
	if key == "" || len(key) > KeyMax || !utf8.ValidString(key) || strings.ContainsRune(key, 0) {
		return ErrBadKey
	}
	return nil
}
