package async

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
)

// searchesAtOnce limits the searches that one lookup has in flight at the leader.
const searchesAtOnce = 16

// Lookup returns the status of several calls, in the order of ids, with nil for one that it has not
// found. It returns fewer if their results are large, but at least one. ids must not be empty.
//
// Finished calls take one read together. Each unfinished call takes a search, so Lookup finds those
// only on request. A failed one takes a search too, because it may have been redriven.
func (c *Calls) Lookup(ctx context.Context, app string, ids []string, unfinished bool) ([]*Status, error) {
	found := make([]*Status, len(ids))
	// The queues come first. A call that leaves its queue meanwhile has a result by the time of the read.
	if unfinished {
		if err := c.findQueued(ctx, app, ids, found); err != nil {
			return nil, err
		}
	}
	items, err := c.results(ctx, app, ids)
	if err != nil {
		return nil, err
	}
	var failed []int
	for i, item := range items {
		if len(item.GetValue()) == 0 || found[i].Live() {
			continue
		}
		r, err := dispatch.ReadResult(item)
		if err != nil {
			return nil, err
		}
		found[i] = &Status{ID: ids[i], Result: *r}
		if r.Status == dispatch.StatusFailed && !unfinished {
			failed = append(failed, i)
		}
	}
	return found[:len(items)], c.dropRedriven(ctx, app, found, failed)
}

// dropRedriven sets found[i] to nil for each i in failed whose call waits or runs again.
func (c *Calls) dropRedriven(ctx context.Context, app string, found []*Status, failed []int) error {
	ids := make([]string, len(failed))
	for n, i := range failed {
		ids[n] = found[i].ID
	}
	queued := make([]*Status, len(ids))
	err := c.findQueued(ctx, app, ids, queued)
	for n, i := range failed {
		if queued[n].Live() {
			found[i] = nil
		}
	}
	return err
}

// results returns the stored results of the first calls, with an empty item for a missing one.
func (c *Calls) results(ctx context.Context, app string, ids []string) ([]*eventspb.Item, error) {
	keyspace := dispatch.ResultKeyspace(app)
	names := make([]*eventspb.ItemName, len(ids))
	for i, id := range ids {
		names[i] = &eventspb.ItemName{Keyspace: keyspace, Key: id}
	}
	items, err := c.cfg.Store.GetMany(ctx, names)
	if err != nil {
		return nil, fmt.Errorf("find results: %w", err)
	}
	return items, nil
}

// findQueued sets found[i] if the call ids[i] is in a function's queue, or among its dead letters.
func (c *Calls) findQueued(ctx context.Context, app string, ids []string, found []*Status) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(searchesAtOnce)
	for i, id := range ids {
		group.Go(func() error {
			page, err := c.cfg.Inspector.Browse(ctx, &eventspb.BrowseRequest{Prefix: events.Name(events.KindAsync, app, ""), Id: id})
			if err != nil && !errors.Is(err, events.ErrNotFound) {
				return fmt.Errorf("find call %s: %w", id, err)
			}
			for _, m := range page.GetMessages() {
				if s, ok := c.statusOf(app, m); ok {
					m.Message = nil // it holds the payload
					found[i] = s
				}
			}
			return nil
		})
	}
	return group.Wait()
}
