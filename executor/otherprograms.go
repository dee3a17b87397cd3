package executor

import (
	"runtime"
	"sync/atomic"
	"time"
)

// otherProgramsEvery is the time over which the CPU use of other programs is averaged.
const otherProgramsEvery = time.Second

// otherPrograms follows how many of the node's CPUs go to anything but its instances, including the
// daemon and a hypervisor. Only Run's goroutine updates it.
type otherPrograms struct {
	taken atomic.Int32

	at        time.Time
	available time.Duration
}

func (o *otherPrograms) update(now time.Time, m machine, cpus int) {
	elapsed := now.Sub(o.at)
	if elapsed < otherProgramsEvery {
		return
	}
	available, known := m.AvailableCPU()
	if !known {
		return
	}
	if !o.at.IsZero() {
		taken := float64(min(cpus, runtime.NumCPU())) - float64(available-o.available)/float64(elapsed)
		// Beside a busy instance, a program that wants a whole CPU gets a little less than half.
		o.taken.Store(int32(max(taken+0.6, 0)))
	}
	o.at = now
	o.available = available
}
