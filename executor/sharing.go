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
	return in.Busy()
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

// completeLocked adds to a sample what the instance's memory and its pings show. memory is the bytes in use.
func (in *instance) completeLocked(now time.Time, seen *scale.Observation, memory int64) {
	s := in.sharing
	// WebSockets keep an instance from ever being idle, but their own memory must count before it runs out.
	idle := in.Busy() == 0 || in.Busy() == in.LongLived() && memory < in.heap/2
	if idle || memory < s.idleMemory {
		s.idleMemory = memory
	}
	seen.Memory = float64(memory-s.idleMemory) / float64(max(in.roomAbove(s.idleMemory), 1))
	if !in.spec.traits().WebServer && !s.pong(now) {
		seen.Read = 0
		seen.Lag = now.Sub(s.pinged)
	}
}
