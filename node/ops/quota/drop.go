package quota

import (
	"context"
	"errors"
	"slices"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
)

const (
	// dropBatch is how many names or items one transaction removes.
	dropBatch = 200
	// dropRounds bounds the repetitions for the queues to which a deleted app's last calls still append.
	dropRounds = 5
)

// Drop deletes the app's queues, streams and keyspaces whose names match, if their source, trigger or whole
// app has been deleted. However late it is, it removes nothing that a successor has written. Its error wraps
// errdefs.ErrConflict if data of the app itself stays, because the app exists again.
func (q *Quotas) Drop(ctx context.Context, app string, match func(name string) bool) (err error) {
	for range dropRounds {
		err = q.dropOnce(ctx, app, match)
		if _, changed := errors.AsType[*events.ConditionError](err); !changed {
			return err
		}
	}
	return errdefs.New(errdefs.ErrConflict, "the data of app "+app+" is still being written; repeat the command")
}

// dropOnce reads the store before the definitions. What it has seen by then cannot be a successor's,
// unless the definitions show that successor.
func (q *Quotas) dropOnce(ctx context.Context, app string, match func(name string) bool) error {
	sizes, err := q.cfg.Broker.Sizes(ctx, app)
	if err != nil {
		return err
	}
	var owned, shared []string
	for name := range sizes {
		_, owner, _, _ := events.Split(name)
		switch {
		case owner != app || !match(name): // Sizes also accepts a pattern
		case events.OwnershipOf(q.cfg.View(), name) == events.Unowned:
			shared = append(shared, name)
		default:
			owned = append(owned, name)
		}
	}
	seen, err := q.extentOf(ctx, shared)
	if err != nil {
		return err
	}
	view, err := q.cfg.Fresh(ctx)
	if err != nil {
		return err
	}
	var drops []*eventspb.Drop
	for _, name := range owned {
		if events.OwnershipOf(view, name).Lacking() {
			drops = append(drops, &eventspb.Drop{Queue: name, Stream: name, Keyspace: name})
		}
	}
	for batch := range slices.Chunk(drops, dropBatch) {
		if _, err := q.cfg.Broker.Commit(ctx, &eventspb.Txn{Drops: batch}); err != nil {
			return err
		}
	}
	if len(shared) > 0 && hasWriters(view, state.AppName(app)) {
		return errdefs.New(errdefs.ErrConflict, "app "+app+" was deployed again during its deletion, and keeps its calls and their results; to delete it too, repeat the command")
	}
	for _, name := range shared {
		if err := q.dropSeen(ctx, name, seen); err != nil {
			return err
		}
	}
	return nil
}

func hasWriters(view *state.View, app state.AppName) bool {
	return len(view.StoredFunctions(app))+len(view.Triggers(app))+len(view.Sources(app, "")) > 0
}

// extent is how far some queues and all keyspaces had been written at one moment.
type extent struct {
	newest   map[string]uint64 // by queue
	revision uint64
}

func (q *Quotas) extentOf(ctx context.Context, names []string) (extent, error) {
	seen := extent{newest: map[string]uint64{}}
	if len(names) == 0 {
		return seen, nil
	}
	for _, name := range names {
		found, err := q.cfg.Broker.Inspect(ctx, name)
		if err != nil {
			return seen, err
		}
		for _, queue := range found.GetQueues() {
			seen.newest[queue.GetQueue()] = queue.GetNewest()
		}
	}
	// Only a write reports the revision. No keyspace has this name, so it changes nothing else.
	outcome, err := q.cfg.Broker.Commit(ctx, &eventspb.Txn{Deletes: []*eventspb.Delete{{Keyspace: "-", Key: "-"}}})
	seen.revision = outcome.GetRevision()
	return seen, err
}

// dropSeen removes a queue or a keyspace that a successor would share. It returns a *events.ConditionError
// instead of removing anything later than seen.
func (q *Quotas) dropSeen(ctx context.Context, name string, seen extent) error {
	req := &eventspb.RangeRequest{Keyspace: name, Max: dropBatch, KeysOnly: true}
	for more := true; more; {
		page, err := q.cfg.Broker.Range(ctx, req)
		if err != nil {
			return err
		}
		if len(page.GetItems()) == 0 {
			break
		}
		txn := new(eventspb.Txn)
		for _, item := range page.GetItems() {
			if item.GetRevision() <= seen.revision {
				unchanged := &eventspb.Condition_Revision{Revision: item.GetRevision()}
				txn.Conditions = append(txn.Conditions, &eventspb.Condition{Keyspace: name, Key: item.GetKey(), Test: unchanged})
				txn.Deletes = append(txn.Deletes, &eventspb.Delete{Keyspace: name, Key: item.GetKey()})
			}
		}
		_, err = q.cfg.Broker.Commit(ctx, txn)
		if _, changed := errors.AsType[*events.ConditionError](err); changed {
			continue // an item has expired or is now too new, so the next transaction leaves it out
		} else if err != nil {
			return err
		}
		req.After = page.GetItems()[len(page.GetItems())-1].GetKey()
		more = page.GetMore()
	}
	_, err := q.cfg.Broker.Commit(ctx, &eventspb.Txn{
		Conditions: []*eventspb.Condition{
			{Keyspace: name, Test: &eventspb.Condition_Fewer{Fewer: 1}},
			{Keyspace: name, Test: &eventspb.Condition_Newest{Newest: seen.newest[name]}},
		},
		Drops: []*eventspb.Drop{{Queue: name, Keyspace: name}},
	})
	return err
}
