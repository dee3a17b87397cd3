package executor

import (
	"runtime"
	"sync/atomic"
	"time"
)

// processor is one whole processor in what wanted counts.
const processor = 1000

// cpuDemand counts the processors that calls and starts want, in thousandths. It
// changes with each call, where a measurement of the kernel would be a moment old
// and would count other programs that no placement can move.
type cpuDemand struct{ calls, starts atomic.Int64 }

// call adds what a call wants, or takes it back.
func (w *cpuDemand) call(thousandths int64) {
	if thousandths != 0 {
		w.calls.Add(thousandths)
	}
}

// crowd is how many times the processors of this machine are wanted by calls.
func (w *cpuDemand) crowd() float64 {
	return float64(w.calls.Load()) / float64(processor*runtime.NumCPU())
}

// processors is the count, rounded.
func (w *cpuDemand) processors() int {
	return int((w.calls.Load() + w.starts.Load() + processor/2) / processor)
}

// cpuFraction is the part of their time for which the calls of a version use a
// processor, in thousandths, as a moving average. Until one has told, calls count
// for nothing: how many of them run is known anyway.
type cpuFraction struct {
	mean  float64
	known bool
}

// part returns it.
func (c *cpuFraction) part() int64 { return int64(c.mean) }

// observe learns from a call that ended by itself, while calls wanted so many
// times the processors that there are. Beside others a call takes longer and
// seems to compute less. One that does not tell its processor time teaches nothing.
func (c *cpuFraction) observe(cpu, took time.Duration, crowd float64) {
	if cpu <= 0 || took <= 0 {
		return
	}
	now := min(float64(cpu)/float64(took)*max(crowd, 1), 1) * processor
	if !c.known {
		c.mean, c.known = now, true
		return
	}
	c.mean += (now - c.mean) / 8
}
