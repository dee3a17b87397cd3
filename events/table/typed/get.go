package typed

import (
	"context"
	"fmt"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/table/attribute"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/errdefs"
)

// decodedGrowth estimates how many times more memory an item takes than its stored form.
const decodedGrowth = 8

var errReadTooLarge = errdefs.New(errdefs.ErrTooLarge, fmt.Sprintf("the items of a transaction cannot be larger than %d MiB", events.MaxGetBytes>>20))

// Ref names an item, which need not exist.
type Ref struct {
	Table *Table
	// Key has exactly the attributes of the table's key.
	Key attribute.Item

	stored string
}

// Ref checks a key against the table's.
func (t *Table) Ref(key attribute.Item) (Ref, error) {
	if err := t.Key.checkKey(key); err != nil {
		return Ref{}, err
	}
	return Ref{Table: t, Key: key, stored: t.Key.itemKey(key)}, nil
}

// ID is equal for two Refs if, and only if, they name the same item.
func (r Ref) ID() string { return r.Table.keyspace + "/" + r.stored }

func (r Ref) name() *eventspb.ItemName {
	return &eventspb.ItemName{Keyspace: r.Table.keyspace, Key: r.stored}
}

// Get reads one or more items at one moment, with nil for a missing one. It returns only the first
// ones, and at least one, if all would exceed events.MaxGetBytes.
func (s *Store) Get(ctx context.Context, refs ...Ref) ([]attribute.Item, error) {
	names := make([]*eventspb.ItemName, len(refs))
	for i, ref := range refs {
		names[i] = ref.name()
	}
	stored, err := s.items.GetMany(ctx, names)
	if err != nil {
		return nil, err
	}
	if len(stored) == 0 || len(stored) > len(refs) {
		return nil, fmt.Errorf("the leader returned %d items for %d keys", len(stored), len(refs))
	}
	return decodeAll(ctx, stored)
}

// GetAll is like Get, but returns an error that wraps errdefs.ErrTooLarge instead of only some items.
func (s *Store) GetAll(ctx context.Context, refs ...Ref) ([]attribute.Item, error) {
	items, err := s.Get(ctx, refs...)
	if err == nil && len(items) < len(refs) {
		return nil, errReadTooLarge
	}
	return items, err
}

// getAll is GetAll for stored items.
func (s *Store) getAll(ctx context.Context, names []*eventspb.ItemName) ([]*eventspb.Item, error) {
	if len(names) == 0 {
		return nil, nil
	}
	items, err := s.items.GetMany(ctx, names)
	if err == nil && len(items) != len(names) {
		return nil, errReadTooLarge
	}
	return items, err
}

// decodeAll reserves memory for stored items and decodes them. An empty one becomes nil.
func decodeAll(ctx context.Context, stored []*eventspb.Item) ([]attribute.Item, error) {
	size := 0
	for _, item := range stored {
		size += len(item.GetValue())
	}
	if err := budget.From(ctx).Take(decodedGrowth * int64(size)); err != nil {
		return nil, err
	}
	items := make([]attribute.Item, len(stored))
	for i, item := range stored {
		var err error
		if items[i], err = Decode(item); err != nil {
			return nil, err
		}
	}
	return items, nil
}

// Decode returns the attributes of a stored item, such as one in a change record. It returns nil for
// a nil or empty item.
func Decode(stored *eventspb.Item) (attribute.Item, error) {
	if len(stored.GetValue()) == 0 {
		return nil, nil
	}
	return attribute.Unmarshal(stored.GetValue())
}
