package executor

import (
	"cmp"
	"slices"
	"time"

	"github.com/covey-dev/covey/plugins"
)

// payloadExpansion is the memory assumed per byte of payload. Measurements of small calls say
// nothing about large ones, which may be compressed images.
const payloadExpansion = 64

// isolateFor is how long a version runs one call per instance after a crash. The caller
// that caused the crash is likely to retry. Other limits on sharing double at that interval.
const isolateFor = 30 * time.Second

// callMemory is the part of an instance's memory that the payloads of its calls may expand to.
func (in *instance) callMemory() int64 { return in.spec.Memory / 2 }

// fixedConcurrency returns the calls per instance that the version's author chose, by a setting
// or by the kind of handler. It returns 0 if the number follows from measurements.
func (p *pool) fixedConcurrency() int {
	n := p.spec.Load().Concurrency
	if n == 0 && p.serial.Load() {
		return 1
	}
	return n
}

// concurrency returns the number of slots that a new instance would have.
func (p *pool) concurrency() int {
	if p.isolated.Load() {
		return 1
	}
	return p.shareable(p.normalConcurrency())
}

// shareable applies the version's ceiling to an instance's concurrency.
func (p *pool) shareable(n int) int { return min(n, cmp.Or(int(p.ceiling.Load()), n)) }

// limitSharingLocked lowers the ceiling on the calls per instance to n, and at least 1.
func (p *pool) limitSharingLocked(n int, now time.Time) {
	p.ceiling.Store(int32(p.shareable(max(n, 1))))
	p.ceilingSince = now
	for in := range p.all {
		p.recountLocked(in)
	}
}

// countTimeoutLocked takes a second timeout in one instance to mean that its calls wait for each
// other, as they do for a small connection pool or a blocked event loop.
func (s *slot) countTimeoutLocked() {
	in := s.in
	if in.p.fixedConcurrency() != 0 || in.footprint.admitted < 2 || s.limit < in.spec.Timeout || time.Now().Before(s.call.Deadline) {
		return
	}
	if in.timeouts++; in.timeouts%2 == 0 {
		in.p.limitSharingLocked(in.footprint.admitted/8, time.Now())
	}
}

// normalConcurrency is concurrency without the effect of a recent crash.
func (p *pool) normalConcurrency() int {
	if fixed := p.fixedConcurrency(); fixed > 0 {
		return fixed
	}
	return max(int(p.measured.Load()), 1)
}

// roomLocked returns how many more calls the instance may take.
func (in *instance) roomLocked() int {
	switch {
	case in.state != StateReady || in.yielding > 0:
		return 0
	case in.p.isolated.Load():
		return max(1-in.busy, 0)
	case in.p.fixedConcurrency() == 0 && in.payload*payloadExpansion > in.callMemory():
		return 0
	}
	return max(in.p.shareable(in.concurrency)-in.busy, 0)
}

// fitsLocked reports whether a call with the given payload size may join the running ones.
func (in *instance) fitsLocked(payload int64) bool {
	return in.busy == 0 || in.p.fixedConcurrency() > 0 || (in.payload+payload)*payloadExpansion <= in.callMemory()
}

// recountLocked updates the pool's free slots after a change to the instance.
func (p *pool) recountLocked(in *instance) {
	room := in.roomLocked()
	switch last := len(p.open) - 1; {
	case room == in.room:
		return
	case in.room == 0:
		p.open = append(p.open, in)
	case room == 0 && p.open[last] == in:
		p.open = slices.Delete(p.open, last, last+1)
	case room == 0:
		p.open = slices.DeleteFunc(p.open, func(other *instance) bool { return other == in })
	}
	p.free.Add(int32(room - in.room))
	in.room = room
}

// isolateLocked gives each new call its own instance for isolateFor.
func (p *pool) isolateLocked(now time.Time) {
	p.isolatedUntil = now.Add(isolateFor)
	p.isolated.Store(true)
	for in := range p.all {
		p.recountLocked(in)
	}
}

// endIsolation lets more calls share instances once isolateFor has passed.
func (p *pool) endIsolation(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch n := 2 * p.ceiling.Load(); {
	case p.isolated.Load() && !now.Before(p.isolatedUntil):
		p.isolated.Store(false)
	case n == 0 || now.Sub(p.ceilingSince) < isolateFor:
		return
	case n > maxAutoConcurrency:
		p.ceiling.Store(0)
	default:
		p.ceiling.Store(n)
		p.ceilingSince = now
	}
	for in := range p.all {
		p.offerLocked(in, now)
	}
}

// retireLocked takes an instance out of service, and stops it after its last call.
func (p *pool) retireLocked(in *instance, why string) {
	in.retirement = cmp.Or(in.retirement, why)
	p.detachLocked(in)
	p.stopIfDoneLocked(in)
}

// retire is retireLocked for a caller without the lock. It finds queued calls another instance.
func (in *instance) retire(why string) {
	in.p.mu.Lock()
	in.p.retireLocked(in, why)
	in.p.mu.Unlock()
	in.p.reconcileQueue(nil)
}

func (p *pool) stopIfDoneLocked(in *instance) {
	if in.retirement != "" && in.busy == 0 {
		p.stopLocked(in, stopGraceful, in.retirement)
	}
}

// expire gives up on a call that is still running. Only killing the process can stop
// it, so the instance takes no new calls and is killed once its other calls finish.
// expire reports whether the instance is being killed already. It is idempotent.
func (s *slot) expire() (killed bool) {
	in, p := s.in, s.in.p
	p.mu.Lock()
	if !s.expired {
		s.expired = true
		in.expired++
		s.countTimeoutLocked()
		p.detachLocked(in)
		p.killIfExpiredLocked(in)
		if in.spec.Runtime == plugins.RuntimeHTTP {
			in.stopSoon("a request timed out")
		}
	}
	killed = in.stopReason != ""
	p.mu.Unlock()
	if !killed {
		p.reconcileQueue(nil)
	}
	return killed
}

// killIfExpiredLocked kills an instance that runs only expired calls.
func (p *pool) killIfExpiredLocked(in *instance) {
	if in.expired > 0 && in.busy <= in.expired {
		p.stopLocked(in, stopNow, "a call kept running after its timeout or cancellation")
	}
}
