package executor

import (
	"runtime"
	"sync/atomic"
	"time"
)

// milliCPU is the number of demand units in one CPU.
const milliCPU = 1000

// cpuDemand estimates the CPU needed by running calls and starts, in thousandths of a
// CPU. A kernel measurement would lag, and would include programs that the scheduler
// cannot move.
type cpuDemand struct{ calls, starts atomic.Int64 }

// addCall adds a call's demand. A negative value removes it.
func (w *cpuDemand) addCall(thousandths int64) {
	if thousandths != 0 {
		w.calls.Add(thousandths)
	}
}

// loadFactor returns the demand of running calls divided by the number of CPUs.
func (w *cpuDemand) loadFactor() float64 {
	return float64(w.calls.Load()) / float64(milliCPU*runtime.NumCPU())
}

// cpus returns the total demand, rounded to whole CPUs.
func (w *cpuDemand) cpus() int {
	return int((w.calls.Load() + w.starts.Load() + milliCPU/2) / milliCPU)
}

// cpuFraction is a moving average of the CPU utilisation of a version's calls, in
// thousandths. It is zero until the first sample; the number of calls in flight is
// tracked separately.
type cpuFraction struct {
	mean  float64
	known bool
}

// millis returns the current average.
func (c *cpuFraction) millis() int64 { return int64(c.mean) }

// observe adds a sample from a completed call. Contention makes a call look less
// CPU-bound, so the sample is scaled by loadFactor. Calls that report no CPU time are
// ignored.
func (c *cpuFraction) observe(cpu, took time.Duration, loadFactor float64) {
	if cpu <= 0 || took <= 0 {
		return
	}
	now := min(float64(cpu)/float64(took)*max(loadFactor, 1), 1) * milliCPU
	if !c.known {
		c.mean, c.known = now, true
		return
	}
	c.mean += (now - c.mean) / 8
}
