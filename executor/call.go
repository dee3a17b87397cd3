package executor

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/plugins"
)

// cancelGrace is how long a cancelled call may keep running before its instance is
// killed.
const cancelGrace = time.Second

// slot is an instance's capacity for one call. Only one call uses it at a time, so its
// fields need no lock.
type slot struct {
	in *instance
	// call is reused so that a warm call does not allocate one.
	call  plugins.Call
	limit *callTimer
	// functionLimiter, if not nil, is released along with the slot.
	functionLimiter *functionLimiter
	// cpuDemand is the call's estimated demand, and cpu the time that it reported
	// using.
	cpuDemand int64
	cpu       time.Duration
}

// callTimer kills the instance when a call times out. It is reused until it fires. The
// result of timer.Stop decides a race between completion and timeout.
type callTimer struct {
	timer *time.Timer
	fired atomic.Bool
}

// arm starts the slot's timer.
func (s *slot) arm(d time.Duration, why string) {
	if s.limit != nil {
		s.limit.timer.Reset(d)
		return
	}
	l, in := &callTimer{}, s.in
	l.timer = time.AfterFunc(d, func() {
		l.fired.Store(true)
		in.stop(stopNow, why)
	})
	s.limit = l
}

// disarm stops the slot's timer and reports whether it did so in time.
func (s *slot) disarm() bool {
	l := s.limit
	if l.timer.Stop() {
		return true
	}
	s.limit = nil
	return false
}

const reasonTimeout = "call exceeded its time limit"

// run sends the call to the slot's instance and waits for the response. It releases the
// slot when the call finishes, which for a stream is when the reader is done.
func (s *slot) run(ctx context.Context, g grant, req *plugins.Call) (*plugins.Result, error) {
	in, began := s.in, time.Now()
	if err := ctx.Err(); err != nil {
		in.p.release(s, began, 0)
		return nil, fmt.Errorf("call %s: %w: %w", in.p.key, err, plugins.ErrNotStarted)
	}
	remaining := in.spec.Timeout
	if deadline, ok := ctx.Deadline(); ok {
		remaining = min(remaining, deadline.Sub(began))
	}
	if !req.Deadline.IsZero() {
		remaining = min(remaining, req.Deadline.Sub(began))
	}
	if remaining <= 0 {
		in.p.release(s, began, 0)
		return nil, fmt.Errorf("call %s: %w: %w", in.p.key, context.DeadlineExceeded, plugins.ErrNotStarted)
	}
	// Arm the timer before sending, so that the call is always bounded.
	s.fill(req, remaining)
	in.log.begin(&req.RequestID)
	s.arm(remaining, reasonTimeout)
	resp, err := in.plane.Invoke(ctx, &s.call)
	took := time.Since(began)

	if err != nil {
		resp = new(plugins.Result) // failed calls report usage too
	}
	resp.Instance, resp.Cold = in.id, g.cold
	in.addSteps(resp, g, took)
	resp.Usage = plugins.Usage{
		App: in.p.key.App, Function: in.p.key.Function, Cold: g.cold, Billed: ceilMillisecond(took),
		MemoryLimit: in.spec.Memory, BytesIn: int64(len(req.Body)),
	}
	if g.first {
		resp.Usage.Init = in.readyAt.Sub(in.requestedAt)
	}
	if err != nil {
		err = s.fail(ctx, err, took)
		return s.failed(resp, took, err)
	}
	in.observe(resp, g, took)
	s.cpu = resp.Usage.CPU
	if resp.Stream != nil {
		resp.Stream = &stream{s: s, inner: resp.Stream, ctx: ctx, began: began, usage: resp.Usage}
		return resp, nil
	}
	if !s.disarm() {
		// The response lost the race with the timer. The instance is being killed, so
		// report the timeout that explains why.
		resp.Release()
		<-in.dead
		in.p.release(s, time.Now(), 0)
		return s.failed(resp, took, ErrTimeout)
	}
	in.p.release(s, began.Add(took), max(took, 1))
	resp.Usage.BytesOut = int64(len(resp.Body))
	in.p.e.count(in.p, &resp.Usage, took, nil)
	return resp, nil
}

// fill copies the call into the slot and sets the executor's fields. The data plane
// does not retain the copy after Invoke.
func (s *slot) fill(call *plugins.Call, remaining time.Duration) {
	key, c := s.in.p.key, &s.call
	*c = *call
	c.App, c.Function, c.Version, c.Node = key.App, key.Function, key.Version, s.in.p.e.cfg.Node
	c.Attempt, c.Remaining = max(call.Attempt, 1), remaining
}

// addSteps breaks down the time until the result arrived.
func (in *instance) addSteps(r *plugins.Result, g grant, took time.Duration) {
	// A call may wait longer than the start took, if the start was delayed, or less, if the
	// instance was started for another call. Each step counts only as far as the call waited.
	queued := g.waited
	part := func(d time.Duration) time.Duration {
		d = min(max(d, 0), queued)
		queued -= d
		return d
	}
	var ready, spawn, fetch time.Duration
	if g.cold {
		ready, spawn, fetch = part(in.readyAt.Sub(in.began)-in.fetch-in.spawn), part(in.spawn), part(in.fetch)
	}
	if queued > 0 {
		r.AddStep(plugins.StepQueue, queued)
	}
	if g.cold {
		initTime := min(max(r.Stats.Init, 0), ready)
		r.AddStep(plugins.StepFetch, fetch)
		r.AddStep(plugins.StepSpawn, spawn)
		r.AddStep(plugins.StepHandshake, ready-initTime)
		r.AddStep(plugins.StepInit, initTime)
	}
	r.AddStep(plugins.StepRun, took)
}

// observe records the usage that the instance reported.
func (in *instance) observe(r *plugins.Result, g grant, took time.Duration) {
	in.observePeak(int64(min(r.Stats.PeakMemory, 1<<62)))
	r.Usage.MemoryPeak = in.peak.Load()
	r.Usage.CPU = min(max(r.Stats.CPU, 0), took*time.Duration(runtime.NumCPU()))
	if g.first {
		in.p.e.m.started(in.spec.Runtime, r.Steps)
	}
}

// failed completes the result of a failed call and records its usage.
func (s *slot) failed(resp *plugins.Result, took time.Duration, err error) (*plugins.Result, error) {
	if errors.Is(err, plugins.ErrNotStarted) {
		return nil, err
	}
	resp.Usage.Failed = true
	resp.Usage.MemoryPeak = s.in.peak.Load()
	s.in.p.e.count(s.in.p, &resp.Usage, took, err)
	return resp, err
}

// fail classifies a call's error, releases the slot and returns the error for the
// caller.
func (s *slot) fail(ctx context.Context, err error, took time.Duration) error {
	in, p := s.in, s.in.p
	if fnErr, ok := errors.AsType[*plugins.FunctionError](err); ok && s.disarm() {
		in.log.failure(s.call.RequestID, fnErr)
		p.release(s, time.Now(), max(took, 1)) // a function error still counts as a completed call
		return err
	}
	started := !errors.Is(err, plugins.ErrNotStarted)
	switch {
	case errors.Is(ctx.Err(), context.DeadlineExceeded) && started:
		in.stop(stopNow, reasonTimeout)
		return s.lost(ErrTimeout)
	case ctx.Err() != nil:
		s.abandon(err)
		if !started {
			return fmt.Errorf("call %s: %w: %w", p.key, ctx.Err(), plugins.ErrNotStarted)
		}
		return fmt.Errorf("call %s: %w", p.key, ctx.Err())
	case s.limit == nil || s.limit.fired.Load():
		return s.lost(ErrTimeout)
	}
	// The instance is exiting. Wait for its supervisor to find out why.
	if _, ok := errors.AsType[*plugins.ExitError](err); ok || errors.Is(err, plugins.ErrClosed) {
		exit := s.lost(nil)
		if !started {
			return fmt.Errorf("%w: %w", exit, plugins.ErrNotStarted)
		}
		return exit
	}
	// Only this call was refused; the instance is still healthy.
	s.disarm()
	p.release(s, time.Now(), 0)
	return fmt.Errorf("call %s: %w", p.key, err)
}

// lost waits for an instance that is dying during a call. It returns err, or an
// ExitError if err is nil.
func (s *slot) lost(err error) error {
	in := s.in
	<-in.dead // bounded, because the supervisor kills the process
	if s.limit != nil {
		s.disarm()
	}
	in.p.release(s, time.Now(), 0)
	if err != nil {
		return err
	}
	return &plugins.ExitError{Cause: in.exit}
}

// settler is a data plane error that signals when the instance has finished a cancelled
// call.
type settler interface {
	error
	Settled() <-chan struct{}
}

// abandon holds the slot of a cancelled call until the function has finished it, so
// that the next call cannot overlap. It kills the instance after cancelGrace.
func (s *slot) abandon(err error) {
	in, p := s.in, s.in.p
	if s.limit != nil {
		s.disarm()
	}
	if errors.Is(err, plugins.ErrNotStarted) {
		p.release(s, time.Now(), 0)
		return
	}
	var settled <-chan struct{}
	if c, ok := errors.AsType[settler](err); ok {
		settled = c.Settled()
	}
	wait := func() {
		timer := time.NewTimer(cancelGrace)
		defer timer.Stop()
		select {
		case <-settled:
		case <-in.dead:
		case <-timer.C:
			in.stop(stopNow, "call kept running after it was cancelled")
			<-in.dead
		}
		p.release(s, time.Now(), 0)
	}
	if !p.e.spawn(wait) {
		p.release(s, time.Now(), 0) // shutting down, so the instance is being killed
	}
}

// ceilMillisecond rounds d up to the billing granularity.
func ceilMillisecond(d time.Duration) time.Duration {
	return (d + time.Millisecond - 1).Truncate(time.Millisecond)
}
