package executor

import (
	"slices"
	"time"

	"github.com/covey-dev/covey/plugins"
)

// With automatic concurrency, an instance takes as many calls as its measured use of
// memory and CPU allows. See ADR 0026.
const (
	// maxAutoConcurrency also bounds the number of calls that one crash can fail.
	maxAutoConcurrency = 64
	// cpuBacklog is the CPU time that the calls in one instance may need together.
	cpuBacklog = 32 * time.Millisecond
	// payloadExpansion is the memory assumed per byte of payload. Measurements of small
	// calls say nothing about large ones, which may be compressed images.
	payloadExpansion = 64
	// measureEvery limits how often an instance's usage is read from the kernel.
	measureEvery = 100 * time.Millisecond
)

// isolateFor is how long a version runs one call per instance after a crash. The caller
// that caused the crash is likely to retry.
const isolateFor = 30 * time.Second

// footprint tracks what the calls of an instance cost. It is guarded by pool.mu.
type footprint struct {
	// The previous measurement.
	at   time.Time
	cpu  time.Duration
	peak int64

	finished int   // calls finished since then
	overlap  int   // most concurrent calls since then
	most     int   // most concurrent calls before then
	growth   int64 // largest rise of the peak per concurrent call
}

// due reports whether the call that has just finished should take a measurement.
func (f *footprint) due(now time.Time) bool {
	f.finished++
	if now.Sub(f.at) < measureEvery && f.overlap < 2*f.most {
		return false
	}
	f.at, f.most = now, max(f.most, f.overlap)
	return true
}

// concurrency records a measurement and returns how many calls fit into memory bytes
// and cpuBacklog. The process's own memory is charged to its calls, so the result
// starts low and rises as more calls prove to fit.
func (f *footprint) concurrency(cpu time.Duration, peak, memory int64) int {
	// Many light calls in the past must not hide a heavy one now. A small process
	// grows by itself until its first garbage collection.
	if f.peak > 0 && peak > memory/8 {
		f.growth = max(f.growth, (peak-f.peak)/int64(max(f.overlap, 1)))
	}
	byMemory := memory / max(peak/int64(f.most), f.growth, 1)
	byCPU := int64(cpuBacklog) * int64(max(f.finished, 1)) / max(int64(cpu-f.cpu), 1)
	f.cpu, f.peak, f.finished = cpu, peak, 0
	return int(max(min(byMemory, byCPU, maxAutoConcurrency), 1))
}

// callMemory is the part of an instance's memory that automatic concurrency plans to
// use. The rest absorbs calls that need more than their predecessors.
func (in *instance) callMemory() int64 { return in.spec.Memory / 2 }

// measure adapts the instance's concurrency to its usage.
func (in *instance) measure(now time.Time) {
	p, cpu := in.p, in.process.CPUTime()
	peak := in.process.Peak()
	if peak == 0 { // before Linux 5.19, cgroup v2 reports no peak
		peak = in.peak.Load()
	}
	p.mu.Lock()
	in.concurrency = in.footprint.concurrency(cpu, peak, in.callMemory())
	in.footprint.overlap = in.busy
	p.measured.Store(int32(in.concurrency))
	p.offerLocked(in, now)
	p.mu.Unlock()
	p.grow()
}

// concurrency returns the number of slots that a new instance would have.
func (p *pool) concurrency() int {
	if p.isolated.Load() {
		return 1
	}
	return p.normalConcurrency()
}

// normalConcurrency is concurrency without the effect of a recent crash.
func (p *pool) normalConcurrency() int {
	if fixed := p.spec.Load().Concurrency; fixed > 0 {
		return fixed
	}
	return max(int(p.measured.Load()), 1)
}

// roomLocked returns how many more calls the instance may take.
func (in *instance) roomLocked() int {
	switch {
	case in.state != StateReady || in.yielding:
		return 0
	case in.p.isolated.Load():
		return max(1-in.busy, 0)
	case in.spec.Concurrency == 0 && in.payload*payloadExpansion > in.callMemory():
		return 0
	}
	return max(in.concurrency-in.busy, 0)
}

// fitsLocked reports whether a call with the given payload size may join the running ones.
func (in *instance) fitsLocked(payload int64) bool {
	return in.busy == 0 || in.spec.Concurrency > 0 || (in.payload+payload)*payloadExpansion <= in.callMemory()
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

// endIsolation lets calls share instances again once isolateFor has passed.
func (p *pool) endIsolation(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.isolated.Load() || now.Before(p.isolatedUntil) {
		return
	}
	p.isolated.Store(false)
	for in := range p.all {
		p.offerLocked(in, now)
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
