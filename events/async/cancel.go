package async

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
)

// A cancellation is one transaction, whether the call waits or runs. The store ends a waiting call at once. It marks a
// leased one, which then ends as cancelled when its handler has stopped or its lease has expired; see events/store/end.go.

// Cancel cancels a call. It returns nil only once that is committed, and events.ErrNotFound if the call has finished or does not exist.
func (c *Calls) Cancel(ctx context.Context, app, id string) error {
	for {
		s, err := c.Status(ctx, app, id)
		switch {
		case err != nil:
			return err
		case !s.Live():
			return errdefs.New(events.ErrNotFound, fmt.Sprintf("call %s has already finished", id))
		case s.Cancelling:
			return nil
		case s.isRow():
			if cancelled, err := c.cfg.Outboxes.Cancel(ctx, app, id); cancelled || err != nil {
				return err
			}
			continue // it has been moved meanwhile, or another row has
		}
		n, err := c.cancel(ctx, app, []target{targetOf(s)})
		if err != nil {
			return fmt.Errorf("cancel call %s: %w", id, err)
		}
		if n > 0 { // otherwise the call has moved on since its status was read
			return nil
		}
	}
}

// CancelAll cancels the waiting and running calls that a selector matches, which must not be empty. Of those that arrive
// meanwhile, it cancels only the successors. It returns how many calls it has cancelled, also with an error.
func (c *Calls) CancelAll(ctx context.Context, app string, sel Selector) (int, error) {
	if err := c.checkSelector(ctx, app, &sel, "cancel", StatusWaiting, StatusRunning); err != nil {
		return 0, err
	}
	before, err := c.allQueuesOf(ctx, app, sel.name())
	if err != nil {
		return 0, err
	}
	n, err := c.cancelSelected(ctx, app, before, &sel, sel.matches)
	if err != nil || sel.ID != "" {
		return n, err
	}
	// A call that was running may have submitted its successor before it was marked.
	after, err := c.allQueuesOf(ctx, app, sel.name())
	if err != nil {
		return n, err
	}
	for i := range after {
		if at := slices.IndexFunc(before, func(q callQueue) bool { return q.GetQueue() == after[i].GetQueue() }); at >= 0 {
			after[i].after = before[at].GetNewest()
		}
	}
	successors, err := c.cancelSelected(ctx, app, after, &sel, func(s *Status) bool {
		return s.stored.GetMessage().GetAttributes()[events.AttrParent] != "" && sel.matches(s)
	})
	return n + successors, err
}

// HoldsCalls reports whether the messages of an app's queue are calls, which have a status.
func (c *Calls) HoldsCalls(app, queue string) bool { return c.ruleOf(app, queue) != nil }

// Purge cancels the waiting calls of such a queue that a selector matches, and that are among seqs unless that is empty.
func (c *Calls) Purge(ctx context.Context, app, queue string, sel Selector, seqs []uint64) (int, error) {
	info, err := c.cfg.Store.Announce(ctx, queue, nil)
	if err != nil {
		return 0, fmt.Errorf("look for the queue %s: %w", events.Plain(queue), err)
	}
	sel.Status = StatusWaiting
	seqs = slices.Sorted(slices.Values(seqs))
	return c.cancelSelected(ctx, app, []callQueue{{QueueInfo: info}}, &sel, func(s *Status) bool {
		_, listed := slices.BinarySearch(seqs, s.stored.GetSeq())
		return (listed || len(seqs) == 0) && sel.matches(s)
	})
}

// target is what it takes to cancel a call.
type target struct {
	queue, qualifier string
	seq              uint64
}

func targetOf(s *Status) target { return target{s.stored.GetQueue(), s.Qualifier, s.stored.GetSeq()} }

// cancelSelected cancels the live calls that match, a page at a time, in an order that starts none of them.
// The end of a call lets the next one with its key begin, so those with a key go newest first. It also
// frees a place, so the running ones go last. The end of a group lets the calls begin that follow it, so
// one call stays until all have been seen. A selection that fits one page takes one transaction.
func (c *Calls) cancelSelected(ctx context.Context, app string, queues []callQueue, sel *Selector, matches func(*Status) bool) (n int, err error) {
	cancel := func(targets []target) error {
		for page := range slices.Chunk(targets, MaxList) {
			cancelled, err := c.cancel(ctx, app, page)
			n += cancelled
			if err != nil {
				return err
			}
		}
		return nil
	}
	var held, independent, ordered, running []target
	err = c.eachPage(ctx, app, queues, sel, false, func(calls []*Status) error {
		for _, s := range calls {
			switch {
			case !matches(s):
			case s.Status == StatusRunning:
				running = append(running, targetOf(s))
			case s.OrderKey != "":
				ordered = append(ordered, targetOf(s))
			case s.After != "":
				held = append(held, targetOf(s))
			default:
				independent = append(independent, targetOf(s))
			}
		}
		if len(independent) <= MaxList {
			return nil
		}
		page := independent[:MaxList]
		independent = independent[MaxList:]
		return cancel(page)
	})
	if err == nil {
		slices.Reverse(ordered)
		err = cancel(slices.Concat(held, independent, ordered, running))
	}
	if err != nil {
		return n, fmt.Errorf("cancel calls, after %d of them: %w", n, err)
	}
	return n, nil
}

// cancel cancels calls in one transaction, and returns how many of them had neither ended nor been cancelled before.
// The transaction frees space, so a full quota or disk does not refuse it.
func (c *Calls) cancel(ctx context.Context, app string, targets []target) (int, error) {
	txn := new(eventspb.Txn)
	purges := map[target]*eventspb.Purge{} // those of one queue and qualifier share their result
	for _, t := range targets {
		kind := target{queue: t.queue, qualifier: t.qualifier}
		if purges[kind] == nil {
			rule := cmp.Or(c.ruleOf(app, t.queue), &dispatch.Rule{App: app}) // a job's trigger may just have been deleted
			purges[kind] = &eventspb.Purge{Queue: t.queue, Cancel: true, Result: rule.Cancelled(t.queue, t.qualifier, "", c.cfg.Clock.Now())}
			txn.Purges = append(txn.Purges, purges[kind])
		}
		purges[kind].Seqs = append(purges[kind].Seqs, t.seq)
	}
	out, err := c.cfg.Store.Commit(ctx, txn)
	if errors.Is(err, errdefs.ErrConflict) { // some nodes lack Purge.cancel
		return c.cancelDuringUpgrade(ctx, app, txn)
	}
	return int(out.GetMoved()), err
}
