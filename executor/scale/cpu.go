package scale

import (
	"cmp"
	"time"
)

// CPU compares a version's demand with what it can get.
type CPU struct {
	// Share is the result of [Share].
	Share float64
	// Busy counts its instances that have calls, and Each is their mean demand. Each begins at 1.
	Busy int
	Each float64
	// Starts counts its starts, except those that were last seen to wait.
	Starts int

	usual float64 // Each, averaged over several samples even if only one instance is busy
}

// Share returns the CPUs that a version can count on: those that other apps leave, or else an equal
// part. cpus respects the node's quota. others is the demand of other apps, and apps their number.
func Share(cpus int, others float64, apps int) float64 {
	return max(float64(cpus)-others, float64(cpus)/float64(apps+1), 1)
}

// Saturated reports whether a call should wait even for a free slot, because the running ones already
// wait half of Target for a CPU (by Little's law). call is their mean duration, or 0 if unknown.
func (c CPU) Saturated(running int, call time.Duration) bool {
	waiting := float64(c.Busy)*c.Each - c.Share
	return waiting*float64(cmp.Or(call, period)) > float64(running)*float64(Target/2)
}

// spare returns the CPUs that the calls leave. Of many processes that mostly wait,
// some have always just woken up, so one in eight does not count.
func (c CPU) spare(workers int) float64 {
	return c.Share - max(float64(c.Busy)*c.Each-float64(max(c.Busy, workers)/8), 0)
}

// Observe adds a sample of a busy instance to Each, which covers one sample of each, up to 12 batches.
func (c *CPU) Observe(runnable int) {
	c.Each += (float64(runnable) - c.Each) / min(float64(max(c.Busy, 1)), 12*max(c.Share, 2))
	c.usual += (c.Each - c.usual) / 8
}

// Demand returns the CPUs that the version's calls and starts want.
func (c CPU) Demand() float64 { return float64(c.Busy)*c.Each + float64(c.Starts) }
