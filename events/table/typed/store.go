package typed

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/keylock"
)

// maxOpen is the number of tables at which a node forgets them all, and with them the deleted ones.
const maxOpen = 10_000

// Items is the part of the event store that holds the tables. broker.Client implements it.
type Items interface {
	Commit(ctx context.Context, txn *eventspb.Txn) (*eventspb.Outcome, error)
	GetMany(ctx context.Context, names []*eventspb.ItemName) ([]*eventspb.Item, error)
	GetForUpdate(ctx context.Context, names []*eventspb.ItemName, conflicted bool) (_ []*eventspb.Item, done func(), _ error)
	Range(ctx context.Context, req *eventspb.RangeRequest) (*eventspb.RangeResponse, error)
}

// Control holds the definitions. cluster.Cluster implements it.
type Control interface {
	View() *state.View
	// Consistent returns a view that includes every acknowledged change.
	Consistent(ctx context.Context) (*state.View, error)
}

// Store reads and writes the typed tables through one node. It is safe for concurrent use.
//
// Its methods block until the events leader has answered, or their context is done. They reserve the
// memory for the items that they read from the context's budget.Hold, if it has one.
type Store struct {
	items   Items
	control Control
	now     func() time.Time
	// locks makes this node's writers of an item take turns. They would otherwise spend their
	// attempts on each other. Correctness does not depend on it.
	locks keylock.Set

	mu   sync.RWMutex
	open map[state.SourceKey]*Table // guarded by mu
}

// New returns a Store. now gives the date from which it works out the lifetimes of items.
func New(items Items, control Control, now func() time.Time) *Store {
	return &Store{items: items, control: control, now: now, open: map[state.SourceKey]*Table{}}
}

// Table is a table at one moment. It never changes, and the Store replaces an outdated one by itself.
type Table struct {
	Definition
	// Source must not be modified.
	Source *clusterpb.Source

	// keyspace also names the stream of change records.
	keyspace string
	layout   *eventspb.TableLayout
	revision uint64 // of layout
	entries  []indexEntries
}

// Open returns the table of a source for which [Is] is true. It asks the leader only the first time,
// and after the definition has changed. It returns ErrNoTable if the table has been deleted.
func (s *Store) Open(ctx context.Context, source *clusterpb.Source) (*Table, error) {
	s.mu.RLock()
	t := s.open[state.SourceKeyOf(source)]
	s.mu.RUnlock()
	if t != nil && t.Source == source {
		return t, nil
	}
	return s.load(ctx, source)
}

// reopen replaces a table whose layout may have changed.
func (s *Store) reopen(ctx context.Context, t *Table) (*Table, error) {
	source := s.control.View().Source(state.SourceKeyOf(t.Source))
	if !sameTable(source, t.Source) {
		return nil, ErrNoTable
	}
	return s.load(ctx, source)
}

func (s *Store) load(ctx context.Context, source *clusterpb.Source) (*Table, error) {
	t, err := s.syncLayout(ctx, source)
	if err != nil {
		return nil, fmt.Errorf("open table %s: %w", source.GetName(), err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.open) >= maxOpen {
		clear(s.open)
	}
	s.open[state.SourceKeyOf(source)] = t
	return t, nil
}

// sameTable reports whether now is a later or equal version of the table that was. It accepts nil.
func sameTable(now, was *clusterpb.Source) bool {
	return Is(now) && now.GetIncarnation() == was.GetIncarnation() && now.GetCreatedUnixMs() == was.GetCreatedUnixMs()
}

// Status is the state of a table's data.
type Status struct {
	Items uint64
	// Bytes is the stored size of the items and their index entries.
	Bytes uint64
	// Building names the indexes that cannot be read yet.
	Building []string
	// ExpiryPending means that a change of Definition.Expires has not reached all items yet.
	ExpiryPending bool
	// Backfilled is how many items those two changes have reached.
	Backfilled uint64
}

// Backfilling reports whether an index or the expiry is incomplete.
func (s Status) Backfilling() bool { return len(s.Building) > 0 || s.ExpiryPending }

// Status reads the current state of a table.
func (s *Store) Status(ctx context.Context, source *clusterpb.Source) (Status, error) {
	t, err := s.load(ctx, source)
	if err != nil {
		return Status{}, err
	}
	progress, page, err := s.readProgress(ctx, t)
	if err != nil {
		return Status{}, fmt.Errorf("measure table %s: %w", source.GetName(), err)
	}
	return Status{
		Items: page.GetTotal(), Bytes: page.GetTotalBytes(),
		Building: t.building(), ExpiryPending: t.layout.GetExpiryPending(), Backfilled: progress.GetItems(),
	}, nil
}
