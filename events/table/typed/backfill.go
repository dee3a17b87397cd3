package typed

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rs/zerolog"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/table/attribute"
	"github.com/covey-dev/covey/internal/backoff"
)

const (
	// stepItems and stepBytes bound one transaction of a backfill, so that other writes pass between them.
	stepItems, stepBytes = 500, 128 << 10
	// stepTimeout limits a step.
	stepTimeout = 30 * time.Second
	// pollInterval is how often a Backfiller looks for changed definitions.
	pollInterval = 200 * time.Millisecond
	// retryInterval is the pause after a step has failed.
	retryInterval = time.Second
	// recheckInterval is how often it looks at every table. A slow node may have stored an outdated layout.
	recheckInterval = time.Minute
)

// Backfiller brings items up to their table's layout: it adds the entries of new indexes, and applies a
// changed expiry. It keeps its progress in the store, so another can continue. One is enough for a
// cluster, and more do no harm. It is safe for concurrent use.
type Backfiller struct {
	store *Store
	log   zerolog.Logger

	mu      sync.Mutex
	pending map[state.SourceKey]Backfill // guarded by mu
}

// Backfill is the work on one table.
type Backfill struct {
	Table state.SourceKey
	// Status is as of the last step. It is zero if the table could not be read.
	Status
	// Err is the cause if the last step has failed. The Backfiller keeps trying.
	Err error

	retryAt time.Time
}

// NewBackfiller returns a Backfiller that does nothing until it runs.
func NewBackfiller(store *Store, log zerolog.Logger) *Backfiller {
	return &Backfiller{store: store, log: log.With().Str("component", "backfill").Logger(), pending: map[state.SourceKey]Backfill{}}
}

// Pending lists the unfinished work, sorted by table. It is empty unless Run is running.
func (b *Backfiller) Pending() []Backfill {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.SortedFunc(maps.Values(b.pending), func(x, y Backfill) int { return strings.Compare(x.Table.String(), y.Table.String()) })
}

// Run works until ctx is done. Tables take turns, so a large one does not hold up a small one.
func (b *Backfiller) Run(ctx context.Context) {
	defer func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		clear(b.pending)
	}()
	var seen *state.View
	var checkedAt time.Time
	for ctx.Err() == nil {
		if time.Since(checkedAt) > recheckInterval {
			seen = nil
			checkedAt = time.Now()
		}
		view := b.store.control.View()
		due := changedTables(seen, view)
		seen = view
		for _, work := range b.Pending() {
			if time.Now().After(work.retryAt) && !slices.Contains(due, work.Table) {
				due = append(due, work.Table)
			}
		}
		for _, key := range due {
			b.advance(ctx, key, view.Source(key))
		}
		if len(due) == 0 {
			backoff.Tick(ctx, pollInterval)
		}
	}
}

// changedTables returns the typed tables that differ between two views. before may be nil.
func changedTables(before, after *state.View) (keys []state.SourceKey) {
	if after.SameTriggers(before) {
		return nil
	}
	for _, source := range after.Sources("", "") {
		if key := state.SourceKeyOf(source); Is(source) && (before == nil || before.Source(key) != source) {
			keys = append(keys, key)
		}
	}
	return keys
}

// advance takes one step on a table, which may have been deleted, and records the outcome.
func (b *Backfiller) advance(ctx context.Context, key state.SourceKey, source *clusterpb.Source) {
	work := Backfill{Table: key}
	if Is(source) {
		step, cancel := context.WithTimeout(ctx, stepTimeout)
		defer cancel()
		work.Status, work.Err = b.store.backfillStep(step, source)
	}
	if errors.Is(work.Err, ErrNoTable) || ctx.Err() != nil {
		work = Backfill{}
	}

	b.mu.Lock()
	previous, known := b.pending[key]
	finished := work.Err == nil && !work.Backfilling()
	if work.Err != nil {
		work.retryAt = time.Now().Add(retryInterval)
	}
	b.pending[key] = work
	if finished {
		delete(b.pending, key)
	}
	b.mu.Unlock()

	if work.Err != nil && previous.Err == nil {
		b.log.Warn().Err(work.Err).Stringer("table", key).Msg("failed to update a table's indexes and expiry; retrying")
	} else if finished && known && work.Backfilled > 0 {
		b.log.Info().Stringer("table", key).Uint64("items", work.Backfilled).Msg("updated a table's indexes and expiry")
	}
}

// backfillStep brings the next items up to the layout. After the last one it marks the layout as complete.
func (s *Store) backfillStep(ctx context.Context, source *clusterpb.Source) (Status, error) {
	t, err := s.load(ctx, source)
	if err != nil {
		return Status{}, err
	}
	status := Status{Building: t.building(), ExpiryPending: t.layout.GetExpiryPending()}
	if !status.Backfilling() {
		return status, nil
	}
	progress, _, err := s.readProgress(ctx, t)
	if err != nil {
		return status, err
	}
	page, err := s.items.Range(ctx, &eventspb.RangeRequest{Keyspace: t.keyspace, Prefix: itemPrefix, After: progress.GetAfter(), Max: stepItems})
	if err != nil {
		return status, err
	}
	status.Items = page.GetTotal()
	status.Bytes = page.GetTotalBytes()
	status.Backfilled = progress.GetItems()

	if len(page.GetItems()) > 0 {
		err = s.backfillItems(ctx, t, page.GetItems(), progress)
	} else if err = s.completeLayout(ctx, t); err == nil {
		status.Building = nil
		status.ExpiryPending = false
	}
	if errors.Is(err, errConflict) { // the next step reads the new layout
		return status, nil
	}
	return status, err
}

// readProgress also returns the response that it came with, for the totals.
func (s *Store) readProgress(ctx context.Context, t *Table) (*eventspb.TableBackfill, *eventspb.RangeResponse, error) {
	page, err := s.items.Range(ctx, &eventspb.RangeRequest{Keyspace: t.keyspace, Prefix: progressKey, Max: 1})
	progress := &eventspb.TableBackfill{}
	if err == nil && len(page.GetItems()) > 0 {
		err = proto.Unmarshal(page.GetItems()[0].GetValue(), progress)
	}
	return progress, page, err
}

func (s *Store) completeLayout(ctx context.Context, t *Table) error {
	complete := proto.CloneOf(t.layout)
	complete.ExpiryPending = false
	for _, index := range complete.GetIndexes() {
		index.Building = false
	}
	_, err := s.replaceLayout(ctx, t, t.layout, complete)
	return err
}

// backfillItems commits as many of the items as fit in a step, and the progress.
func (s *Store) backfillItems(ctx context.Context, t *Table, items []*eventspb.Item, progress *eventspb.TableBackfill) error {
	var parts []*eventspb.Txn // each has one condition
	size := 0
	for _, stored := range items {
		part, err := t.backfillItem(stored, s.now())
		if err != nil {
			return err
		}
		size += proto.Size(part)
		if size > stepBytes && len(parts) > 0 {
			break
		}
		if len(part.GetPuts()) > 0 {
			parts = append(parts, part)
		}
		progress.After = stored.GetKey()
		progress.Items++
	}
	for {
		txn := &eventspb.Txn{}
		for _, part := range parts {
			txn.Conditions = append(txn.Conditions, part.GetConditions()...)
			txn.Puts = append(txn.Puts, part.GetPuts()...)
		}
		value, err := events.EncodeValue(txn, progress)
		if err != nil {
			return err
		}
		txn.Conditions = append(txn.Conditions, t.unchanged())
		txn.Puts = append(txn.Puts, &eventspb.Put{Keyspace: t.keyspace, Key: progressKey, Value: value, Auxiliary: true})
		_, err = s.commit(ctx, txn)
		failed, ok := errors.AsType[*events.ConditionError](err)
		if !ok || failed.Index >= len(parts) {
			return err
		}
		// The item has changed since the read. Its writer had this layout, and has done the work.
		parts = slices.Delete(parts, failed.Index, failed.Index+1)
	}
}

// backfillItem returns the puts that an item lacks, if any, and the condition that it has not changed.
func (t *Table) backfillItem(stored *eventspb.Item, now time.Time) (*eventspb.Txn, error) {
	txn := &eventspb.Txn{}
	if stored.GetRevision() > t.revision {
		return txn, nil
	}
	item, err := attribute.Unmarshal(stored.GetValue())
	if err != nil {
		return nil, fmt.Errorf("decode the item at %.100q: %w", stored.GetKey(), err)
	}
	txn.Conditions = append(txn.Conditions, hasRevision(t.keyspace, stored.GetKey(), stored.GetRevision()))
	expires := stored.GetDeadlineMs() > 0
	if t.layout.GetExpiryPending() && (expires || t.lifetimeMs(item, now) > 0) {
		t.addChange(txn, change{key: stored.GetKey(), old: item, new: item, oldExpires: expires}, now)
		return txn, nil
	}
	for _, index := range t.entries {
		if key := index.keyOf(item, stored.GetKey()); key != "" && index.building {
			txn.Puts = append(txn.Puts, &eventspb.Put{
				Keyspace: t.keyspace, Key: key, Value: []byte(stored.GetKey()), DeadlineMs: stored.GetDeadlineMs(), Auxiliary: true,
			})
		}
	}
	return txn, nil
}
