package async

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
)

// This file acts on all calls that a Selector matches. Each step takes one page of a queue in one transaction,
// so other writes go on in between. Calls that arrive meanwhile are left alone, so the steps always end.

// eachSelected passes the matching live calls or dead letters to step, a page at a time.
func (c *Calls) eachSelected(ctx context.Context, app string, sel *Selector, dead bool, step func(callQueue, []*Status) error) error {
	queues, err := c.allQueuesOf(ctx, app, sel.Function)
	if err != nil {
		return err
	}
	if sel.ID != "" {
		s, err := c.queued(ctx, app, sel.ID)
		if s == nil || s.Live() == dead || !sel.matches(s) {
			return err
		}
		if at := slices.IndexFunc(queues, func(q callQueue) bool { return q.GetQueue() == s.stored.GetQueue() }); at >= 0 {
			return step(queues[at], []*Status{s})
		}
		return nil
	}
	for _, q := range queues {
		req := sel.browseRequest(q.GetQueue(), dead)
		for more := q.has(dead); more && req.GetAfter() < q.GetNewest(); {
			var calls []*Status
			var err error
			calls, more, err = c.browse(ctx, app, req)
			if err != nil {
				return err
			}
			calls = slices.DeleteFunc(calls, func(s *Status) bool { return s.stored.GetSeq() > q.GetNewest() || !sel.matches(s) })
			if len(calls) == 0 {
				continue
			}
			if err := step(q, calls); err != nil {
				return err
			}
		}
	}
	return nil
}

// has reports whether the queue has dead letters, or else live messages.
func (q callQueue) has(dead bool) bool {
	if dead {
		return q.GetDead() > 0
	}
	return q.GetReady()+q.GetDelayed()+q.GetLeased() > 0
}

func seqsOf(calls []*Status) []uint64 {
	seqs := make([]uint64, len(calls))
	for i, s := range calls {
		seqs[i] = s.stored.GetSeq()
	}
	return seqs
}

// RedriveAll gives the failed calls that a selector matches new attempts, if their dead letters still exist.
// It returns how many it has redriven, also with an error.
func (c *Calls) RedriveAll(ctx context.Context, app string, sel Selector) (n int, _ error) {
	if err := sel.check("redrive", dispatch.StatusFailed); err != nil {
		return 0, err
	}
	err := c.eachSelected(ctx, app, &sel, true, func(q callQueue, calls []*Status) error {
		out, err := c.cfg.Store.Commit(ctx, &eventspb.Txn{Redrives: []*eventspb.Redrive{{Queue: q.GetQueue(), Seqs: seqsOf(calls)}}})
		n += int(out.GetMoved())
		return err
	})
	if err != nil {
		return n, fmt.Errorf("redrive calls, after %d of them: %w", n, err)
	}
	return n, nil
}

// CancelAll cancels the waiting and running calls that a selector matches, which must not be empty.
// It returns how many it has cancelled, also with an error.
func (c *Calls) CancelAll(ctx context.Context, app string, sel Selector) (n int, _ error) {
	if err := sel.checkCancel(); err != nil {
		return 0, err
	}
	// The running ones come last, or their places would go to others that are about to be cancelled.
	var running []string
	err := c.eachSelected(ctx, app, &sel, false, func(q callQueue, calls []*Status) error {
		removed, left, err := c.removeWaiting(ctx, q, calls)
		n += removed
		running = append(running, left...)
		return err
	})
	if err == nil && sel.allows(StatusRunning) {
		var stopped int
		stopped, err = c.cancelEach(ctx, app, running)
		n += stopped
	}
	if err != nil {
		return n, fmt.Errorf("cancel calls, after %d of them: %w", n, err)
	}
	return n, nil
}

func (s *Selector) checkCancel() error {
	if *s == (Selector{}) {
		return errdefs.New(errdefs.ErrInvalid, "an empty selector would cancel every call of the app; name a function, a group, a status or a time")
	}
	return s.check("cancel", StatusWaiting, StatusRunning)
}

// removeWaiting cancels those of a queue's calls that wait. It returns their number, and the IDs of those that may be running.
func (c *Calls) removeWaiting(ctx context.Context, q callQueue, calls []*Status) (removed int, left []string, _ error) {
	value, err := json.Marshal(&dispatch.Result{
		Function: q.rule.Function, Job: q.rule.Job, Status: dispatch.StatusCancelled, Reason: "it was cancelled", Finished: c.cfg.Clock.Now().UTC(),
	})
	if err != nil {
		return 0, nil, fmt.Errorf("encode result: %w", err)
	}
	result := &eventspb.Put{
		Keyspace: dispatch.ResultKeyspace(q.rule.App), Key: dispatch.CallID(q.GetQueue(), ""), Value: value, TtlMs: dispatch.CancelledRetention.Milliseconds(),
	}
	out, err := c.cfg.Store.Commit(ctx, &eventspb.Txn{Purges: []*eventspb.Purge{{Queue: q.GetQueue(), Seqs: seqsOf(calls), Result: result}}})
	removed = int(out.GetMoved())
	if err != nil || removed == len(calls) {
		return removed, nil, err
	}
	req := &eventspb.BrowseRequest{Prefix: q.GetQueue()}
	for _, s := range calls {
		req.Ids = append(req.Ids, s.stored.GetMessage().GetId())
	}
	page, err := c.cfg.Inspector.Browse(ctx, req)
	for _, m := range page.GetMessages() {
		if m.GetQueue() == q.GetQueue() {
			left = append(left, dispatch.CallID(m.GetQueue(), m.GetMessage().GetId()))
		}
	}
	return removed, left, err
}

// cancelEach cancels calls by their IDs, and returns how many of them had not ended yet.
func (c *Calls) cancelEach(ctx context.Context, app string, ids []string) (int, error) {
	var n atomic.Int64
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(searchesAtOnce)
	for _, id := range ids {
		group.Go(func() error {
			_, err := c.Cancel(ctx, app, id)
			if errors.Is(err, events.ErrNotFound) {
				return nil
			}
			if err == nil {
				n.Add(1)
			}
			return err
		})
	}
	err := group.Wait()
	return int(n.Load()), err
}

// CancelAllRisk returns the [Calls.CancelRisk] of the first running job that a selector matches and that has one.
func (c *Calls) CancelAllRisk(ctx context.Context, app string, sel Selector) (risk string, _ error) {
	if err := sel.checkCancel(); err != nil || !sel.allows(StatusRunning) {
		return "", err
	}
	sel.Status = StatusRunning
	err := c.eachSelected(ctx, app, &sel, false, func(_ callQueue, calls []*Status) (err error) {
		for _, s := range calls {
			if !s.Job || risk != "" {
				continue
			}
			risk, err = c.CancelRisk(ctx, app, s.ID)
			if err != nil && !errors.Is(err, events.ErrNotFound) {
				return err
			}
		}
		return nil
	})
	return risk, err
}
