package testenv

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// FakeTime is [synctest.Test], made safe for the race detector.
//
// Go runs all timers of a bubble in one context of the detector, which crashes if two threads fire
// timers at once (golang/go#78156). So with the detector, the process uses one processor until its
// last bubble ends. Races are still found, because the detector does not need them to happen.
func FakeTime(t *testing.T, test func(*testing.T)) {
	t.Helper()
	if raceDetector {
		bubbles.add(1)
		defer bubbles.add(-1)
	}
	synctest.Test(t, test)
}

// ParallelInRealTime is t.Parallel for a test of real timers, in a package with long tests in [FakeTime].
// With the detector, those never leave the one processor idle, so the test runs before them instead.
func ParallelInRealTime(t *testing.T) {
	if !raceDetector {
		t.Parallel()
	}
}

var bubbles bubbleCount

// bubbleCount holds GOMAXPROCS at one while it is positive.
type bubbleCount struct {
	mu       sync.Mutex
	n, procs int
}

func (b *bubbleCount) add(delta int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.n == 0 {
		b.procs = runtime.GOMAXPROCS(1)
	}
	b.n += delta
	if b.n == 0 {
		runtime.GOMAXPROCS(b.procs)
	}
}

// Simulate runs a test of Raft or gossip in [FakeTime], where a busy
// machine cannot cause an election. The harnesses then put their nodes on a network in memory.
//
// Time advances only while all goroutines wait, and waiting for a mutex does not count.
// A test therefore hangs if it spins, or if a contended mutex is held during a wait.
func Simulate(t *testing.T, test func(*testing.T)) {
	t.Helper()
	FakeTime(t, func(t *testing.T) {
		// Time stops when the test ends, but libraries leave goroutines that wait for a timer.
		t.Cleanup(func() { time.Sleep(Timeout) })
		test(t)
	})
}

// Simulated reports whether the caller runs in fake time, which starts in the year 2000.
func Simulated() bool { return time.Now().Year() == 2000 }
