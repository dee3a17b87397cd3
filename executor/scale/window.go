package scale

import (
	"math"
	"time"
)

// Instance is a sample of an instance whose calls share it.
type Instance struct {
	// Running counts its calls, and Finished those that have ended since the previous sample.
	Running, Finished int
	// Lag is zero if it has just shown that it reads its calls. Otherwise it is how long that
	// proof is overdue. Unread is how many of the running calls it is known not to have read.
	Lag    time.Duration
	Unread int
	// Runnable counts its threads that want a CPU, and Workers its worker processes, if any.
	Runnable, Workers int
	// Memory is the fraction that it has taken of the memory that was free when it was last idle.
	Memory float64
}

const (
	// shortOfMemory is the Instance.Memory that leaves the rest for the running calls to finish.
	shortOfMemory = 0.75
	// fullFor is how long an instance counts as full after it has reached a limit of its own.
	fullFor = 10 * time.Second
	// A window stays fixed for holdFactor times as long as a call lay unread, up to maxHold. Probing it
	// again then delays about one call in that many.
	holdFactor, maxHold = 30, time.Minute
)

// Window limits the calls in a shared instance, as TCP's congestion window limits packets. It starts
// at one call and doubles while the instance keeps up, to the version's fixed concurrency.
type Window struct {
	ceiling, size         int
	closed                bool
	finished              float64   // calls in about the last Target
	demand                float64   // its mean over that time
	at                    time.Time // of the latest sample
	keptUp                time.Time // of the latest one without lag, with a free slot, or after a pause
	fullUntil, fixedUntil time.Time
}

// NewWindow returns the window of a new instance that may run up to concurrency calls.
func NewWindow(concurrency int) Window {
	return Window{ceiling: concurrency, size: 1}
}

// Follow spares a new instance the search for a limit that another of its version has found.
func (w *Window) Follow(other *Window) {
	if other.at.Before(other.fixedUntil) {
		w.size, w.fixedUntil = min(other.size, w.ceiling), other.fixedUntil
	}
}

// Limit returns how many calls the instance may run. It is 0 while the instance is blocked or short of memory.
func (w *Window) Limit() int {
	if w.closed {
		return 0
	}
	return w.size
}

// Ramping reports whether the instance would take more calls, given time and CPU.
func (w *Window) Ramping() bool {
	return w.size < w.ceiling && !w.at.Before(w.fullUntil) && !w.at.Before(w.fixedUntil)
}

// Computing reports whether the instance should get a call only if the others are busier. Otherwise
// calls fill one instance before the next, so that surplus instances go idle and stop.
func (w *Window) Computing() bool { return w.demand >= 0.5 }

// Hold fixes the window at the given size for a while, because the instance has refused a further call.
func (w *Window) Hold(now time.Time, size int) {
	w.size, w.fixedUntil = max(min(size, w.size), 1), now.Add(maxHold)
}

// Observe adapts the window to a sample.
func (w *Window) Observe(now time.Time, in Instance, cpu CPU) {
	kept := math.Exp(-float64(now.Sub(w.at)) / float64(Target))
	w.finished = kept*w.finished + float64(in.Finished)
	w.demand = kept*w.demand + (1-kept)*float64(in.Runnable)
	blocked, short := in.Lag >= MaxLag, in.Memory >= shortOfMemory
	if w.closed && in.Lag == 0 { // so late an answer says nothing about the calls that came since
		in.Lag = 1
	}
	w.closed = blocked || short

	if in.Lag == 0 || in.Running < w.size || now.Sub(w.at) > time.Second/2 {
		w.keptUp = now
	}
	w.at = now
	lags := blocked || now.Sub(w.keptUp) > time.Second
	// If it lags because it computes, another instance helps only if that gets a CPU to itself.
	waits, roomForOne := in.Runnable == 0, float64(cpu.Busy+1)*max(w.demand, float64(in.Runnable)) <= cpu.Share+0.5
	if short || lags && roomForOne {
		w.fullUntil = now.Add(fullFor)
	}
	switch {
	case blocked && waits && in.Unread > 0: // all its workers are taken
		if !now.Before(w.fixedUntil) {
			w.size = in.Running - in.Unread
		}
		w.fixedUntil = now.Add(min(holdFactor*in.Lag, maxHold))
	case !now.Before(w.fixedUntil):
		w.size = w.next(in, cpu)
	}
	w.size = max(min(w.size, w.ceiling), 1)
}

// next returns the size that follows a sample.
func (w *Window) next(in Instance, cpu CPU) int {
	used := in.Running
	growth := 2.0
	if w.Computing() {
		growth = 1.25
	}
	if in.Memory > 0 {
		growth = min(growth, shortOfMemory/in.Memory)
	}
	size, grown := w.size, max(w.size, ceil(growth*float64(used)))
	switch {
	case w.closed:
		size = min(size, used*31/32)
	case cpu.spare(in.Workers) < 0.25:
		size = min(size, max(used*31/32, int(math.Round(cpu.Share))))
	case in.Lag == 0:
		size = grown
	}
	// By Little's law, w.finished calls finish within Target, however busy the instance is.
	return max(size, min(int(w.finished), grown))
}
