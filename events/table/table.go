// Package table is a key-value store for small values. A write commits in the same
// transaction as its change record. Writes can be conditional on a revision, which
// prevents lost updates.
//
// Callers are responsible for checking that a table exists and for authorization.
package table

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
)

const (
	// MaxKey is the maximum key length in bytes.
	MaxKey = 1024
	// MaxValue is the maximum value size in bytes.
	MaxValue = events.MaxInlineBody
	// MaxList is the maximum page size.
	MaxList = 1000
)

var (
	// ErrNotFound means that there is no such item.
	ErrNotFound = errdefs.New(errdefs.ErrNotFound, "no such item")
	// ErrBadKey means that a key is empty, too long or not valid text.
	ErrBadKey = errdefs.New(errdefs.ErrInvalid, fmt.Sprintf("a key must be 1 to %d bytes of UTF-8 without NUL", MaxKey))
	// ErrConflict means that the item does not have the expected revision.
	ErrConflict = errdefs.New(errdefs.ErrConflict, "the item does not have the expected revision")
)

// Table names one table of an app.
type Table struct {
	App, Name   string
	Incarnation uint64
}

// Of returns the table that a source defines.
func Of(s *clusterpb.Source) Table {
	return Table{App: s.GetApp(), Name: s.GetName(), Incarnation: s.GetIncarnation()}
}

// keyspace returns the name of the table's keyspace and change stream.
func (t Table) keyspace() string {
	return events.WithIncarnation(events.Name(events.KindTable, t.App, t.Name), t.Incarnation)
}

// Store holds the items of all tables. It is safe for concurrent use.
type Store struct {
	items events.Store
}

// New returns a Store backed by items.
func New(items events.Store) *Store { return &Store{items: items} }

// WriteOptions holds the options for Put.
type WriteOptions struct {
	// If, when set, is the required revision. 0 requires the item to be absent.
	If *uint64
	// TTL is how long the item lasts; 0 means until it is deleted.
	TTL time.Duration
}

// Get returns an item, or ErrNotFound.
func (s *Store) Get(ctx context.Context, in Table, key string) (*eventspb.Item, error) {
	if err := checkKey(key); err != nil {
		return nil, err
	}
	item, err := s.items.Get(ctx, in.keyspace(), key)
	if err != nil {
		return nil, fmt.Errorf("get item: %w", err)
	}
	if item == nil {
		return nil, ErrNotFound
	}
	return item, nil
}

// Put writes an item and returns its revision.
func (s *Store) Put(ctx context.Context, in Table, key string, value []byte, w WriteOptions) (revision uint64, err error) {
	if len(value) > MaxValue {
		return 0, errdefs.New(errdefs.ErrTooLarge, fmt.Sprintf("a value must be at most %d bytes", MaxValue))
	}
	put := &eventspb.Put{Keyspace: in.keyspace(), Key: key, Value: value, Emit: in.keyspace()}
	if w.TTL > 0 {
		put.TtlMs = max(w.TTL.Milliseconds(), 1)
	}
	return s.commit(ctx, in, key, w.If, &eventspb.Txn{Puts: []*eventspb.Put{put}})
}

// Delete removes an item. If revision is not nil, it must match. Otherwise, deleting a
// missing item is not an error.
func (s *Store) Delete(ctx context.Context, in Table, key string, revision *uint64) error {
	_, err := s.commit(ctx, in, key, revision, &eventspb.Txn{
		Deletes: []*eventspb.Delete{{Keyspace: in.keyspace(), Key: key, Emit: in.keyspace()}},
	})
	return err
}

func (s *Store) commit(ctx context.Context, in Table, key string, revision *uint64, txn *eventspb.Txn) (uint64, error) {
	if err := checkKey(key); err != nil {
		return 0, err
	}
	if revision != nil {
		txn.Conditions = []*eventspb.Condition{{
			Keyspace: in.keyspace(), Key: key, Test: &eventspb.Condition_Revision{Revision: *revision},
		}}
	}
	outcome, err := s.items.Commit(ctx, txn)
	if _, moved := errors.AsType[*events.ConditionError](err); moved {
		if revision != nil && *revision == 0 {
			return 0, fmt.Errorf("%w: %q already exists", ErrConflict, key)
		}
		return 0, ErrConflict
	}
	if err != nil {
		return 0, fmt.Errorf("write item: %w", err)
	}
	return outcome.GetRevision(), nil
}

// List returns up to limit items under a prefix, in key order starting after the given
// key. It also reports whether there are more.
func (s *Store) List(ctx context.Context, in Table, prefix, after string, limit int) ([]*eventspb.Item, bool, error) {
	page, err := s.items.Range(ctx, &eventspb.RangeRequest{
		Keyspace: in.keyspace(), Prefix: prefix, After: after, Max: int32(min(max(limit, 1), MaxList)),
	})
	if err != nil {
		return nil, false, fmt.Errorf("list items: %w", err)
	}
	return page.GetItems(), page.GetMore(), nil
}

// checkKey rejects keys that cannot be stored.
func checkKey(key string) error {
	badLength := key == "" || len(key) > MaxKey
	if badLength || !utf8.ValidString(key) || strings.ContainsRune(key, 0) {
		return ErrBadKey
	}
	return nil
}
