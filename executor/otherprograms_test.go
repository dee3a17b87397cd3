package executor

import (
	"testing"
	"time"
)

// sharedMachine has left the given CPU time to the node.
type sharedMachine struct {
	machine
	available time.Duration
}

func (m sharedMachine) AvailableCPU() (time.Duration, bool) { return m.available, true }

func TestOtherProgramsCountInWholeCPUs(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	// More than a second is available if a quota gives the node only a part of the machine.
	for available, want := range map[time.Duration]int32{0: 1, 550 * ms: 1, 900 * ms: 0, 5000 * ms: 0} {
		var o otherPrograms
		now := time.Now()
		o.update(now, sharedMachine{available: time.Hour}, 1)
		o.update(now.Add(time.Second), sharedMachine{available: time.Hour + available}, 1)
		if got := o.taken.Load(); got != want {
			t.Errorf("with %v of a second left, %d CPUs are taken, want %d", available, got, want)
		}
	}
}
