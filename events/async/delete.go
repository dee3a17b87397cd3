package async

import (
	"context"
	"errors"
	"fmt"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
)

// deleteStep is how many results one transaction deletes.
const deleteStep = 400

// DeleteAll deletes the results and the progress of the finished calls that a selector matches, which must not be empty.
// Dead letters stay. It works when the app's quota is full, and returns how many results it has deleted, also with an error.
func (c *Calls) DeleteAll(ctx context.Context, app string, sel Selector) (n int, _ error) {
	if err := c.checkSelector(ctx, app, &sel, "delete", finalStates[:]...); err != nil {
		return 0, err
	}
	for at := (marker{part: resultsPart}); ; {
		l := &lister{Calls: c, app: app, q: Query{Selector: sel, Limit: deleteStep}}
		err := l.addFinished(ctx, at)
		if err == nil && len(l.page.Calls) > 0 {
			_, err = c.cfg.Store.Commit(ctx, deletion(app, l.page.Calls))
		}
		if _, changed := errors.AsType[*events.ConditionError](err); changed {
			continue
		}
		if err != nil {
			return n, fmt.Errorf("delete results, after %d of them: %w", n, err)
		}
		n += len(l.page.Calls)
		if !l.page.More {
			return n, nil
		}
		at = l.at
	}
}

// deletion returns the transaction that deletes some results, unless one has changed since it was read.
func deletion(app string, calls []Status) *eventspb.Txn {
	txn := new(eventspb.Txn)
	results := dispatch.ResultKeyspace(app)
	for _, s := range calls {
		txn.Conditions = append(txn.Conditions, &eventspb.Condition{Keyspace: results, Key: s.ID, Test: &eventspb.Condition_Revision{Revision: s.revision}})
		txn.Deletes = append(txn.Deletes, &eventspb.Delete{Keyspace: results, Key: s.ID}, &eventspb.Delete{Keyspace: progressKeyspace(app), Key: s.ID})
	}
	return txn
}

// releaseRounds bounds how many dead letters with the same ID a release deletes.
const releaseRounds = 8

// Release deletes the results and the dead letters of finished calls, and ignores other IDs. It works
// when the app's quota is full. A call that has succeeded takes no search.
func (c *Calls) Release(ctx context.Context, app string, ids []string) error {
	txn := new(eventspb.Txn)
	var unsure []string // these may have a dead letter
	for len(ids) > 0 {
		found, err := c.results(ctx, app, ids)
		if err != nil {
			return err
		}
		for i, item := range found {
			if len(item.GetValue()) > 0 {
				txn.Deletes = append(txn.Deletes, &eventspb.Delete{Keyspace: dispatch.ResultKeyspace(app), Key: ids[i]})
			}
			if !dispatch.Succeeded(item) {
				unsure = append(unsure, ids[i])
			}
		}
		ids = ids[len(found):]
	}
	// A search finds one dead letter, but a call that was submitted twice has two.
	for range releaseRounds {
		var err error
		if unsure, err = c.addDeadLetters(ctx, txn, app, unsure); err != nil {
			return err
		}
		if len(txn.GetDeletes()) == 0 {
			break
		}
		if _, err := c.cfg.Store.Commit(ctx, txn); err != nil {
			return fmt.Errorf("release calls: %w", err)
		}
		txn = new(eventspb.Txn)
	}
	return nil
}

// addDeadLetters makes txn delete a dead letter of each call that has one, and returns their IDs.
func (c *Calls) addDeadLetters(ctx context.Context, txn *eventspb.Txn, app string, ids []string) (dead []string, _ error) {
	queued := make([]*Status, len(ids))
	if err := c.findQueued(ctx, app, ids, queued); err != nil {
		return nil, err
	}
	for i, s := range queued {
		if s == nil || s.Status != dispatch.StatusFailed {
			continue
		}
		dead = append(dead, ids[i])
		txn.Purges = append(txn.Purges, &eventspb.Purge{Queue: s.stored.GetQueue(), Dead: true, Seqs: []uint64{s.stored.GetSeq()}})
		// The call may have failed since its result was looked up.
		txn.Deletes = append(txn.Deletes, &eventspb.Delete{Keyspace: dispatch.ResultKeyspace(app), Key: ids[i]})
	}
	return dead, nil
}
