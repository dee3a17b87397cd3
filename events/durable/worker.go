package durable

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"strconv"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/durable/durablepb"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/plugins"
)

// stopGrace is how long a stopping node keeps trying to record what it has done.
const stopGrace = 3 * time.Second

// worker processes one leased message of an execution.
type worker struct {
	*Engine
	ref  Ref
	task *events.Task
	// calling is the context of the function's call. It ends before that of the writes.
	calling context.Context
	// place is the node's place for the function's call, or nil.
	place plugins.Place
	// ran is how long the function's call has run, and cpu its CPU time. They are 0 unless it has succeeded or timedOut.
	ran, cpu time.Duration
	timedOut bool
	// requestID and secret are the same for each try.
	requestID, secret string
}

// Work processes and settles a message from a queue whose kind is durable. It implements
// dispatch.Config.Durable. A message is retried until its execution ends.
func (e *Engine) Work(ctx context.Context, task *events.Task, pace dispatch.Pace) {
	kind, app, name, _ := events.Split(task.GetLease().GetQueue())
	function, _ := events.CutCallee(name)
	w := &worker{Engine: e, task: task, requestID: ulid.Make().String(), secret: rand.Text()}
	w.ref = Ref{app, function, recipient(task.GetMessage())}
	calling, cancel := context.WithCancel(ctx)
	defer cancel()
	writing, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	defer context.AfterFunc(task.Revoked, cancel)()
	defer context.AfterFunc(calling, func() { time.AfterFunc(stopGrace, stop) })()
	w.calling = calling

	work := map[events.Kind]func(context.Context) error{events.KindRun: w.invoke, events.KindTimer: w.tick, events.KindChain: w.chain}[kind]
	if isLetter(task.GetMessage()) {
		work = w.redrive
	}
	err := pace(calling, func(place plugins.Place) error {
		w.place = place
		ctx, hold := e.cfg.Budget.Hold(writing, budget.Share{Kind: budget.App, Name: app})
		defer hold.Release()
		return work(ctx)
	})
	if err == nil || errors.Is(err, events.ErrLeaseLost) {
		return
	}
	if kind == events.KindRun { // if this fails, the next invocation records this one as lost
		undo := (*change).abandon
		if errors.Is(err, plugins.ErrInterrupted) {
			undo = (*change).interrupt
		}
		_, _ = e.update(writing, w.ref, func(c *change) error { undo(c, w.requestID); return nil })
	}
	for retries := backoff.New(100*time.Millisecond, 2*time.Second); ; {
		if err := e.settle(writing, w.verdict(err)); err == nil || errors.Is(err, events.ErrLeaseLost) || !retries.Wait(writing) {
			return
		}
	}
}

// verdict settles a message that could not be processed.
func (w *worker) verdict(err error) *eventspb.Settle {
	switch lease := w.task.GetLease(); {
	case errors.Is(err, ErrNotFound):
		return w.done()
	case errors.Is(err, errSuperseded):
		// After an election, two nodes can hold the same attempt. Releases would make them take turns forever.
		return settlement(lease, eventspb.Verdict_VERDICT_RETRY, 0, err.Error())
	case errors.Is(err, dispatch.ErrSaturated), errors.Is(err, plugins.ErrDraining), errors.Is(err, plugins.ErrInterrupted):
		return settlement(lease, eventspb.Verdict_VERDICT_RELEASE, 0, "")
	case w.task.GetLastReason() == "":
		return settlement(lease, eventspb.Verdict_VERDICT_RELEASE, dispatch.ReleaseDelay(0), err.Error())
	default:
		return settlement(lease, eventspb.Verdict_VERDICT_RELEASE, dispatch.ReleaseDelay(time.Duration(w.task.GetAgeMs())*time.Millisecond), err.Error())
	}
}

func settlement(lease *eventspb.Lease, verdict eventspb.Verdict, delay time.Duration, reason string) *eventspb.Settle {
	return &eventspb.Settle{Lease: lease, Verdict: verdict, DelayMs: delay.Milliseconds(), Reason: clip(reason, maxReason)}
}

func done(lease *eventspb.Lease) *eventspb.Settle {
	return settlement(lease, eventspb.Verdict_VERDICT_DONE, 0, "")
}

// done settles the message without counting it in its group, where only the outcomes of calls count.
func (w *worker) done() *eventspb.Settle { return w.doneAs(eventspb.Ending_ENDING_NONE) }

// doneAs settles the message, and counts it in its group if it has one.
func (w *worker) doneAs(ending eventspb.Ending) *eventspb.Settle {
	s := done(w.task.GetLease())
	if w.task.GetMessage().GetGroup() != "" {
		s.Ending = ending
	}
	return s
}

// uncount keeps an invocation of the execution itself out of its group's counts. s may be nil.
func (w *worker) uncount(s *eventspb.Settle) {
	if s.GetVerdict() == eventspb.Verdict_VERDICT_DONE {
		s.Ending = w.done().GetEnding()
	}
}

func (e *Engine) settle(ctx context.Context, s *eventspb.Settle) error {
	_, err := e.cfg.Broker.Commit(ctx, &eventspb.Txn{Settles: []*eventspb.Settle{s}})
	return err
}

// tick handles a timer that has fired.
func (w *worker) tick(ctx context.Context) error {
	_, err := w.update(ctx, w.ref, func(c *change) error {
		// This node's clock may be a little behind the leader's, and the timer would not fire again.
		c.now = max(c.now, w.task.GetMessage().GetTimeUnixMs())
		c.settle = w.done()
		c.advance()
		return nil
	})
	return err
}

// invoke calls the execution's function once.
func (w *worker) invoke(ctx context.Context) error {
	if err := w.checkRoom(ctx, w.ref.App, 0); err != nil {
		return err
	}
	lease := w.task.GetLease()
	c, err := w.update(ctx, w.ref, func(c *change) error {
		if w.task.GetMessage().GetAttributes()[attrGeneration] != generation(c.head) {
			c.settle = w.done()
			return nil
		}
		err := c.begin(lease, w.requestID, w.secret)
		w.uncount(c.settle)
		return err
	})
	if err != nil || c.settle != nil {
		return err
	} else if c.ended() { // by a limit
		return w.settle(ctx, w.done())
	}
	event, err := w.encoder(ctx).event(c.snapshot)
	if err != nil {
		return err
	}
	h := c.head
	call := w.newCall(h, &durablepb.Target{App: h.App, Function: h.Function, Version: h.Version}, event)
	call.Replay = true
	defer context.AfterFunc(w.stopping, func() { // the instance may be on another node
		_, _ = w.update(w.calling, w.ref, func(c *change) error { c.yield(w.requestID); return nil }) // or the drain's timeout ends it
	})()
	r, err := w.deliver(ctx, call)
	if err != nil {
		return err
	}
	var out output
	var failure *Failure
	if r.failure != nil {
		failure = failureOf(r.failure)
	} else if json.Unmarshal(r.body, &out) != nil {
		out = output{}
	}
	w.mask(ctx, h, out.Error)
	return w.record(ctx, func(c *change) error {
		err := c.complete(lease, w.requestID, out, failure)
		c.settle.FailedOn = r.node
		w.uncount(c.settle)
		return err
	})
}

// record commits the outcome of a call. It outlasts an election or a full disk, because giving up
// would repeat the call.
func (w *worker) record(ctx context.Context, apply rule) error {
	for begun, retries := time.Now(), backoff.New(100*time.Millisecond, 2*time.Second); ; {
		_, err := w.update(ctx, w.ref, func(c *change) error {
			err := apply(c)
			if c.settle != nil { // for the queue's window
				c.settle.RanUs = w.ran.Microseconds()
				c.settle.CpuUs = w.cpu.Microseconds()
				c.settle.Crashed = c.settle.Crashed || w.timedOut
			}
			return err
		})
		obsolete := errors.Is(err, ErrNotFound) || errors.Is(err, errSuperseded) || errors.Is(err, events.ErrLeaseLost)
		done := err == nil || obsolete
		if done || time.Since(begun) > stalledAfter || !retries.Wait(ctx) {
			return err
		}
	}
}

func (w *worker) newCall(h *durablepb.Execution, to *durablepb.Target, body []byte) *plugins.Call {
	call := plugins.NewCall(w.requestID, to.App, to.Function, "application/json", body)
	call.Qualifier = strconv.FormatUint(to.Version, 10)
	call.Event = &plugins.Event{Queue: w.task.GetLease().GetQueue(), Earlier: w.task.GetLease().GetAttempt() - 1, Place: w.place}
	// A repair may have changed the version since the message was placed.
	call.Event.Leased = w.task.GetMessage().GetAttributes()[events.AttrRuns] == versionKey(to.App, to.Function, to.Version).String()
	call.Trace = h.Trace
	call.Caller = h.Caller
	call.Depth = uint8(h.Depth)
	return &call
}

// reply is the outcome of a call that was tried.
type reply struct {
	body    []byte
	failure error
	node    string
}

// deliver makes a call. An error means that the call is not to blame: it has not started, or a
// node's stop has interrupted it.
func (w *worker) deliver(ctx context.Context, call *plugins.Call) (reply, error) {
	r, err := w.send(ctx, call)
	stopsHere := w.calling.Err() != nil && w.task.Revoked.Err() == nil
	if r.failure != nil && (stopsHere || errors.Is(r.failure, plugins.ErrInterrupted)) {
		return reply{}, plugins.ErrInterrupted
	}
	return r, err
}

// measure notes what a call has taken, if that shows how crowded it was.
func (w *worker) measure(res *plugins.Result, err error, took time.Duration) {
	switch {
	case errors.Is(err, plugins.ErrTimeout):
		w.ran = took
		w.timedOut = true
	case err == nil && res.FunctionError == nil:
		w.ran = max(res.Ran(), time.Microsecond)
		w.cpu = res.Usage.CPU
	}
}

// send makes a call. An error means that it has not started.
func (w *worker) send(ctx context.Context, call *plugins.Call) (reply, error) {
	// A waiting call must not take the app's share, which the checkpoints of running ones need.
	hold := budget.From(ctx)
	hold.Release()
	release, err := w.cfg.Budget.Reserve(budget.Share{Kind: budget.Event, Name: w.ref.App}, int64(len(call.Body)))
	if err != nil {
		return reply{}, err
	}
	defer release()
	began := time.Now()
	res, node, err := w.cfg.Invoker.Deliver(w.calling, call, w.task.GetFailedOn())
	defer res.Release()
	w.measure(res, err, time.Since(began))
	_, broken := errors.AsType[*plugins.StartError](err)
	switch {
	case err != nil && !broken && dispatch.NotStarted(err):
		return reply{}, err
	case err != nil:
		return reply{failure: err, node: node}, nil
	case res.FunctionError != nil:
		return reply{failure: res.FunctionError, node: node}, nil
	}
	body, err := res.ReadAll(w.cfg.MaxBody)
	if failure, _ := errors.AsType[*plugins.FunctionError](err); failure.TooLarge() {
		return reply{failure: failure, node: node}, nil
	}
	if err == nil {
		err = hold.Take(3 * int64(len(body)))
	}
	if err != nil {
		return reply{failure: &plugins.UnknownOutcomeError{Function: call.Function, Err: err}}, nil
	}
	return reply{body: append([]byte(nil), body...)}, nil
}
