package executor

import (
	"context"
	"time"

	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/plugins"
)

// when says how soon an instance stops. A later value overrides an earlier one.
type when int

const (
	notStopping when = iota
	// afterCalls lets its calls finish, and then gives it Spec.StopTimeout to exit.
	afterCalls
	// makeRoomAfterCalls is afterCalls for an instance whose room another one is waiting for. Memory pressure cuts its time short.
	makeRoomAfterCalls
	// killAfterCalls kills it once its calls have finished or expired.
	killAfterCalls
	// killNow kills it in spite of its calls.
	killNow
)

// stop is the request that an instance stop. From then on it gets no calls.
type stop struct {
	when when
	// reason completes "instance was stopped: ".
	reason string
	// within, if set, is how long it may take. A web app's calls may never end.
	within time.Duration
}

// ConnectionDrain is how long a WebSocket or an event stream may stay open once no new request could reach its instance.
const ConnectionDrain = 30 * time.Second

// Reasons that more than one place knows.
const (
	// reasonDisconnected applies to a process that closed or corrupted its connection but kept running.
	reasonDisconnected = "its connection to the node broke"
	reasonPressure     = "the node ran short of memory"
	reasonNodeStops    = "node is stopping"
	reasonSecrets      = "its secrets have changed"
	reasonUnwanted     = "version is no longer wanted here"
	reasonSidelined    = "its version is not live"
	reasonRestart      = "the function was restarted"
	reasonPatched      = "its runtime has been patched"
)

// stopLocked is the only way to stop an instance. It has no effect once the supervisor is acting on
// an earlier request.
func (in *instance) stopLocked(s stop) {
	if in.endingLocked() {
		return
	}
	if s.when > in.stopping.when {
		in.stopping = s
	}
	in.detachLocked()
	in.endIfDueLocked()
	if in.handover != nil {
		in.handover.beginLocked(s.reason)
	}
	if s.within > 0 {
		timer := time.AfterFunc(s.within, func() { in.stop(stop{when: killNow, reason: s.reason}) })
		context.AfterFunc(in.ctx, func() { timer.Stop() })
	}
}

// detachLocked takes an instance out of service without affecting its running calls. One that is starting still counts.
func (in *instance) detachLocked() {
	if in.State() == scale.StateReady {
		in.p.core.Retire(&in.Instance)
	}
}

// stop is stopLocked for a caller without the lock.
func (in *instance) stop(s stop) {
	in.p.mu.Lock()
	defer in.p.mu.Unlock()
	in.stopLocked(s)
}

// endIfDueLocked tells the supervisor to end the process, if the time for that has come.
func (in *instance) endIfDueLocked() {
	if w := in.stopping.when; w == killNow || w != notStopping && in.Busy() <= in.expired {
		in.cancel()
	}
}

// endingLocked reports whether the supervisor has been told to end the process.
func (in *instance) endingLocked() bool {
	return in.stopping.when != notStopping && in.ctx.Err() != nil
}

// blameStop returns plugins.ErrInterrupted if the node's stop is killing the instance or a handover has ended the call, and otherwise the
// error of the event's call. A kill can look like a crash, a broken connection or the function's own error.
func (in *instance) blameStop(requestID string, err error) error {
	if in.cutOffByHandover(err) {
		in.log.CallError(requestID, "the call was interrupted, because its instance was replaced; raise stopTimeout to give it more time")
		return plugins.ErrInterrupted
	}
	in.p.mu.Lock()
	killed := in.stopping.when == killNow && in.stopping.reason == reasonNodeStops
	in.p.mu.Unlock()
	if !killed {
		return err
	}
	<-in.dead // the event is delivered again at once
	in.log.CallError(requestID, "the call was interrupted: "+plugins.ErrInterrupted.Error())
	return plugins.ErrInterrupted
}

// expire gives up on a call that is still running. Only killing the process can stop
// it, so the instance is killed once its other calls finish. expire reports whether that
// is now. It is idempotent.
func (s *slot) expire() (killed bool) {
	in := s.in
	in.p.mu.Lock()
	defer in.p.mu.Unlock()
	if !s.expired {
		s.expired = true
		s.suspects = in.suspectsLocked() // the kill destroys the evidence
		in.expired++
		in.stopLocked(stop{killAfterCalls, "a call kept running after its timeout or cancellation", in.longestCall()})
	}
	return in.endingLocked()
}

// longestCall returns the stop.within that lets every call finish that has a timeout.
func (in *instance) longestCall() time.Duration {
	timeout := in.p.spec.Load().Timeout // the instance of a start check has begun before its tasks were known
	if in.watched.Load() {
		timeout = max(timeout, in.spec.WatchedTimeout)
	}
	return timeout + in.spec.Extension + cancelGrace
}
