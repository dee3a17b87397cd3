package async

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/outbox"
	"github.com/covey-dev/covey/internal/printable"
)

// A call that is submitted in a transaction exists once its row is committed, and its submitter learns nothing more.
// So Covey cannot refuse it, and must answer for it while it is still a row. See events/connector/DESIGN.md.

const (
	// MaxFence is the room that a transfer leaves in its transaction for the writes of its fence.
	MaxFence  = 64 << 10
	maxReason = 1 << 10
)

// Outboxes reaches the calls that are still rows of an app's outbox.
type Outboxes interface {
	// Find returns such a call, or nil.
	Find(ctx context.Context, app, id string) (*Unmoved, error)
	// Cancel removes such a call, and reports whether it was still a row.
	Cancel(ctx context.Context, app, id string) (bool, error)
	// AwaitOutboxes returns once the rows that were committed before have been moved, except for those whose task cannot be called.
	// It reports whether the app has an outbox. After a few seconds, it gives up with events.ErrUnavailable.
	AwaitOutboxes(ctx context.Context, app string) (some bool, _ error)
}

// Unmoved is a call that is still a row.
type Unmoved struct {
	*dispatch.Submission
	// Reason says why it stays there, if it does.
	Reason string
}

// Fence returns the conditions and writes that commit together with the first n calls of a transfer.
type Fence func(n int) *eventspb.Txn

// Transfer is [Calls.Accept] for calls of one app that have been accepted elsewhere, and may have different functions. One transaction
// stores the first n of them, which are as many as fit. A call that is refused, here or before, becomes a dead letter. The ID of a
// duplicate leads to the call that stands for it.
func (c *Calls) Transfer(ctx context.Context, calls []*dispatch.Submission, fence Fence) (n int, _ *eventspb.Outcome, _ error) {
	ctx, write := events.BeginWrite(ctx, calls[0].App)
	defer write.End()
	batches := map[string]*batch{}
	var appends []*eventspb.Append
	size := 0
	for _, call := range calls {
		target := call.Function + ":" + call.Qualifier
		if batches[target] == nil {
			batches[target] = c.newBatch(call)
			batches[target].alwaysQueues = true
		}
		a, err := batches[target].transfer(ctx, call)
		if err != nil {
			return 0, nil, err
		}
		if size += proto.Size(a); size > maxBatchBytes-MaxFence {
			break
		}
		appends = append(appends, a)
	}
	txn := fence(len(appends))
	txn.Appends = appends
	out, err := c.cfg.Store.Commit(ctx, txn)
	return len(appends), out, err
}

// transfer returns the append for a call, or for its dead letter.
func (b *batch) transfer(ctx context.Context, call *dispatch.Submission) (*eventspb.Append, error) {
	if call.Refused == nil {
		call.Refused = b.checkFunction(ctx, state.FunctionKey{App: state.AppName(call.App), Name: state.FunctionName(call.Function)}, call.Qualifier)
	}
	if call.Refused == nil {
		if err := b.add(ctx, call); err != nil {
			return nil, err
		}
	}
	if call.Refused != nil {
		m := call.Message(b.now)
		if err := b.storePayload(ctx, call, m); err != nil {
			return nil, fmt.Errorf("store the payload of a dead letter: %w", err)
		}
		reason := printable.Text("its row in the outbox is no valid call: "+call.Refused.Error(), maxReason)
		return &eventspb.Append{Queue: b.queue, Message: events.Encode(m), DeadReason: reason, Unique: call.Unique, After: call.After}, nil
	}
	a := b.appends[len(b.appends)-1]
	if a.GetDedup()+a.GetUnique() != "" {
		a.Alias = &eventspb.Put{Keyspace: aliasKeyspace(call.App), TtlMs: (call.Delay + dispatch.MaxRetention).Milliseconds()}
	}
	return a, nil
}

// TransferCancelled is like Transfer for one call, which ends as cancelled instead of being queued.
func (c *Calls) TransferCancelled(ctx context.Context, calls []*dispatch.Submission, fence Fence) (n int, _ *eventspb.Outcome, _ error) {
	call := calls[0]
	b := c.newBatch(call)
	txn := fence(1)
	txn.Puts = append(txn.Puts, c.ruleOf(call.App, b.queue).CancelledEarly(call.Message(b.now), b.now))
	out, err := c.cfg.Store.Commit(events.WithoutQuota(ctx), txn)
	return 1, out, err
}

// aliasKeyspace maps the IDs of an app's transferred duplicates to the calls that stand for them.
func aliasKeyspace(app string) string { return events.Name(events.KindAlias, app, "") }

// mayBeTransferred reports whether the call with an ID, which the store lacks, may be a row or have an alias.
func (c *Calls) mayBeTransferred(id string) bool {
	return c.cfg.Outboxes != nil && strings.HasPrefix(id, outbox.Prefix)
}

// isRow reports whether the call is still a row of an outbox.
func (s *Status) isRow() bool { return s.Live() && s.stored == nil }

// findTransferred returns the status of a call from an outbox that the store did not have under its ID a moment ago.
func (c *Calls) findTransferred(ctx context.Context, app, id string) (*Status, error) {
	// The row comes first. One that is gone by then is in the store by the time of the next reads.
	row, rowErr := c.cfg.Outboxes.Find(ctx, app, id)
	alias, err := c.cfg.Store.Get(ctx, aliasKeyspace(app), id)
	if err != nil {
		return nil, fmt.Errorf("find call %s: %w", id, err)
	}
	if original := string(alias.GetValue()); original != "" {
		return c.stored(ctx, app, original)
	}
	if s, err := c.stored(ctx, app, id); !errors.Is(err, events.ErrNotFound) {
		return s, err
	}
	if rowErr != nil {
		return nil, errdefs.New(events.ErrUnavailable, fmt.Sprintf("call %s may still be in the outbox, which cannot be read: %v", id, rowErr))
	}
	if row == nil {
		return nil, errdefs.New(events.ErrNotFound, fmt.Sprintf("app %s has no call %s: the transaction that has submitted it is still open or was rolled back, "+
			"or the call's status has expired; wait for a call only after the commit", app, id))
	}
	s := &Status{ID: id, Result: dispatch.Result{Function: row.Function, Status: StatusWaiting, Reason: row.Reason}, After: row.After}
	s.Describe(row.Message(c.cfg.Clock.Now()))
	return s, nil
}
