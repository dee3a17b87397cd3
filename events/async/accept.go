package async

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/plugins/frame"
)

const (
	// freshTimeout limits the wait for an up-to-date view when a function is unknown.
	freshTimeout = time.Second
	// maxBatchBytes leaves room in a transaction for the fields besides its appends.
	maxBatchBytes = events.MaxTxnBytes - 8<<10
	// startsAtOnce limits the executions that one request starts at the same time.
	startsAtOnce = 32
)

// Accept is the one way in which calls enter. It stores them on a majority of replicas, in their order and in one transaction.
// They must have the same function and qualifier, and options within the API's limits, and there must be at least one.
//
// Accept sets each call's Refused, Duplicate or Started, and stores the others without a call that it refuses. An error
// applies to all calls; it is plugins.ErrNotFound for an unknown function. Within events.DedupWindow, another request with
// the same key adds nothing, unless the key is empty. Accept does not retain the calls.
func (c *Calls) Accept(ctx context.Context, key string, calls ...*dispatch.Submission) error {
	f := state.FunctionKey{App: state.AppName(calls[0].App), Name: state.FunctionName(calls[0].Function)}
	if err := c.checkFunction(ctx, f, calls[0].Qualifier); err != nil {
		return err
	}
	b := c.newBatch(calls[0])
	storing, write := events.BeginWrite(ctx, string(f.App))
	defer write.End()
	for _, call := range calls {
		if err := b.add(storing, call); err != nil {
			return err
		}
	}
	err := b.commit(storing, key)
	if err == nil && len(b.starting) > 0 {
		err = b.startExecutions(ctx)
	}
	return err
}

// batch collects the calls of one request.
type batch struct {
	*Calls
	queue   string
	rule    *dispatch.Rule // may be nil
	durable bool
	now     time.Time
	// alwaysQueues keeps the calls of a durable function from bypassing the queue.
	alwaysQueues bool

	// appends holds the messages of queued. The calls in starting bypass the queue.
	appends          []*eventspb.Append
	queued, starting []*dispatch.Submission
}

// newBatch returns an empty batch for the calls with the function and the qualifier of one.
func (c *Calls) newBatch(like *dispatch.Submission) *batch {
	b := &batch{Calls: c, queue: events.Name(events.KindAsync, like.App, like.Function), now: c.cfg.Clock.Now(), alwaysQueues: c.cfg.Invoke == nil}
	b.rule = c.cfg.Rules(b.queue)
	b.durable, _ = c.cfg.View().Durable(state.AppName(like.App), state.FunctionName(like.Function), like.Qualifier)
	return b
}

// add checks a call, and stores its payload if that is large.
func (b *batch) add(ctx context.Context, call *dispatch.Submission) error {
	if call.Refused = b.checkOptions(call); call.Refused != nil {
		return nil
	}
	if err := b.bindObjects(ctx, call); err != nil {
		return err
	}
	if call.Stream != nil {
		if err := b.admitStream(ctx, call, b.rule, b.durable); err != nil {
			return err
		}
	}
	deduplicated := call.Dedup != "" && call.Dedup != "id:"+call.RequestID && !call.Replace
	if b.durable && call.Execution == "" && deduplicated {
		call.Execution = dispatch.ExecutionName(call.Dedup, nil)
	}
	if b.rule != nil {
		call.Priority = cmp.Or(call.Priority, b.rule.Priority)
	}
	call.Priority = events.PriorityName(events.ParsePriority(call.Priority))
	m := call.Message(b.now)
	if b.rule != nil && b.rule.Check != nil && m.GetInput() == nil { // the dispatcher checks an object's data
		invalid, err := b.rule.Check(ctx, m)
		if err != nil {
			return fmt.Errorf("validate event: %w", err)
		}
		if invalid != nil {
			call.Refused = fmt.Errorf("%w: %w", ErrRefused, invalid)
			return nil
		}
	}
	if b.durable && !b.alwaysQueues && !b.mustWait(call) {
		b.starting = append(b.starting, call)
		return nil
	}
	if err := b.storePayload(ctx, call, m); err != nil {
		return fmt.Errorf("store event payload: %w", err)
	}
	a := &eventspb.Append{
		Queue: b.queue, Message: events.Encode(m), Dedup: call.Dedup, Unique: call.Unique, After: call.After,
		DelayMs: call.Delay.Milliseconds(), Transient: m.GetBlobBytes() > 0,
	}
	if call.Replace {
		a.Replace = &eventspb.Replace{Result: b.ruleOf(call.App, b.queue).Cancelled(b.queue, call.Qualifier, call.RequestID, b.now)}
	}
	b.appends = append(b.appends, a)
	b.queued = append(b.queued, call)
	return nil
}

// checkOptions returns why a call is unacceptable, whatever its payload says, or nil.
func (b *batch) checkOptions(call *dispatch.Submission) error {
	if err := b.cfg.View().App(state.AppName(call.App)).CheckBody(len(call.Body)); err != nil {
		return fmt.Errorf("%w: %w", frame.ErrTooLarge, err)
	}
	switch {
	case call.Delay > events.MaxVersionDelay && isNumber(call.Qualifier):
		return errdefs.New(errdefs.ErrInvalid, fmt.Sprintf(
			"a call of version %s can be delayed by at most seven days, because later deploys may delete that version; name an alias instead", call.Qualifier))
	case b.durable && (call.From != nil || call.To != nil):
		return errdefs.New(errdefs.ErrInvalid, "a durable function cannot take its input from a bucket, or store its response in a bucket")
	case b.durable && call.Unique+call.After != "":
		return errdefs.New(errdefs.ErrInvalid, "a durable function takes neither unique nor after, because its calls leave the queue when they start; "+
			"give the execution a name to keep it unique, and let it wait for its own calls")
	case b.durable && call.OrderKey != "" && call.OrderKey != call.Key: // the key of a function's submit also routes, and then does only that
		return errdefs.New(errdefs.ErrInvalid, "a durable function takes no ordering key, because its executions run side by side")
	}
	return checkKeys(call.From, call.To)
}

func isNumber(qualifier string) bool {
	_, err := strconv.ParseUint(qualifier, 10, 64)
	return err == nil
}

// mustWait reports whether a durable function's call needs its queue: for a delay, to be replaced, or for the function's rate.
func (b *batch) mustWait(call *dispatch.Submission) bool {
	f := b.cfg.View().Function(state.AppName(call.App), state.FunctionName(call.Function))
	hasRate := f != nil && f.Rate().GetPerSecond() > 0
	return call.Delay > 0 || call.Replace || hasRate
}

// storePayload moves a call's payload from its message to the blob store, if it is large.
func (b *batch) storePayload(ctx context.Context, call *dispatch.Submission, m *eventspb.Message) (err error) {
	switch {
	case call.Stream != nil:
		return b.storeStream(blob.Transient(ctx), m, call.Stream)
	case len(call.Body) > events.MaxInlineBody:
		m.Body = nil
		m.Blob, m.BlobBytes, err = b.cfg.Blobs.Put(blob.Transient(ctx), bytes.NewReader(call.Body))
	}
	return err
}

// commit appends the queued calls, and marks the duplicates.
func (b *batch) commit(ctx context.Context, key string) error {
	if len(b.queued) == 0 {
		return nil
	}
	txn := &eventspb.Txn{Appends: b.appends}
	if key != "" { // the keys of all transactions share one namespace
		txn.Dedup = fmt.Sprintf("%s/%.16x", b.queue, sha256.Sum256([]byte(key)))
	}
	if len(b.queued) > 1 && proto.Size(txn) > maxBatchBytes {
		return fmt.Errorf("%w: with their attributes, the calls exceed %d bytes; submit fewer at once", frame.ErrTooLarge, maxBatchBytes)
	}
	out, err := b.cfg.Store.Commit(ctx, txn)
	if err != nil {
		return fmt.Errorf("accept calls of %s/%s: %w", b.queued[0].App, b.queued[0].Function, err)
	}
	if len(out.GetReceipts()) != len(b.queued) {
		return errdefs.New(errdefs.ErrConflict, "an earlier request had this key and other calls; give each request a key of its own")
	}
	for i, r := range out.GetReceipts() {
		b.queued[i].Duplicate = r.GetDuplicate()
		b.queued[i].RequestID = r.GetId()
	}
	return nil
}

// startExecutions bypasses the queue, so that the caller learns each execution or the reason for its refusal.
// An execution's name makes a repeated request harmless.
func (b *batch) startExecutions(ctx context.Context) error {
	var starts errgroup.Group
	starts.SetLimit(startsAtOnce)
	for _, call := range b.starting {
		starts.Go(func() (err error) {
			ctx, hold := b.cfg.Budget.Hold(ctx, budget.Share{Kind: budget.App, Name: call.App}) // the request's is not for concurrent use
			defer hold.Release()
			call.Detach = true
			call.Started, err = b.cfg.Invoke(ctx, &call.Call)
			if errors.Is(err, errdefs.ErrInvalid) || errors.Is(err, errdefs.ErrConflict) {
				call.Refused = err
				return nil
			}
			return err
		})
	}
	err := starts.Wait()
	started := func(call *dispatch.Submission) bool { return call.Started != nil }
	if err != nil && (len(b.queued) > 0 || slices.ContainsFunc(b.starting, started)) {
		return fmt.Errorf("%w: only some of the calls were accepted: %v", errdefs.ErrOutcomeUnknown, err) // its cause would say that none was
	}
	return err
}

// checkFunction returns plugins.ErrNotFound unless a function has a version for the qualifier. The function
// may just have been deployed through another node, so it checks a fresh view before failing.
func (c *Calls) checkFunction(ctx context.Context, f state.FunctionKey, qualifier string) error {
	check := func(view *state.View) error {
		v, err := view.Resolve(f.App, f.Name, qualifier, 0)
		if err != nil {
			return err
		}
		return v.CheckCallable()
	}
	err := check(c.cfg.View())
	if err == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, freshTimeout)
	defer cancel()
	if fresh, ferr := c.cfg.Fresh(ctx); ferr == nil {
		if err = check(fresh); err == nil {
			return nil
		}
	}
	return dispatch.Unresolved(f, err)
}
