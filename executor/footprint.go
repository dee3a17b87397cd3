package executor

import (
	"time"

	"github.com/covey-dev/covey/executor/network"
	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/plugins"
)

// With automatic concurrency, an instance takes as many calls as their measured cost allows.
// See ADR 0026.
const (
	// maxAutoConcurrency also bounds the number of calls that one crash can fail.
	maxAutoConcurrency = 256
	// cpuBacklog is the CPU time that the calls in one instance may need together. Calls that
	// mostly wait may need half of their own duration instead.
	cpuBacklog = 32 * time.Millisecond
	// hiddenMemory is how much of their memory calls may have found free in the process's heap,
	// where no measurement shows it.
	hiddenMemory = 2 << 20
	// measureEvery limits how often finished calls cause a measurement.
	measureEvery = 100 * time.Millisecond
	// patience is how long calls must wait before others join them without one having finished.
	// A call that has finished is better evidence, because its memory may peak at its end.
	patience = 300 * time.Millisecond
	// stepUp limits how fast calls in progress raise the concurrency.
	stepUp = 4
)

// reading is what an instance has used so far. The figures only grow.
type reading struct {
	sandbox.Usage
	// flows and descriptors are the most that were open at once, and workers the most worker
	// processes, or 0 if the instance runs its calls itself.
	flows, descriptors, workers int
}

// callCost is what one finished call of a version took. The zero value means that none has finished.
type callCost struct {
	memory int64
	cpu    time.Duration
}

// footprint infers from an instance's readings how many calls it can take. It is guarded by pool.mu.
//
// A reading covers all calls together, and it is often unclear how many have contributed to it.
// The footprint therefore raises the concurrency only as far as the smallest count allows, and
// lowers it only as far as the largest demands.
type footprint struct {
	limit      int64   // of memory
	base, last reading // at READY, and at the latest measurement

	// admitted is the most calls that ran at once. proven is the most that ran at once with all of
	// them at least as far along as a call that has finished.
	admitted, proven int
	// growth is the largest rise of the peak per call, so that many light calls in the past
	// cannot hide a heavy one now.
	growth int64
	// duration is the shortest call since calls were last seen to wait, or 0.
	duration time.Duration
	// progress is when a call last finished, or the instance stopped being idle.
	progress time.Time

	// These cover the calls since the latest measurement.
	at                time.Time
	measured          int // proven at that time
	finished, overlap int
	reported          time.Duration // CPU or event loop time
	unfinished        int           // calls that were running when the latest one finished
	carried           time.Duration // their part of the CPU time before that measurement
}

// begin records that a call has begun, and that busy calls are running with it.
func (f *footprint) begin(busy int) {
	f.admitted, f.overlap = max(f.admitted, busy), max(f.overlap, busy)
}

// finish records a completed call that began as one of company calls and leaves busy others. It
// reports whether a measurement is due.
func (f *footprint) finish(now time.Time, took time.Duration, company, busy int, stats *plugins.Stats) bool {
	f.unfinished = busy
	f.finished, f.progress, f.proven = f.finished+1, now, max(f.proven, company)
	f.reported += min(max(stats.CPU, stats.Loop, 0), time.Hour)
	if f.duration == 0 || took < f.duration {
		f.duration = took
	}
	if now.Sub(f.at) < measureEvery && f.proven < 2*f.measured {
		return false
	}
	f.at, f.measured = now, f.proven
	return true
}

// afterFinish returns the concurrency that follows current, after calls have finished and while
// busy others are running.
func (f *footprint) afterFinish(r reading, current, busy int) (int, callCost) {
	rise, sharers := r.Peak-f.last.Peak, max(f.overlap, 1)
	if rise/int64(sharers) < f.limit/8 { // probably garbage, which every call has added to
		sharers = max(sharers, f.finished)
	}
	if r.Peak > f.limit/16 { // a small process grows by itself until its first garbage collection
		f.growth = max(f.growth, rise/int64(sharers))
	}
	// The kernel also counts child processes and failed calls, but the start of a worker is no
	// part of a call.
	cpu := max(f.reported, 1)
	if r.workers == f.last.workers {
		cpu = max(cpu, r.CPU-f.last.CPU)
	}
	backlog, finished := max(cpuBacklog, f.duration/2), time.Duration(max(f.finished, 1))
	most := max(cpu, f.carried)
	f.carried = most * time.Duration(f.unfinished) / (finished + time.Duration(f.unfinished))
	low := min(f.fits(r, f.proven, f.growth), int(backlog*finished/most))
	high := min(f.fits(r, f.admitted, f.growth), int(backlog*(finished+time.Duration(busy))/cpu))
	cost := callCost{memory: (r.Peak - f.base.Peak) / r.sharers(f.proven), cpu: max(cpu/(finished+time.Duration(busy)), 1)}
	f.last, f.finished, f.overlap, f.reported = r, 0, busy, 0
	return max(min(max(current, low), high), 1), cost
}

// whileWaiting returns the concurrency that follows current, after its calls have done nothing but
// wait for some time.
func (f *footprint) whileWaiting(r reading, current int, waited time.Duration, known callCost) int {
	f.duration = max(f.duration, waited)
	cpu := max((r.CPU-f.last.CPU)/time.Duration(current), known.cpu, 1)
	return max(min(f.fits(r, current, max(f.growth, known.memory)), int(waited/2/cpu), stepUp*current), current)
}

// computing reports whether the running calls have used so much CPU time that they will not share.
func (f *footprint) computing(r reading, busy int) bool {
	return r.CPU-f.last.CPU > cpuBacklog*time.Duration(busy)
}

// usualDescriptors is how many descriptors a process can count on. The node's own limit may lower
// the sandbox's.
const usualDescriptors = 8192

// fits returns how many calls fit into half of the instance's free memory, connections and
// descriptors, if r is the use of the given number of calls. The other half absorbs calls that need
// more than their predecessors. A call needs at least minMemory.
func (f *footprint) fits(r reading, calls int, minMemory int64) int {
	n := r.sharers(calls)
	return int(min(
		(f.limit-f.base.Peak)/2/max((r.Peak-f.base.Peak+hiddenMemory)/n, minMemory, 1),
		network.MaxFlows/2*n/int64(max(r.flows-f.base.flows, 1)),
		usualDescriptors/2*n/int64(max(r.descriptors-f.base.descriptors, 1)),
		maxAutoConcurrency,
	))
}

// sharers returns how many of the given calls have really run at once. Others waited for a worker.
func (r reading) sharers(calls int) int64 {
	if r.workers > 0 {
		calls = min(calls, r.workers)
	}
	return int64(max(calls, 1))
}
