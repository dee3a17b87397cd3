package testenv

import (
	"testing"
	"testing/synctest"
	"time"
)

// Simulate runs a test of Raft or gossip in the fake time of testing/synctest, where a busy
// machine cannot cause an election. The harnesses then put their nodes on a network in memory.
//
// Time advances only while all goroutines wait, and waiting for a mutex does not count.
// A test therefore hangs if it spins, or if a contended mutex is held during a wait.
func Simulate(t *testing.T, test func(*testing.T)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		// Time stops when the test ends, but libraries leave goroutines that wait for a timer.
		t.Cleanup(func() { time.Sleep(Timeout) })
		test(t)
	})
}

// Simulated reports whether the caller runs in fake time, which starts in the year 2000.
func Simulated() bool { return time.Now().Year() == 2000 }
