package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/plugins"
)

// startBurst is how long a start may hold its start limiter slot. The limiter protects
// the CPUs, and a start that takes longer is probably waiting on something else.
const startBurst = 250 * time.Millisecond

// memoryBackoff is the retry delay after a pool with instances or memory waiters is
// denied memory. The pool is woken sooner if memory is freed and it is first in line.
const memoryBackoff = 50 * time.Millisecond

// probeFor is how long after the backoff a pool starts only one instance at a time.
const probeFor = time.Second

// start launches the instance and waits for READY. On error, no process is left
// running.
func (in *instance) start() error {
	p, e := in.p, in.p.e
	if err := e.launch.compile(in.ctx, in.spec); err != nil {
		return fmt.Errorf("launch: %w", err)
	}
	if err := in.unseal(); err != nil {
		return err
	}
	if err := e.startSlots.enter(in.ctx, p.key); err != nil {
		return err
	}
	e.cpuDemand.starts.Add(milliCPU)
	leave := func() {
		e.cpuDemand.starts.Add(-milliCPU)
		e.startSlots.leave(p.key)
	}
	burst := time.AfterFunc(startBurst, leave)
	defer func() {
		if burst.Stop() {
			leave()
		}
	}()
	// Demand may have dropped while waiting for the limiter.
	if !p.confirm(in) {
		return errNotNeeded
	}
	if err := e.reserve(in, p.holders.Add(1) > 1); err != nil {
		p.holders.Add(-1)
		return err
	}

	ctx, cancel := context.WithCancelCause(in.ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() { cancel(in.awaitStartTimeout(ctx)) })
	defer watcher.Wait()
	defer cancel(nil)
	in.began = time.Now()
	var err error
	if in.launched, err = e.launch.launch(ctx, in); err != nil {
		return cmp.Or(e.lacks(err), fmt.Errorf("launch: %w", cmp.Or(context.Cause(ctx), err)))
	}
	in.tellKernel(new(sampler))
	if err = in.plane.Ready(ctx); err != nil {
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		why := ""
		if _, died := errors.AsType[*plugins.ExitError](err); !died {
			why = err.Error()
		}
		in.finish(stopNow, why)
		if in.exit.Pressure {
			return e.noMemory(in.charged.Load())
		} else if why == "" {
			return cmp.Or(plugins.CookieError(in.log.Tail()), err)
		}
		return err
	}
	p.m.starts.WithLabelValues("ok").Inc()
	p.m.startSeconds.Observe(time.Since(in.began).Seconds())
	e.log.Debug().Str("function", p.key.String()).Str("instance", in.id).Int("pid", in.process.Pid()).
		Float64("took_ms", time.Since(in.began).Seconds()*1e3).Msg("instance ready")
	return nil
}

// startFailed records a failed start and returns the error for the queued calls, or nil
// if they can keep waiting.
func (in *instance) startFailed(err error) error {
	p := in.p
	p.mu.Lock()
	closed, stopped := p.closed, in.stopReason != ""
	p.mu.Unlock()
	switch {
	case errors.Is(err, errNotNeeded):
		return nil
	case stopped || in.ctx.Err() != nil: // not the function's fault
		return closed
	case errors.Is(err, errSealed):
		p.mu.Lock()
		p.memoryDeniedUntil = time.Now().Add(memoryBackoff) // calls go to other nodes meanwhile
		p.sealedUntil = p.memoryDeniedUntil.Add(probeFor)
		p.mu.Unlock()
		return err
	case errors.Is(err, ErrNoCapacity):
		p.m.starts.WithLabelValues("no_memory").Inc()
		p.mu.Lock()
		p.denyMemoryLocked(time.Now())
		p.mu.Unlock()
		return err
	}
	// The reason comes from the function and is sent to other nodes, so it must be
	// valid UTF-8.
	cause := &StartError{Key: p.key, Reason: strings.ToValidUTF8(err.Error(), "\uFFFD"), Log: in.log.Tail(), Err: err}
	if _, died := errors.AsType[*plugins.ExitError](err); died && in.exit != nil {
		if cause.Reason = in.exit.Error(); !in.exit.OOM {
			cause.Reason += " before it was ready"
		}
		if e := in.exit; e.Code == 0 && e.Signal == 0 && e.Reason == "" && !e.OOM {
			cause.Reason += ". A Go function must call covey.Serve or covey.ServeJSON. For a program that runs once per call, use --runtime exec"
		}
		cause.Err = &plugins.ExitError{Cause: in.exit}
	}
	message := "start failed: " + cause.Reason
	if initErr, ok := errors.AsType[*plugins.InitError](err); ok {
		cause.Type = strings.ToValidUTF8(initErr.Type[:min(len(initErr.Type), maxErrorType)], "\uFFFD")
		cause.Reason = strings.ToValidUTF8(initErr.Type+": "+initErr.Message, "\uFFFD")
		stack := strings.ToValidUTF8(initErr.Stack, "\uFFFD")
		merged, _ := mergeReason(stack, cause.Reason)
		merged = cmp.Or(merged, strings.TrimSpace(cause.Reason+"\n"+stack))
		message = "start failed: " + merged
		if _, printed := mergeReason(cause.Log, cause.Reason); !printed && stack != "" {
			cause.Log += merged
		}
	}
	advice := sdkAdvice(cause.Reason + cause.Log)
	cause.Reason, message = cause.Reason+advice, message+advice
	p.mu.Lock()
	p.failing.fail(time.Now(), in.requestedAt, cause.Type, cause.Reason)
	failures, until := p.failing.failures, p.failing.until
	p.mu.Unlock()
	p.m.starts.WithLabelValues("failed").Inc()
	in.log.Platform(message)
	event := p.e.log.Debug()
	if failures == 1 || failures == freeFailures {
		event = p.e.log.Warn() // the first failure, and the one that triggers backoff
	}
	if !until.IsZero() {
		event = event.Time("next_start", until)
	}
	event.Str("function", p.key.String()).Str("instance", in.id).Int("failures", failures).Err(err).Msg("instance failed to start")
	return cause
}

const (
	// freeFailures is the number of consecutive failures at which backoff begins.
	freeFailures = 3
	backoffBase  = 500 * time.Millisecond
	backoffMax   = 30 * time.Second
	// maxErrorType bounds a type that the function chose, which travels in a frame's head.
	maxErrorType = 256
)

// crashLoop counts consecutive instances that exited before their first call, and
// computes the start backoff. It is guarded by pool.mu.
type crashLoop struct {
	failures          int
	last              time.Time // when the last counted failure occurred
	until             time.Time
	errorType, reason string // of the last failure
}

// fail records the failure of an instance requested at the given time. Instances that
// start together tend to fail together, so one requested before the last counted
// failure is not counted again.
func (c *crashLoop) fail(now, asked time.Time, errorType, reason string) {
	c.errorType, c.reason = errorType, reason
	if !c.last.IsZero() && asked.Before(c.last) {
		return
	}
	c.failures++
	c.last = now
	if c.failures < freeFailures {
		return
	}
	delay := backoff.Exponential(backoffBase, backoffMax, c.failures-freeFailures)
	// 10% jitter keeps the nodes from retrying in lockstep.
	c.until = now.Add(delay - time.Duration(rand.Int64N(int64(delay/10))))
}

// succeed resets the backoff once an instance has run a call.
func (c *crashLoop) succeed() {
	if c.failures > 0 {
		*c = crashLoop{}
	}
}

// active reports whether starts are delayed.
func (c *crashLoop) active(now time.Time) bool { return now.Before(c.until) }

// err returns the error that calls get during the backoff.
func (c *crashLoop) err(key Key) error {
	return &CrashLoopError{Key: key, Until: c.until.Round(0), Failures: c.failures, Type: c.errorType, Reason: c.reason}
}
