package async

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
)

// This file serves a cluster that still has nodes of 0.3, which cannot store a mark. It can go once that is no longer the previous release.

// cancelDuringUpgrade replaces the transaction of [Calls.cancel]. It removes the waiting calls, and asks the nodes of the others to stop them.
func (c *Calls) cancelDuringUpgrade(ctx context.Context, app string, txn *eventspb.Txn) (int, error) {
	for _, p := range txn.GetPurges() {
		p.Cancel = false
	}
	out, err := c.cfg.Store.Commit(ctx, txn)
	n := int(out.GetMoved())
	if err != nil {
		return n, err
	}
	for _, p := range txn.GetPurges() {
		req := &eventspb.BrowseRequest{Queue: p.GetQueue(), Leased: true, Brief: true, Max: MaxList, After: slices.Min(p.GetSeqs()) - 1}
		running, _, err := c.browse(ctx, app, req)
		if err != nil {
			return n, err
		}
		for _, s := range running {
			if !slices.Contains(p.GetSeqs(), s.stored.GetSeq()) {
				continue
			}
			switch err := c.stop(ctx, s, p.GetResult()); {
			case err == nil:
				n++
			case !errors.Is(err, events.ErrNotFound) && !errors.Is(err, events.ErrLeaseLost):
				return n, err
			}
		}
	}
	return n, nil
}

// stop tells the node of a running call to stop it. That notice is not durable, so for a job it also ends the lease, and writes the result.
func (c *Calls) stop(ctx context.Context, s *Status, like *eventspb.Put) error {
	found, err := c.cfg.Inspector.Cancel(ctx, s.stored.GetQueue(), s.stored.GetMessage().GetId())
	leased := found.GetState() == eventspb.State_STATE_LEASED
	switch {
	case err != nil, leased && !s.Job:
		return err
	case found.GetState() == eventspb.State_STATE_DEAD:
		return events.ErrNotFound
	}
	result := s.Result
	result.Status = dispatch.StatusCancelled
	result.Reason = "it was cancelled"
	result.Finished = c.cfg.Clock.Now().UTC()
	value, _ := json.Marshal(&result) // it has only numbers, strings and present times
	txn := &eventspb.Txn{Puts: []*eventspb.Put{{Keyspace: like.GetKeyspace(), Key: s.ID, Value: value, TtlMs: like.GetTtlMs(), Group: s.Group}}}
	if leased {
		lease := &eventspb.Lease{Queue: found.GetQueue(), Seq: found.GetSeq(), Attempt: found.GetAttempt()}
		txn.Settles = []*eventspb.Settle{{Lease: lease, Verdict: eventspb.Verdict_VERDICT_DONE, Ending: eventspb.Ending_ENDING_CANCELLED}}
	}
	_, err = c.cfg.Store.Commit(events.WithoutQuota(ctx), txn)
	return err
}
