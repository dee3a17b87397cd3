package executor

import (
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/internal/wake"
)

// payloadExpansion is the memory assumed per byte of payload, which may be a compressed image. A
// sample would show that memory only after the calls have been admitted.
const payloadExpansion = 64

// sharing is the state of an instance that runs several calls at once. It is guarded by pool.mu.
type sharing struct {
	window     scale.Window
	finished   int   // calls since the latest sample
	payload    int64 // bytes of the running calls
	idleMemory int64 // bytes in use when it was last seen idle

	ping     chan struct{} // asks instance.probe for a ping
	pinged   time.Time     // when, or zero once a sample has seen the answer
	answered bool
}

// blocked reports whether the instance has left a ping unanswered.
func (s *sharing) blocked(now time.Time) bool {
	return !s.pinged.IsZero() && !s.answered && now.Sub(s.pinged) >= scale.MaxLag
}

// suspectsLocked returns how many calls may have blocked the instance, or 0 if it responds.
func (in *instance) suspectsLocked() int {
	if in.sharing == nil || !in.sharing.blocked(time.Now()) {
		return 0
	}
	return in.busy
}

// pong reports whether a ping has been answered since the previous sample, and otherwise makes sure that
// one is under way. A ping follows the calls that were admitted before it, so its answer shows that they were read.
func (s *sharing) pong(now time.Time) bool {
	switch {
	case s.pinged.IsZero():
		s.pinged = now
		s.answered = false
		wake.Up(s.ping)
	case s.answered:
		s.pinged = time.Time{}
	}
	return s.answered
}

// concurrency returns the most calls that an instance may run.
func (p *pool) concurrency() int {
	switch n := p.spec.Load().Concurrency; {
	case n > 0:
		return n
	case p.serial.Load():
		return 1
	}
	return state.SharedConcurrency
}

// observeLocked completes a sample and gives it to the window. memory is the bytes in use.
func (in *instance) observeLocked(now time.Time, seen scale.Instance, memory int64) {
	s := in.sharing
	seen.Running = in.busy
	seen.Admitted = in.busy > 0 && in.p.backlog.events == in.p.instances.inFlight
	seen.Finished = s.finished
	s.finished = 0
	// WebSockets keep an instance from ever being idle, but their own memory must count before it runs out.
	idle := in.busy == 0 || in.busy == in.longLived && memory < in.spec.Memory/2
	if idle || memory < s.idleMemory {
		s.idleMemory = memory
	}
	seen.Memory = float64(memory-s.idleMemory) / float64(max(in.spec.Memory-s.idleMemory, 1))
	seen.Read = min(seen.Read, in.busy)
	if !in.spec.traits().WebServer && !s.pong(now) {
		seen.Read = 0
		seen.Lag = now.Sub(s.pinged)
	}
	s.window.Observe(now, seen, in.p.cpu)
	seen.Running = in.tally.Running()
	in.p.work.Observe(seen)
	in.p.instances.update(in)
}

// fitsLocked reports whether a call may join the running ones. An explicit concurrency overrides
// the estimate from its payload.
func (in *instance) fitsLocked(d demand) bool {
	switch {
	case in.busy == 0:
		return true
	case d.backlog && in.backlog.running >= in.companyLocked():
		return false
	}
	return in.spec.Concurrency > 0 || (in.sharing.payload+d.payload)*payloadExpansion <= in.spec.Memory/2
}
