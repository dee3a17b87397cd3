package typed

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/table/attribute"
	"github.com/covey-dev/covey/internal/errdefs"
)

// indexEntries is an index of the layout, in the form that writers need.
type indexEntries struct {
	name     string
	prefix   string
	key      Key
	building bool
}

// keyOf returns the key of an item's entry, or "" if the index leaves the item out. It accepts nil.
func (e indexEntries) keyOf(item attribute.Item, itemKey string) string {
	if !e.key.fits(item) {
		return ""
	}
	return e.prefix + e.key.encode(item) + hash(itemKey)
}

// syncLayout reads a table's layout, and replaces it if it differs from the definition.
//
// The two are in different Raft groups, so only the order of the steps tells which is newer: a
// definition that is read consistently after the layout is at least as new.
func (s *Store) syncLayout(ctx context.Context, source *clusterpb.Source) (*Table, error) {
	key := state.SourceKeyOf(source)
	for range maxAttempts {
		stored, revision, err := s.readLayout(ctx, events.SourceName(source))
		if err != nil {
			return nil, err
		}
		t, err := newTable(source, stored, revision)
		if err != nil || proto.Equal(t.layout, stored) {
			return t, err
		}

		view, err := s.control.Consistent(ctx)
		if err != nil {
			return nil, err
		}
		if !sameTable(view.Source(key), source) {
			return nil, ErrNoTable
		}
		source = view.Source(key)
		t, err = newTable(source, stored, revision)
		if err != nil || proto.Equal(t.layout, stored) {
			return t, err
		}
		t.revision, err = s.replaceLayout(ctx, t, stored, t.layout)
		if !errors.Is(err, errConflict) {
			return t, err
		}
	}
	return nil, ErrContended
}

// readLayout returns an empty layout and 0 if the table has none.
func (s *Store) readLayout(ctx context.Context, keyspace string) (_ *eventspb.TableLayout, revision uint64, _ error) {
	items, err := s.getAll(ctx, []*eventspb.ItemName{{Keyspace: keyspace, Key: layoutKey}})
	if err != nil {
		return nil, 0, err
	}
	layout := &eventspb.TableLayout{}
	if err := proto.Unmarshal(items[0].GetValue(), layout); err != nil {
		return nil, 0, fmt.Errorf("decode the layout: %w", err)
	}
	return layout, items[0].GetRevision(), nil
}

// newTable returns a table with the layout that should follow the stored one, and with that one's revision.
func newTable(source *clusterpb.Source, stored *eventspb.TableLayout, revision uint64) (*Table, error) {
	d, err := DefinitionOf(source)
	if err != nil {
		return nil, err
	}
	t := &Table{Definition: d, Source: source, keyspace: events.SourceName(source), revision: revision}
	t.layout = nextLayout(stored, d, source.GetCreatedUnixMs())
	for i, index := range t.layout.GetIndexes() {
		t.entries = append(t.entries, indexEntries{
			name: index.GetName(), prefix: entryPrefix(index.GetId()), key: d.Indexes[i].Key, building: index.GetBuilding(),
		})
	}
	return t, nil
}

// nextLayout returns the layout for a definition, with its indexes in the same order. An index keeps
// its entries as long as it keeps its name and its key.
func nextLayout(stored *eventspb.TableLayout, d Definition, created int64) *eventspb.TableLayout {
	hasItems := stored.GetCreatedUnixMs() == created
	if !hasItems {
		stored = &eventspb.TableLayout{Expires: d.Expires}
	}
	next := &eventspb.TableLayout{
		CreatedUnixMs: created, LastIndexId: stored.GetLastIndexId(),
		Expires: d.Expires, ExpiryPending: stored.GetExpiryPending() || stored.GetExpires() != d.Expires,
	}
	for _, index := range d.Indexes {
		key := index.Key.Strings()
		i := slices.IndexFunc(stored.GetIndexes(), func(old *eventspb.IndexLayout) bool {
			return old.GetName() == index.Name && slices.Equal(old.GetKey(), key)
		})
		if i >= 0 {
			next.Indexes = append(next.Indexes, stored.GetIndexes()[i])
			continue
		}
		next.LastIndexId++
		next.Indexes = append(next.Indexes, &eventspb.IndexLayout{Name: index.Name, Id: next.GetLastIndexId(), Key: key, Building: hasItems})
	}
	return next
}

// replaceLayout stores next in the place of old, which must have t's revision, and returns the new
// revision. Any backfill begins again. Neither a quota nor a full store refuses such a transaction.
func (s *Store) replaceLayout(ctx context.Context, t *Table, old, next *eventspb.TableLayout) (uint64, error) {
	txn := &eventspb.Txn{Conditions: []*eventspb.Condition{t.unchanged()}}
	value, err := events.EncodeValue(txn, next)
	if err != nil {
		return 0, err
	}
	txn.Puts = append(txn.Puts, &eventspb.Put{Keyspace: t.keyspace, Key: layoutKey, Value: value, Auxiliary: true})
	txn.Deletes = append(txn.Deletes, &eventspb.Delete{Keyspace: t.keyspace, Key: progressKey})
	for _, index := range next.GetIndexes() {
		if id := index.GetId(); id > old.GetLastIndexId() {
			txn.Puts = append(txn.Puts, &eventspb.Put{Keyspace: t.keyspace, Key: ownerKey(id), Owns: entryPrefix(id), Auxiliary: true})
		}
	}
	for _, index := range old.GetIndexes() {
		if !slices.ContainsFunc(next.GetIndexes(), func(kept *eventspb.IndexLayout) bool { return kept.GetId() == index.GetId() }) {
			txn.Deletes = append(txn.Deletes, &eventspb.Delete{Keyspace: t.keyspace, Key: ownerKey(index.GetId())})
		}
	}
	return s.commit(ctx, txn)
}

// commit returns the revision of the written items, or errConflict if a condition is false.
func (s *Store) commit(ctx context.Context, txn *eventspb.Txn) (uint64, error) {
	outcome, err := s.items.Commit(ctx, txn)
	if _, ok := errors.AsType[*events.ConditionError](err); ok && !errors.Is(err, errdefs.ErrOutcomeUnknown) {
		return 0, fmt.Errorf("%w: %w", errConflict, err)
	}
	return outcome.GetRevision(), err
}

// unchanged returns the condition that the table still has its layout.
func (t *Table) unchanged() *eventspb.Condition {
	return hasRevision(t.keyspace, layoutKey, t.revision)
}

func hasRevision(keyspace, key string, revision uint64) *eventspb.Condition {
	return &eventspb.Condition{Keyspace: keyspace, Key: key, Test: &eventspb.Condition_Revision{Revision: revision}}
}

// building returns the names of the indexes that lack entries.
func (t *Table) building() (names []string) {
	for _, e := range t.entries {
		if e.building {
			names = append(names, e.name)
		}
	}
	return names
}
