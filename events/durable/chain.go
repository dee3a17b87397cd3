package durable

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/durable/durablepb"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/arn"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/plugins"
)

// chainAttempts is how often a plain function is called while it fails to start, or the outcome stays unknown.
const chainAttempts = 8

// resolver prepares the chained calls of a checkpoint. An unknown function fails its call for good,
// so it takes a consistent view.
func (e *Engine) resolver(ctx context.Context, q *Checkpoint) (resolver, error) {
	if !slices.ContainsFunc(q.Updates, func(u Update) bool { return u.Type == TypeInvoke }) {
		return nil, nil
	}
	view, err := e.cfg.Control.Consistent(ctx)
	now, _ := e.cfg.Dates()
	return func(h *durablepb.Execution, name string) (*durablepb.Target, *Failure) {
		t := &durablepb.Target{Name: name}
		refuse := func(kind string, err error) (*durablepb.Target, *Failure) {
			return t, &Failure{Type: kind, Message: fmt.Sprintf("invoke %s: %v", name, err)}
		}
		app, function, qualifier, err := arn.ParseFunction(name)
		if err != nil {
			return refuse("InvalidParameterValueException", err)
		}
		key := versionKey(cmp.Or(app, h.App), function, 0).FunctionKey()
		running := cmp.Or(h.GetTrial().GetVersion(), h.Version)
		if caller := view.Version(versionKey(h.App, h.Function, running)); caller == nil {
			return refuse("AccessDeniedException", errors.New("the caller has been deleted"))
		} else if err := e.cfg.Permit(caller, key); err != nil {
			return refuse("AccessDeniedException", err)
		}
		v, err := view.Resolve(key.App, key.Name, qualifier, rand.Float64())
		switch {
		case err != nil:
			return refuse("ResourceNotFoundException", err)
		case h.Depth >= plugins.MaxDepth:
			return refuse("RecursiveInvocationException", plugins.ErrTooDeep)
		case v.IsJob():
			return refuse("InvalidParameterValueException", errors.New("it is a job; start it asynchronously in a step, and let it answer a callback"))
		case v.Config.GetDurable():
			t.Execution = newID(now.UnixMilli())
		}
		t.App = string(key.App)
		t.Function = function
		t.Version = uint64(v.Key.Number)
		return t, nil
	}, err
}

// placeCall returns the queue and the group of a chained call.
func placeCall(h *durablepb.Execution, to *durablepb.Target) (queue, group string) {
	if to.Execution == "" {
		return events.ChainTo(h.App, h.Function, to.App+"/"+to.Function), GroupOf(h)
	}
	return RefOf(h).name(events.KindChain), GroupOf(h)
}

// repeat makes a call that a repair has reopened return to the execution that it started before.
func repeat(earlier, t *durablepb.Target) *durablepb.Target {
	refused := t.Version == 0 // the next repair still needs the execution
	sameCallee := t.App == earlier.GetApp() && t.Function == earlier.GetFunction() && t.Execution != ""
	if earlier.GetExecution() != "" && (refused || sameCallee) {
		t.App = earlier.App
		t.Function = earlier.Function
		t.Execution = earlier.Execution
		t.Repeated = true
	}
	return t
}

func versionKey(app, function string, number uint64) state.VersionKey {
	return state.VersionKey{App: state.AppName(app), Function: state.FunctionName(function), Number: state.VersionNumber(number)}
}

// chain makes a chained call, or records the outcome of one that started an execution. The message
// is an Operation, which has a status if it is an outcome.
func (w *worker) chain(ctx context.Context) error {
	m := &durablepb.Operation{}
	if err := proto.Unmarshal(w.task.GetMessage().GetBody(), m); err != nil {
		return fmt.Errorf("decode a chained call: %w", err)
	}
	s, err := w.load(ctx, w.ref)
	if err != nil {
		return err
	}
	i := s.calling(m.Id)
	switch isCall := m.Status == ""; {
	case isCall && s.ended():
		return w.settle(ctx, w.doneAs(eventspb.Ending_ENDING_CANCELLED))
	case i < 0, isCall && s.operations[i].Status == Ready: // the function repeats a reopened call
		return w.settle(ctx, w.done())
	case isCall:
		return w.call(ctx, s.head, s.operations[i])
	}
	return w.childEnded(ctx, m)
}

// childEnded records the outcome of an execution that a chained call has started. It changes m.
func (w *worker) childEnded(ctx context.Context, m *durablepb.Operation) (err error) {
	if p := cmp.Or(m.Result, m.Error); p.GetBlob() != "" { // it belongs to the other execution
		if p.Data, err = w.Payload(ctx, p); err != nil {
			return err
		}
		p.Blob = ""
		p.Offset = 0
	}
	return w.returned(ctx, m)
}

func (w *worker) returned(ctx context.Context, outcome *durablepb.Operation) error {
	ending := eventspb.Ending_ENDING_FAILED
	if outcome.Status == Succeeded {
		ending = eventspb.Ending_ENDING_SUCCEEDED
	}
	return w.record(ctx, func(c *change) error {
		c.returned(outcome)
		c.settle = w.doneAs(ending)
		return nil
	})
}

// refused fails a call that could not be made. If its execution has never started, the call forgets
// it, so that a repair starts one.
func (w *worker) refused(ctx context.Context, op *durablepb.Operation, why *Failure) error {
	return w.record(ctx, func(c *change) error {
		if i := c.calling(op.Id); i >= 0 && !op.Target.Repeated {
			c.edit(i).Target.Execution = ""
		}
		c.returned(failed(op.Id, why))
		c.settle = w.doneAs(eventspb.Ending_ENDING_FAILED)
		return nil
	})
}

func (w *worker) call(ctx context.Context, h *durablepb.Execution, op *durablepb.Operation) error {
	input, err := w.Payload(ctx, op.Input)
	if err != nil {
		return err
	}
	call := w.newCall(h, op.Target, input)
	lease := w.task.GetLease()
	call.RequestID = fmt.Sprintf("%s-%d", h.Id, cmp.Or(op.FirstEntry, op.Entry)) // a repetition is recognizable, also after a repair
	call.Caller = versionKey(h.App, h.Function, h.Version).String()
	call.Depth = call.Depth + 1
	v, err := w.version(ctx, op.Target)
	if err != nil {
		return err
	} else if v == nil {
		return w.refused(ctx, op, &Failure{Type: "ResourceNotFoundException", Message: op.Target.Name + " has been deleted"})
	} else if op.Target.Repeated {
		return w.rejoinChild(ctx, v, op)
	} else if op.Target.Execution != "" {
		return w.startChild(ctx, v, call, h, op)
	}
	if err := w.checkRoom(ctx, w.ref.App, 0); err != nil { // for the result
		return err
	}
	retry := w.cfg.Retry(v.Key.FunctionKey())
	call.Postponements = w.task.GetPostponements()
	call.LastAttempt = retry == nil || retry.IsLast(w.task.Delivery)
	r, err := w.deliver(ctx, call)
	_, unknown := errors.AsType[*plugins.UnknownOutcomeError](r.failure)
	_, broken := errors.AsType[*plugins.StartError](r.failure)
	switch {
	case err != nil:
		return err
	case r.failure == nil && !utf8.Valid(r.body):
		return w.returned(ctx, failed(op.Id, &Failure{
			Type: "InvalidRequestContentException", Message: "the result of " + op.Target.Name + " is not UTF-8, so a chained call cannot return it; encode it in Base64",
		}))
	case r.failure == nil:
		return w.returned(ctx, &durablepb.Operation{Id: op.Id, Status: Succeeded, Result: inline(r.body)})
	case w.calling.Err() != nil, (unknown || broken) && lease.GetAttempt() < chainAttempts:
		return w.settle(ctx, settlement(lease, eventspb.Verdict_VERDICT_RETRY, backoff.Exponential(time.Second, time.Minute, int(lease.GetAttempt())-1), r.failure.Error()))
	}
	if retry != nil {
		if again := retry.After(w.task.Delivery, r.failure); again != nil {
			again.FailedOn = r.node
			return w.settle(ctx, again)
		}
	}
	return w.returned(ctx, failed(op.Id, failureOf(r.failure)))
}

// version returns the version of a chained call, or nil if it has been deleted.
func (e *Engine) version(ctx context.Context, t *durablepb.Target) (*state.Version, error) {
	key := versionKey(t.App, t.Function, t.Version)
	if v := callable(e.cfg.Control.View(), key); v != nil {
		return v, nil
	}
	view, err := e.cfg.Control.Consistent(ctx)
	if err != nil {
		return nil, err
	}
	return callable(view, key), nil
}

// callable returns a version, or nil if it does not exist or a release has removed its function.
func callable(view *state.View, key state.VersionKey) *state.Version {
	if view.Function(key.App, key.Function) == nil {
		return nil
	}
	return view.Version(key)
}

// startChild starts the execution of a chained call. At a quota or a limit, the call waits.
func (w *worker) startChild(ctx context.Context, v *state.Version, call *plugins.Call, h *durablepb.Execution, op *durablepb.Operation) error {
	input, err := inputOf(call.Body)
	if err == nil {
		err = w.cfg.Control.View().App(v.Key.App).CheckBody(len(input))
	}
	if err != nil {
		return w.refused(ctx, op, &Failure{Type: "InvalidRequestContentException", Message: err.Error()})
	}
	child, created, err := w.start(ctx, v, &durablepb.Execution{
		Id: op.Target.Execution, Name: op.Target.Execution, Trace: call.Trace, Caller: call.Caller, Depth: uint32(call.Depth),
		Parent: &durablepb.Parent{App: w.ref.App, Function: w.ref.Function, Id: w.ref.ID, Operation: op.Id}, Group: GroupOf(h), Priority: h.Priority,
	}, input, w.done())
	if err != nil || created || child.Id == op.Target.Execution { // the start has settled the message
		return err
	}
	return w.refused(ctx, op, &Failure{Type: "DurableExecutionAlreadyStartedException", Message: "another caller has taken the name " + child.Name})
}

// rejoinChild takes the outcome of the execution that a call has started before, after repairing it if it has failed.
func (w *worker) rejoinChild(ctx context.Context, v *state.Version, op *durablepb.Operation) error {
	t := op.Target
	child := Ref{t.App, t.Function, t.Execution}
	blamed, err := w.culpritsOf(ctx, child)
	if orUnknown(err, nil) != nil { // the update finds a missing one too
		return err
	}
	c, err := w.update(ctx, child, func(c *change) error {
		if hasFailed(c.head.Status) {
			c.settle = w.done()
			return c.repair(v, blamed, "its caller was resumed")
		} else if !c.ended() {
			c.settle = w.done()
		}
		return nil
	})
	if errors.Is(err, ErrNotFound) { // a new one would repeat its steps
		return w.returned(ctx, failed(op.Id, &Failure{Type: "ResourceNotFoundException", Message: "the execution of this call has been deleted, or its retention has passed"}))
	} else if err != nil || c.settle != nil {
		return err
	}
	return w.childEnded(ctx, proto.CloneOf(c.outcomeFor(op.Id)))
}

// outcomeFor returns an ended execution's outcome for the chained call with an ID.
func (s snapshot) outcomeFor(call string) *durablepb.Operation {
	return &durablepb.Operation{Id: call, Status: s.head.Status, Result: s.operations[0].Result, Error: s.operations[0].Error}
}
