package scale

import (
	"math"
	"time"
)

// Observation is a sample of an instance. For one that runs one call at a time, only Runnable counts.
type Observation struct {
	// Running counts its calls, and Finished those that have ended since the previous sample.
	Running, Finished int
	// Read is how many of the running calls it has just shown to have read, and Lag is how long that
	// proof is overdue for the others.
	Read int
	Lag  time.Duration
	// Runnable counts its threads that want a CPU, and Workers its worker processes, if any.
	Runnable, Workers int
	// Memory is the fraction that it has taken of the memory that was free when it was last idle.
	Memory float64
	// Admitted is true if all its calls are events, which [Backlog] has already fitted to the CPUs.
	Admitted bool
}

const (
	// shortOfMemory is the Observation.Memory that leaves the rest for the running calls to finish.
	shortOfMemory = 0.75
	// warmUpTime lets an instance warm up and work off the calls that waited for its start.
	warmUpTime = 10 * Target
	// maxStep is the most calls that a window admits at once. It is half of Node.js's listen backlog.
	maxStep = 256
	// fullFor is how long an instance counts as full after it has reached a limit of its own.
	fullFor = 40 * Target
	// A window stays fixed for holdFactor times as long as a call lay unread, up to maxHold. Probing it
	// again then delays about one call in that many.
	holdFactor, maxHold = 30, time.Minute
)

// Window limits the calls in a shared instance, as TCP's congestion window limits packets. It starts
// at one call and multiplies while the instance keeps up, to the version's fixed concurrency.
type Window struct {
	ceiling, size   int
	closed, short   bool    // short of memory
	emptied         bool    // since the latest sample
	running, read   int     // in the latest sample
	begun, finished float64 // calls in about the last Target
	demand          float64 // its mean over that time
	// The latest sample, and the latest with a call read or finished, and with a free slot.
	at, lastProgress, lastFree time.Time
	fullUntil, fixedUntil      time.Time
}

// Follow spares a new instance the search for a size that another of its version has found.
func (w *Window) Follow(other *Window) {
	if !other.computing() {
		w.size = max(min(other.size, w.ceiling, maxStep), w.size)
		w.fixedUntil = other.fixedUntil
	}
}

// Limit returns how many calls the instance may run. It is 0 while the instance is blocked or short of memory.
func (w *Window) Limit() int {
	switch {
	case w.closed && w.emptied:
		return 1
	case w.closed:
		return 0
	}
	return w.size
}

// Ramping reports whether the instance would take more calls, given time and CPU.
func (w *Window) Ramping() bool {
	return w.size < w.ceiling && !w.at.Before(w.fullUntil) && !w.at.Before(w.fixedUntil)
}

// computing reports whether the instance wants at least half a CPU.
func (w *Window) computing() bool { return w.demand >= 0.5 }

// Emptied records that the instance has answered its last call. It is evidently not blocked, and
// should not stay idle until the next sample.
func (w *Window) Emptied() { w.emptied = !w.short }

// Hold fixes the window at the given size for a while, because the instance has refused a further call.
func (w *Window) Hold(now time.Time, size int) {
	w.size = max(min(size, w.size), 1)
	w.fixedUntil = now.Add(maxHold)
}

// Observe adapts the window to a sample.
func (w *Window) Observe(now time.Time, in Observation, cpu CPU) {
	w.record(now, in, cpu)
	if w.closed && in.Lag == 0 { // so late an answer says nothing about the calls that came since
		in.Read = 0
	}
	// An instance that lags but makes progress is only busy. If it neither does that nor computes, it is blocked.
	lags := in.Lag >= MaxLag
	silent := min(in.Lag, now.Sub(w.lastProgress))
	waits := in.Runnable == 0
	blocked := silent >= MaxLag && waits
	short := in.Memory >= shortOfMemory
	w.short = short
	w.emptied = false
	w.closed = silent >= MaxLag || short

	// If it computes, another instance needs a CPU to itself. The node needs one too, so the last
	// is taken only after a while.
	room := (cpu.Share+0.5)/max(w.demand, float64(in.Runnable), 1) - float64(cpu.Busy)
	lasting := silent >= 2*Target || now.Sub(w.lastFree) >= warmUpTime
	takesLastCPU := lasting && room >= 1
	outgrown := lags && room >= 2 || takesLastCPU
	atLimit := short || in.Running >= w.ceiling
	if atLimit || blocked || outgrown {
		w.fullUntil = now.Add(fullFor)
	}

	switch fixed := now.Before(w.fixedUntil); {
	case lags && waits && in.Read > 0: // all its workers are taken
		if !fixed {
			w.size = in.Read
		}
		w.fixedUntil = now.Add(min(holdFactor*in.Lag, maxHold))
	case !fixed:
		w.size = w.next(in, cpu)
	}
	w.size = max(min(w.size, w.ceiling), 1)
}

// record adds a sample to the window's history.
func (w *Window) record(now time.Time, in Observation, cpu CPU) {
	elapsed := now.Sub(w.at)
	kept := math.Exp(-float64(elapsed) / float64(Target))
	w.begun = kept*w.begun + float64(in.Running-w.running+in.Finished)
	w.finished = kept*w.finished + float64(in.Finished)
	// If the version's other instances compute, so will the next calls of one that waits just now.
	w.demand = kept*w.demand + min(1-kept, 0.25)*max(float64(in.Runnable), cpu.Each)
	if in.Finished > 0 || in.Read > w.read {
		w.lastProgress = now
	}
	if in.Running < w.Limit() || elapsed > period {
		w.lastFree = now
	}
	w.at = now
	w.running = in.Running
	w.read = in.Read
}

// next returns the size that follows a sample.
func (w *Window) next(in Observation, cpu CPU) int {
	used := in.Running
	growth := 4.0
	if w.computing() || in.Lag > 0 {
		growth = 1.25
	}
	if in.Memory > 0 {
		growth = min(growth, shortOfMemory/in.Memory)
	}
	grown := func(from int) int { return max(w.size, min(ceil(growth*float64(from)), from+maxStep)) }
	size := grown(in.Read)
	// Calls are cheap if a few threads take many of them, and fast. The lag shows if they fall behind,
	// and a JIT compiler's threads must not hold them back.
	cheap := min(float64(used), w.begun) >= 32*cpu.Share && float64(in.Runnable) <= 4*cpu.Share
	switch {
	case w.closed || in.Lag >= MaxLag:
		// The calls that it has read do not count: a busy Node.js accepts one connection in each turn
		// of its loop, and meanwhile serves the open ones at full speed.
		size = min(w.size, in.Read+(used-in.Read)*31/32)
	case cpu.spare(in.Workers) < 0.25 && !cheap && !in.Admitted:
		// One more than the CPUs lets short calls pass long ones that hold them all.
		size = min(size, max(used*31/32, int(cpu.Share)+1))
	}
	// By Little's law, w.finished calls finish within Target, however busy the instance is.
	return max(size, min(int(w.finished), grown(used)))
}
