package invoke

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/scheduler"
	"github.com/covey-dev/covey/scheduler/assign"
)

// retryAfter is the delay suggested to a caller that every node refused.
const retryAfter = time.Second

// attempt sends the call until a node serves it or no retry is allowed.
func (r *run) attempt(ctx context.Context) (*plugins.Result, error) {
	for {
		if !r.call.Synchronous() && r.path.cfg.Closed() {
			return nil, plugins.ErrDraining // an event that began elsewhere now would only be interrupted
		}
		if r.followLive() {
			r.search = r.search.forAnotherVersion()
		}
		d, err := r.place()
		if err != nil {
			if !r.awaitNode(ctx) {
				return r.wait(ctx)
			}
			r.search = r.search.forAnotherRound()
			continue
		}
		if d.Prestart != "" {
			r.prestart(ctx, d.Prestart)
		}
		resp, err := r.send(ctx, d)
		v := r.retryVerdict(ctx, err)
		if v == answered {
			return resp, nil
		}
		var next step
		r.search, next = r.search.after(&r.call, r.target.idempotent, failedAttempt{d, v, err})
		switch next {
		case failNow:
			return nil, err
		case failUnknown:
			return nil, &plugins.UnknownOutcomeError{Function: r.target.name, Err: err}
		case failBusy:
			return nil, r.noNodeError(err)
		case placeAgain:
		}
	}
}

// wait is the last attempt of a call that every node refused. If memory was the reason,
// the call queues here for its function's turn. Otherwise one busy function could
// starve all others.
func (r *run) wait(ctx context.Context) (*plugins.Result, error) {
	last := r.search.last
	if r.search.saturated && r.search.unknown == 0 {
		return nil, r.saturated()
	}
	if !errors.Is(last, executor.ErrNoCapacity) || r.target.spec == nil || r.abandoned(ctx) {
		return nil, r.noNodeError(last)
	}
	r.call.Wait = true
	resp, err := r.send(ctx, scheduler.Decision{Node: r.path.cfg.Self, Local: true, Reason: scheduler.ReasonWait})
	return r.conclude(ctx, resp, err)
}

// conclude returns the outcome of a call's last attempt, which it has made on this node.
func (r *run) conclude(ctx context.Context, resp *plugins.Result, err error) (*plugins.Result, error) {
	switch r.retryVerdict(ctx, err) {
	case answered:
		return resp, nil
	case final:
		return nil, err
	case unknown:
		return nil, &plugins.UnknownOutcomeError{Function: r.target.name, Err: err}
	case refused:
	}
	if !r.call.Synchronous() && (errors.Is(err, executor.ErrQueueFull) || errors.Is(err, executor.ErrPreparing)) {
		return nil, r.saturated()
	}
	return nil, r.noNodeError(err)
}

// place asks the placer for a node that the search has not ruled out.
func (r *run) place() (scheduler.Decision, error) {
	s := &r.search
	if s.exhausted() {
		return scheduler.Decision{}, scheduler.ErrNoNode
	}
	r.query = scheduler.Query{
		Version: r.target.version, Assignment: r.target.assignment,
		Local: r.path.load(r.target), Start: r.target.start, Hops: s.hops, Key: r.key, Exclude: s.exclude, Overloaded: s.crowded,
		Avoid: r.avoid, Saturated: s.saturated, Shed: r.shed, Now: time.Now(),
	}
	if r.session != nil {
		r.query.Pinned = r.session.node
	}
	d, err := r.path.cfg.Placer.Place(&r.query)
	if err != nil && nested(&r.call) {
		if node := r.stoppingNode(s.exclude); node != "" {
			return scheduler.Decision{Node: node, Reason: scheduler.ReasonStopping, Force: true}, nil
		}
	}
	return d, err
}

// verdict is the retry decision for a failed attempt.
type verdict int

const (
	answered verdict = iota
	refused          // the call did not start, so try another node
	unknown          // the call may have run, so retry only if it is idempotent
	final            // a retry would not help
)

// retryVerdict is the only place that decides whether a call may be retried.
func (r *run) retryVerdict(ctx context.Context, err error) verdict {
	switch {
	case err == nil:
		return answered
	case r.abandoned(ctx), errors.Is(err, plugins.ErrTimeout):
		return final
	case tooLarge(err), lostInput(err):
		return final
	case errors.Is(err, plugins.ErrInterrupted): // its trigger decides whether the event may run again
		return final
	case errors.Is(err, plugins.ErrNotStarted), startFailed(err): // machines differ
		return refused
	default:
		return unknown
	}
}

// health returns what an attempt's outcome says about its node.
func (r *run) health(ctx context.Context, resp *plugins.Result, err error) scheduler.Health {
	if r.abandoned(ctx) { // or strangers could eject a node by hanging up
		return scheduler.Inconclusive
	}
	if err == nil {
		switch failure := resp.FunctionError; {
		case failure != nil && (failure.Type == plugins.TypeMemoryPressure || failure.Type == plugins.TypeCrowded):
			return scheduler.Inconclusive
		case failure != nil, r.status(resp, nil) >= http.StatusInternalServerError:
			return scheduler.Failed
		}
		return scheduler.Succeeded
	}
	if errors.Is(err, plugins.ErrInterrupted) || errors.Is(err, plugins.ErrNotStarted) && !startFailed(err) {
		return scheduler.Inconclusive
	}
	return scheduler.Failed
}

// startFailed reports whether a call was refused because its version does not start.
func startFailed(err error) bool {
	_, failed := errors.AsType[*executor.StartError](err)
	_, crashing := errors.AsType[*executor.CrashLoopError](err)
	return failed || crashing
}

// tooLarge reports whether a call was refused for its size.
func tooLarge(err error) bool {
	return errors.Is(err, frame.ErrTooLarge) && errors.Is(err, plugins.ErrNotStarted)
}

// lostInput reports whether a call was refused because no node has its payload. Lost code fails a start instead.
func lostInput(err error) bool { return errors.Is(err, blob.ErrLost) && !startFailed(err) }

// noNodeError returns the error for a call with no node left to try.
func (r *run) noNodeError(last error) error {
	if start, ok := errors.AsType[*executor.StartError](last); ok {
		return start
	}
	if loop, ok := errors.AsType[*executor.CrashLoopError](last); ok {
		return loop
	}
	cfg := r.target.version.Config
	view := r.path.cfg.View()
	awaited := assign.Awaited(view, r.path.cfg.Fleet, cfg)
	serves := func(m *state.Member) bool { return !m.Draining }
	r.noNode = awaited != "" || last == nil && r.search.preparing == nil || !slices.ContainsFunc(view.Members(), serves)
	if awaited != "" {
		absent := assign.Absent(view, r.path.cfg.Fleet, cfg)
		return &plugins.BusyError{Function: r.target.name, Reason: "it needs " + awaited, RetryAfter: retryAfter, Absent: absent}
	}
	reason := "no live node may run it; see `covey status`"
	if selector := state.Selector(cfg); selector != "" { // gossip may not have noticed yet that they are gone
		reason = "no live node with " + selector + " may run it; see `covey status`"
	}
	if r.search.preparing != nil && !refusedByHolder(last) {
		last = r.search.preparing
	}
	if last != nil {
		reason = last.Error()
	}
	return &plugins.BusyError{Function: r.target.name, Reason: reason, RetryAfter: retryAfter}
}

// outcomeOf returns the outcome of a call that has ended with an error.
func (r *run) outcomeOf(err error) string {
	switch _, busy := errors.AsType[*plugins.BusyError](err); {
	case busy && r.noNode:
		return wire.OutcomeNoNode
	case busy:
		return wire.OutcomeRefused
	}
	return "error"
}

// waitsForMachine reports whether an event was refused, and its function selects no permanent node. That
// happens while there is none, but also just after one has vanished, and until a new one has its shares.
func (r *run) waitsForMachine(err error) bool {
	if err == nil || r.call.Synchronous() || r.target == nil {
		return false
	}
	_, busy := errors.AsType[*plugins.BusyError](err)
	return busy && r.path.cfg.View().MayWait(r.target.version.Config)
}

// history is preallocated space for the record of a call with one attempt, the common
// case.
type history struct {
	attempts [1]wire.AttemptRecord
	steps    [4]wire.Step
}

// send makes one attempt and records it.
func (r *run) send(ctx context.Context, d scheduler.Decision) (*plugins.Result, error) {
	p := r.path
	number := r.search.unknown + 1
	begun := time.Now()
	placed := d.Reason != scheduler.ReasonWait && d.Reason != scheduler.ReasonLeased && d.Reason != scheduler.ReasonStopping
	if placed {
		p.cfg.Placer.Sent(d)
	}
	r.call.Version = uint64(r.target.version.Key.Number)
	r.call.Attempt = r.call.Delivery().Earlier + number
	r.call.Force = d.Force
	if place := r.call.Delivery().Place; place != nil && !d.Local {
		place.Release()
	}
	var resp *plugins.Result
	var load *capacity.Load
	var err error
	if d.Local {
		resp, err = p.local(ctx, r.target, &r.call)
		load = new(p.load(r.target))
	} else if resp, err = p.cfg.Remote.Call(ctx, d.Node, &r.call); resp != nil {
		load = resp.Load
	}
	if err != nil && resp != nil && len(resp.LogTail) > 0 {
		r.lastLines = resp.LogTail
	}
	resp, err = classify(resp, err)
	took := time.Since(begun)
	if took >= scale.Target && errors.Is(err, executor.ErrQueueFull) {
		r.shed = true
	}
	out := scheduler.Outcome{Load: load, Refused: errors.Is(err, plugins.ErrNotStarted), Health: r.health(ctx, resp, err)}
	h := new(history)
	rec := wire.AttemptRecord{Node: string(d.Node), Reason: d.Reason.String(), Took: wire.Duration(took), Steps: h.steps[:0]}
	if err != nil {
		rec.Error = err.Error()
		rec.Started = !out.Refused
		rec.TimedOut = errors.Is(err, plugins.ErrTimeout)
	} else {
		resp.Version = r.call.Version
		resp.Node = string(d.Node)
		resp.Attempts = int(number)
		hop := took
		for _, s := range resp.Steps {
			hop -= s.Took
		}
		resp.Steps = slices.Insert(resp.Steps, 0, plugins.Step{Name: plugins.StepPlace, Took: begun.Sub(r.start)})
		if !d.Local {
			resp.AddStep(plugins.StepHop, hop)
			out.Hop = hop
		}
		rec.Cold = resp.Cold
		for _, s := range resp.Steps {
			rec.Steps = append(rec.Steps, wire.Step{Name: s.Name, Took: wire.Duration(s.Took)})
		}
	}
	if placed {
		p.cfg.Placer.Done(d, out, begun.Add(took))
	}
	if r.preparationWait != nil && errors.Is(err, executor.ErrPreparing) { // the first round is on record
		return resp, err
	}
	if r.attempts == nil {
		r.attempts = h.attempts[:0]
	}
	r.attempts = append(r.attempts, rec)
	return resp, err
}

// errNotHere refuses a call for a version that this node does not know yet, or
// has no share of.
var errNotHere = fmt.Errorf("version may not run on this node (see `covey status`): %w", plugins.ErrNotStarted)

// errOverloaded refuses a call that another node may serve sooner.
var errOverloaded = fmt.Errorf("%w: %w", scheduler.ErrOverloaded, plugins.ErrNotStarted)

// Serve runs a call that a peer sent, and never forwards it. It is the peer link's handler.
// Even with an error there is a result, which carries this node's load for the version.
func (p *Path) Serve(ctx context.Context, _ state.NodeID, call *plugins.Call) (*plugins.Result, error) {
	// A nested call can be part of this node's work only while a call that entered here is unfinished.
	if p.cfg.Closed() && (!nested(call) || p.Entered() == 0) {
		return &plugins.Result{Load: new(capacity.Load)}, executor.ErrDraining
	}
	view := p.cfg.View()
	key := state.VersionKey{App: state.AppName(call.App), Function: state.FunctionName(call.Function), Number: state.VersionNumber(call.Version)}
	ver := view.Version(key)
	if ver == nil && call.Force {
		view = p.awaitLarge(ctx, view, key)
		ver = view.Version(key)
	}
	if call.Task != "" {
		ver = ver.Entry(state.FunctionName(call.Task))
	}
	if ver == nil {
		return &plugins.Result{Load: new(capacity.Load)}, errNotHere
	}
	t := p.tables.find(view, ver)
	call.Timeout = t.timeoutOf(call)
	load := p.load(t)
	if call.Attempt == prestartAttempt {
		p.prestart(t)
		return &plugins.Result{Load: &load}, errOverloaded
	}
	if t.spec != nil && !scheduler.ShouldTake(load, t.cpus, call.Force) {
		return &plugins.Result{Load: &load}, errOverloaded
	}
	resp, err := p.local(ctx, t, call)
	if resp == nil {
		resp = new(plugins.Result)
	}
	load = p.load(t)
	resp.Load = &load
	return resp, err
}

// largeCatchUp limits how long a forwarded call waits for this node to apply a deploy.
const largeCatchUp = 250 * time.Millisecond

// awaitLarge returns a newer view if the version may be large code that was just deployed.
// Refusing its first call would send that call to a node without its parts.
func (p *Path) awaitLarge(ctx context.Context, view *state.View, key state.VersionKey) *state.View {
	if f := view.Function(key.App, key.Function); f != nil && (f.LastVersion >= key.Number || !state.IsLarge(f.Newest().Config)) {
		return view
	}
	ctx, cancel := context.WithTimeout(ctx, largeCatchUp)
	defer cancel()
	if fresh, err := p.cfg.Consistent(ctx); err == nil {
		return fresh
	}
	return view
}

// load returns this node's load for a version.
func (p *Path) load(t *target) capacity.Load {
	if t.spec == nil {
		return capacity.Load{Full: true}
	}
	load := p.cfg.Local.Load(t.spec.Key)
	load.Full = load.Full || full(&load, t.spec)
	if t.spec.Capped {
		// The function's other versions use the same share.
		load.Free = max(min(load.Free, t.callShare-load.Entered), 0)
		load.Queued += load.Waiting
		load.Full = load.Full || (load.Entered >= t.callShare && load.Waiting >= t.spec.Queue)
	}
	return load
}

// full reports whether the next call would be refused: no slot is free, no instance may
// start, and the queue is full.
func full(l *capacity.Load, spec *executor.Spec) bool {
	atMax := spec.Max > 0 && l.Instances+l.Starting >= spec.Max
	return l.Free == 0 && atMax && l.Queued >= spec.Queue
}

// local runs a call in this node's executor.
func (p *Path) local(ctx context.Context, t *target, call *plugins.Call) (*plugins.Result, error) {
	if t.spec == nil {
		return nil, errNotHere
	}
	resp, err := p.cfg.Local.Invoke(ctx, t.spec, call)
	if errors.Is(err, executor.ErrBacklogged) || errors.Is(err, executor.ErrPreparing) { // that is neither a call nor a refusal
		return nil, err
	}
	t.counts.ranHere(err)
	if err == nil && !call.Proxied && !validStatus(resp.Status) {
		err = &plugins.FunctionError{Type: "InvalidStatus", Message: fmt.Sprintf("the function set the HTTP status %d; set one from 200 to 599", resp.Status)}
		resp.Release()
		resp = nil
	}
	if errors.Is(err, executor.ErrCrowded) {
		err = &plugins.FunctionError{Type: plugins.TypeCrowded, Message: err.Error(), Unhandled: true}
	}
	if exit, ok := errors.AsType[*plugins.ExitError](err); ok && !errors.Is(err, plugins.ErrNotStarted) {
		failure := &plugins.FunctionError{Type: "Runtime.ExitError", Message: exit.Cause.Error(), Unhandled: true}
		if process, ok := errors.AsType[*executor.Exit](exit); ok {
			failure.ExitCode = process.ExitCode()
			if process.Pressure {
				failure.Type = plugins.TypeMemoryPressure
			}
		}
		// Unless this path retries the call, report the instance's exit like a panic.
		if !t.idempotent || staysHere(call, t.version) || failure.Type == plugins.TypeMemoryPressure && !call.Synchronous() {
			err = failure
		}
	}
	resp, err = classify(resp, err)
	if err == nil && call.WantLogs && p.cfg.Logs != nil {
		resp.LogTail = p.cfg.Logs(t.version.Key.FunctionKey(), call.RequestID)
	}
	// The lines travel with the outcome, because this node may be gone before anyone asks for them.
	plainEvent := !call.Synchronous() && !call.Replay
	if plainEvent && p.cfg.LastLines != nil && ranAndFailed(resp, err) {
		if resp == nil {
			resp = new(plugins.Result)
		}
		resp.LogTail = p.cfg.LastLines(t.version.Key.FunctionKey(), call.RequestID)
	}
	return resp, err
}

// ranAndFailed reports whether an event's call has reached its function, and has not succeeded.
func ranAndFailed(resp *plugins.Result, err error) bool {
	if err != nil {
		return !errors.Is(err, plugins.ErrNotStarted)
	}
	return resp.FunctionError != nil || resp.Status >= http.StatusMultipleChoices
}

// validStatus reports whether a function's status, which is 0 if it has set none, can end an HTTP request.
func validStatus(status uint16) bool { return status == 0 || status >= 200 && status <= 599 }

// classify reduces an attempt's outcome to either a result or a platform error. A failure
// of the function itself is a result.
func classify(resp *plugins.Result, err error) (*plugins.Result, error) {
	if err == nil {
		return resp, nil
	}
	if failure, ok := errors.AsType[*plugins.FunctionError](err); ok {
		if resp == nil {
			resp = new(plugins.Result)
		}
		resp.FunctionError = failure
		return resp, nil
	}
	resp.Release()
	return nil, err
}
