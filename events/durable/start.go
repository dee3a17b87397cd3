package durable

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/oklog/ulid/v2"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/durable/durablepb"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/plugins"
)

// Invoke serves a call of a durable version. It starts an execution, unless one has the call's name. For
// an event or a detached call it then returns, with {"execution": NAME}. Otherwise it blocks until the
// execution has ended, ctx is done or the call's deadline has passed; the execution goes on regardless.
// It returns ErrNameTaken, events.ErrQuota, or a *plugins.BusyError at the limit of open executions.
func (e *Engine) Invoke(ctx context.Context, v *state.Version, call *plugins.Call) (*plugins.Result, error) {
	e.callers.Add(1)
	defer e.callers.Add(-1)
	name := cmp.Or(call.Execution, call.RequestID)
	switch _, notULID := ulid.ParseStrict(name); {
	case call.Execution == "" && !call.Synchronous(): // a redelivery might be batched differently
		return nil, plugins.WithMessage(plugins.ErrNotStarted, "the function became durable while the event was being delivered")
	case call.Execution == "" && notULID != nil: // callers may reuse their own IDs
		name = dispatch.ExecutionName("request "+call.Caller+" "+name, call.Body)
	case !isWord(name, maxName):
		return nil, fmt.Errorf("%w: the execution name %.80q must have 1 to %d letters, digits, '-' and '_'", ErrConstraint, name, maxName)
	}
	input, err := inputOf(call.Body)
	if err != nil {
		return nil, err
	}
	// A caller that waits keeps its body in memory. In the app's share, it would starve its own execution.
	if hold := budget.From(ctx); hold.Trusted() && !call.Detach && call.Synchronous() {
		if err := hold.Assign(budget.App, call.App+"/waiting"); err != nil {
			return nil, err
		}
	}
	head := &durablepb.Execution{Name: name, Qualifier: call.Qualifier, Queue: call.Delivery().Queue, Trace: call.Trace, Caller: call.Caller, Depth: uint32(call.Depth)}
	head.Group = call.Group
	head.Priority = call.Priority
	if call.Detach && call.Synchronous() {
		head.Queue = events.Name(events.KindAsync, call.App, call.Function)
	}
	head, created, err := e.start(ctx, v, head, input, nil)
	if err != nil && !call.Synchronous() { // the event waits, and its name makes any repetition harmless
		return nil, busy(v, err.Error())
	} else if err != nil {
		return nil, err
	}
	res := &plugins.Result{Version: head.Version, Execution: head.Name, ExecutionARN: ARN(head), Attempts: 1}
	res.ContentType = "application/json"
	if call.Detach || !call.Synchronous() {
		res.Body = fmt.Appendf(nil, `{"execution":%q}`, head.Name)
		return res, nil
	}
	if !created {
		if err := e.checkInput(ctx, RefOf(head), input); err != nil {
			return nil, err
		}
	}
	if err := e.await(ctx, head, call.Deadline, res); err != nil {
		return nil, err
	}
	return res, nil
}

// GroupOf returns the group of an execution's calls: the one that it was started with, or else its own.
func GroupOf(h *durablepb.Execution) string { return cmp.Or(h.Group, h.Function+":"+h.Name) }

// inputOf returns a copy of a call's body. The SDKs would fail in every invocation on anything but JSON.
func inputOf(body []byte) ([]byte, error) {
	if len(body) == 0 {
		return []byte("{}"), nil
	} else if !json.Valid(body) || !utf8.Valid(body) {
		return nil, invalid("the input of a durable function must be JSON")
	}
	return bytes.Clone(body), nil
}

func busy(v *state.Version, reason string) error {
	return &plugins.BusyError{Function: v.Key.String(), Reason: reason, RetryAfter: time.Second}
}

// start creates an execution from the given parts of its head, or returns the one that has its name.
// settle, which may be nil, commits with a new execution.
func (e *Engine) start(ctx context.Context, v *state.Version, h *durablepb.Execution, input []byte, settle *eventspb.Settle) (_ *durablepb.Execution, created bool, _ error) {
	ctx, allowed := withTimeLimit(ctx)
	defer allowed.release()
	h.App = string(v.Key.App)
	h.Function = string(v.Key.Function)
	h.Version = uint64(v.Key.Number)
	h.TimeoutMs = int64(v.Config.GetDurableTimeoutMs())
	h.RetentionMs = int64(v.Config.GetDurableRetentionMs())
	h.Trace = clip(h.Trace, 128)
	h.Caller = clip(h.Caller, 256)
	c, err := e.decide(ctx, snapshot{head: h}, func(c *change) error {
		c.head.Id = cmp.Or(h.Id, newID(c.now))
		c.settle = settle
		c.create(input)
		return nil
	})
	if err != nil {
		return nil, false, err
	}
	c.head.Trace = e.span(c.head, "start "+h.App+"/"+h.Function, c.now, c.now, "")
	keyspace := RefOf(h).keyspace()
	limit := cmp.Or(e.limits(h.App).GetExecutions(), state.DefaultExecutions)
	room := uint64(limit)
	if h.Parent != nil { // each level has more, or callers could take all the room that their calls need
		room += uint64(h.Depth) * (room/plugins.MaxDepth + 1)
	}
	err = e.create(ctx, allowed, c,
		atRevision(keyspace, namePrefix+h.Name, 0), atRevision(keyspace, sealKey(h.Version), 0),
		&eventspb.Condition{Keyspace: openKeyspace(h.App), Test: &eventspb.Condition_Fewer{Fewer: room}})
	refusal, refused := errors.AsType[*events.ConditionError](err)
	if refused && refusal.Index == 0 || errors.Is(err, events.ErrQuota) {
		if other, err := e.Find(ctx, h.App, h.Function, h.Name); !errors.Is(err, ErrNotFound) {
			return other, false, err
		}
	}
	if refused {
		return nil, false, busy(v, []string{
			"an earlier execution with this name is being deleted",
			"the version is being pruned",
			fmt.Sprintf("app %s has reached its limit of %d open executions; stop some, or run `covey app limits %[1]s --max-executions N`", h.App, limit),
		}[min(uint(refusal.Index), 2)])
	}
	return c.head, true, err
}

// create commits a new execution and caches it, so that its first invocation needs no read on this node. That
// invocation can be leased before the commit returns, and then waits for the slot.
func (e *Engine) create(ctx context.Context, limit *timeLimit, c *change, conditions ...*eventspb.Condition) error {
	ref := RefOf(c.head)
	s, err := e.cache.acquire(ctx, ref)
	if err != nil {
		return err
	}
	defer e.cache.release(ref, s)
	revision, err := e.commit(ctx, limit, c, conditions...)
	if err == nil {
		s.snapshot = c.snapshot
		s.revision = revision
	}
	return err
}

// clip returns at most limit bytes of a text, as valid UTF-8.
func clip(text string, limit int) string {
	return strings.ToValidUTF8(text[:min(len(text), limit)], "")
}

func (e *Engine) checkInput(ctx context.Context, ref Ref, input []byte) error {
	s, err := e.load(ctx, ref)
	if err != nil {
		return err
	}
	stored, err := e.Payload(ctx, s.operations[0].Input)
	if err == nil && !bytes.Equal(stored, input) {
		return fmt.Errorf("%w; choose another name than %s", ErrNameTaken, s.head.Name)
	}
	return err
}

// await waits for an execution's end, and puts its outcome in res.
func (e *Engine) await(ctx context.Context, head *durablepb.Execution, deadline time.Time, res *plugins.Result) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(e.draining, cancel)()
	if !deadline.IsZero() {
		ctx, cancel = context.WithDeadline(ctx, deadline)
		defer cancel()
	}
	last, err := e.awaitEnd(ctx, head)
	if hold := budget.From(ctx); err == nil && hold.Trusted() {
		err = hold.Assign(budget.App, head.App)
	}
	if err == nil {
		err = e.outcome(ctx, last, res)
	}
	class := errdefs.ErrOutcomeUnknown // only a call with the same name may be repeated
	switch {
	case err == nil, errors.Is(err, ErrNotFound):
		return err
	case e.draining.Err() != nil:
		err = plugins.ErrDraining
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		class = plugins.ErrTimeout
		err = plugins.ErrTimeout
	case ctx.Err() != nil:
		class = plugins.ErrCanceled
		err = plugins.ErrCanceled
	}
	return errdefs.New(class, fmt.Sprintf("the execution goes on, but this call stopped waiting (%v); see `covey execution show %s %s`", err, head.Function, head.Name))
}

// awaitEnd follows an execution from version to version until it has ended, and returns its head.
func (e *Engine) awaitEnd(ctx context.Context, head *durablepb.Execution) (_ *durablepb.Execution, err error) {
	for err == nil && head.EndMs == 0 {
		if err = e.cfg.Broker.AwaitDelete(ctx, openKeyspace(head.App), openKey(head)); err == nil {
			head, _, err = e.head(ctx, RefOf(head))
		}
	}
	return head, err
}

func (e *Engine) outcome(ctx context.Context, head *durablepb.Execution, res *plugins.Result) error {
	head, root, err := e.ending(ctx, head)
	if err != nil {
		return err
	} else if head.Status == Succeeded {
		res.Body, err = e.Payload(ctx, root.Result)
		return err
	}
	why, err := e.Failure(ctx, root.Error)
	res.FunctionError = functionError(head, why)
	return err
}

// ending returns the head and the first operation of an execution that has ended. The last record has that
// operation, unless a chained call has ended later. Only then is the whole history read.
func (e *Engine) ending(ctx context.Context, head *durablepb.Execution) (*durablepb.Execution, *durablepb.Operation, error) {
	ref := RefOf(head)
	item, err := e.cfg.Broker.Get(ctx, ref.keyspace(), ref.recordKey(head.Events, head.Entries))
	if err != nil {
		return nil, nil, err
	}
	last := &durablepb.Record{}
	if err := decode(item, last); err != nil {
		return nil, nil, err
	}
	for _, entry := range slices.Backward(last.Entries) {
		if op := entry.Operation; op.GetType() == TypeExecution && op.Status == head.Status {
			return head, op, nil
		}
	}
	s, err := e.load(ctx, ref)
	if err != nil {
		return nil, nil, err
	}
	return s.head, s.operations[0], nil
}

// functionError describes an execution that has not succeeded. why may be nil.
func functionError(h *durablepb.Execution, why *Failure) *plugins.FunctionError {
	why = cmp.Or(why, &Failure{})
	return &plugins.FunctionError{
		Type: why.Type, Message: cmp.Or(why.Message, "the execution is "+h.Status), Stack: strings.Join(why.Stack, "\n"), Unhandled: true,
	}
}
