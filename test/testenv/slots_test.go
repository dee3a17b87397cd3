package testenv

import (
	"crypto/rand"
	"testing"
	"time"
)

func TestOnlyTheFirstRequestWaitsForSlots(t *testing.T) {
	t.Parallel()
	name := rand.Text()
	// Each value stands for another process.
	ours, theirs := &slots{name: name, size: 4}, &slots{name: name, size: 4}
	FakeTime(t, func(t *testing.T) {
		start, slot := time.Now(), theirs.lock("0")
		theirs.take(t, 1)
		time.AfterFunc(time.Second, func() { _ = slot.Close() })
		ours.take(t, 3)
		waited := time.Since(start)
		if waited < time.Second || waited >= Timeout {
			t.Errorf("waited %v for a slot that was free after a second", waited)
		}
		ours.take(t, 4)
		theirs.take(t, 2)
		if more := time.Since(start) - waited; more > 0 {
			t.Errorf("growing clusters waited %v", more)
		}
	})
	FakeTime(t, func(t *testing.T) {
		start := time.Now()
		if ours.take(t, 100); time.Since(start) > 0 {
			t.Error("the slots were not released")
		}
		if theirs.take(t, 1); time.Since(start) < Timeout {
			t.Error("a finished test still counts as a holder")
		}
	})
}
