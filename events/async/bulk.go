package async

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/plugins/frame"
)

// errDurable refuses calls in bulk, because each would start an execution, which has no result to look up.
var errDurable = errdefs.New(errdefs.ErrInvalid, "a durable function takes one call at a time")

// maxBulkBytes leaves room in a transaction for the fields besides its appends.
const maxBulkBytes = events.MaxTxnBytes - 8<<10

// AcceptAll stores calls in their order, usually in one transaction. They must have the same function and qualifier, and inline
// payloads. refused[i] is set if calls[i] is at fault itself, and the others are stored without it. A duplicate gets the RequestID of
// its original. Within events.DedupWindow, another request with the same key adds nothing. calls must not be empty.
func (c *Calls) AcceptAll(ctx context.Context, key string, calls []*dispatch.Submission) (refused []error, _ error) {
	first := calls[0]
	if err := c.checkFunction(ctx, first); err != nil {
		return nil, err
	}
	view := c.cfg.View()
	if _, durable := view.Durable(state.AppName(first.App), state.FunctionName(first.Function), first.Qualifier); durable {
		return nil, errDurable
	}
	app := view.App(state.AppName(first.App))
	queue := events.Name(events.KindAsync, first.App, first.Function)
	rule := c.cfg.Rules(queue)
	now := c.cfg.Clock.Now()
	refused = make([]error, len(calls))
	size := 0
	stored := make([]*dispatch.Submission, 0, len(calls))
	appends := make([]*eventspb.Append, 0, len(calls))
	for i, call := range calls {
		if err := c.bindObjects(ctx, call); err != nil {
			return nil, err
		}
		m := call.Message(now)
		var err error
		if refused[i], err = checkMessage(ctx, app, rule, m); err != nil {
			return nil, err
		}
		if refused[i] == nil {
			refused[i] = checkDelay(call)
		}
		if refused[i] != nil {
			continue
		}
		next, err := appendOf(queue, call, m, now)
		if err != nil {
			return nil, err
		}
		size += proto.Size(next)
		if size > maxBulkBytes {
			return nil, fmt.Errorf("%w: with their attributes, the calls exceed %d bytes; submit fewer at once", frame.ErrTooLarge, maxBulkBytes)
		}
		appends = append(appends, next)
		stored = append(stored, call)
	}
	// The keys of all transactions share one namespace.
	dedup := fmt.Sprintf("%s/%.16x", queue, sha256.Sum256([]byte(key)))
	for done := 0; done < len(stored); {
		end := done + nextTxn(stored[done:])
		err := c.commitCalls(ctx, &eventspb.Txn{Dedup: dedup, Appends: appends[done:end]}, stored[done:end])
		if err != nil && done > 0 {
			err = fmt.Errorf("%w: %w", errdefs.ErrOutcomeUnknown, err)
		}
		if err != nil {
			return nil, fmt.Errorf("accept calls of %s/%s: %w", first.App, first.Function, err)
		}
		dedup += "+"
		done = end
	}
	return refused, nil
}

// nextTxn returns how many of the first calls can share a transaction. A call cannot replace one without Replace in its
// own transaction, because the leader looks for that before it applies anything.
func nextTxn(calls []*dispatch.Submission) int {
	plain := map[string]bool{}
	for n, call := range calls {
		switch {
		case call.Replace && plain[call.Dedup]:
			return n
		case !call.Replace && call.Dedup != "":
			plain[call.Dedup] = true
		}
	}
	return len(calls)
}

// commitCalls commits the appends of calls, and marks the duplicates.
func (c *Calls) commitCalls(ctx context.Context, txn *eventspb.Txn, calls []*dispatch.Submission) error {
	out, err := c.cfg.Store.Commit(ctx, txn)
	if err != nil {
		return err
	}
	if len(out.GetReceipts()) != len(calls) {
		return errdefs.New(errdefs.ErrConflict, "an earlier request had this key and other calls; give each request a key of its own")
	}
	for i, r := range out.GetReceipts() {
		// All receipts of a repeated request are duplicates, so only the ID tells which calls had one before.
		calls[i].Duplicate = r.GetId() != calls[i].RequestID
		calls[i].RequestID = r.GetId()
	}
	return nil
}

// checkMessage returns why a call's payload is unacceptable, or an error if that cannot be decided now. rule may be nil.
func checkMessage(ctx context.Context, app *state.App, rule *dispatch.Rule, m *eventspb.Message) (refused, _ error) {
	if err := app.CheckBody(len(m.GetBody())); err != nil {
		return fmt.Errorf("%w: %w", frame.ErrTooLarge, err), nil
	}
	if err := checkKeys(m); err != nil {
		return err, nil
	}
	if rule == nil || rule.Check == nil || m.GetInput() != nil { // the dispatcher checks an object's data
		return nil, nil
	}
	invalid, err := rule.Check(ctx, m)
	if err != nil {
		return nil, fmt.Errorf("validate event: %w", err)
	}
	if invalid != nil {
		return fmt.Errorf("%w: %w", ErrRefused, invalid), nil
	}
	return nil, nil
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

// Backlog describes a function's unfinished calls, and its app's storage.
type Backlog struct {
	Running, Waiting, Delayed uint64
	UsedBytes, QuotaBytes     uint64
}

// Backlog returns the counts of a function's queue, which are 0 if it does not exist. It also announces that
// a run, which may be unnamed, is about to make so many more calls. Those count as waiting work in the metrics.
func (c *Calls) Backlog(ctx context.Context, f state.FunctionKey, run string, upcoming uint64) (Backlog, error) {
	var announced *eventspb.Upcoming
	if run != "" || upcoming > 0 {
		sum := sha256.Sum256([]byte(run))
		announced = &eventspb.Upcoming{Sender: binary.BigEndian.Uint64(sum[:]), Messages: upcoming}
	}
	q, err := c.cfg.Store.Announce(ctx, events.Name(events.KindAsync, string(f.App), string(f.Name)), announced)
	if err != nil {
		return Backlog{}, fmt.Errorf("count the calls of %s: %w", f, err)
	}
	b := Backlog{Running: q.GetLeased(), Waiting: q.GetReady(), Delayed: q.GetDelayed()}
	if c.cfg.Storage != nil {
		b.UsedBytes, b.QuotaBytes = c.cfg.Storage(string(f.App))
	}
	return b, nil
}
