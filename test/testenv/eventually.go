package testenv

import (
	"errors"
	"testing"
	"time"
)

// Timeout is how long [Eventually] waits. It only keeps a broken test from hanging,
// so it is long enough for an overloaded machine.
const Timeout = time.Minute

// maxPollInterval caps the time between two checks, which doubles from a millisecond.
const maxPollInterval = 50 * time.Millisecond

// Eventually blocks until check returns nil. After [Timeout] it fails the test with
// what and the last error. Call it from the test's own goroutine. It also works in
// the fake time of testing/synctest.
func Eventually(t testing.TB, what string, check func() error) {
	t.Helper()
	Within(t, Timeout, what, check)
}

// Poll is [Eventually] for a check whose errors need no introduction.
func Poll(t testing.TB, check func() error) {
	t.Helper()
	Eventually(t, "poll", check)
}

// Until is [Eventually] for a condition that has no error to report.
func Until(t testing.TB, what string, condition func() bool) {
	t.Helper()
	Eventually(t, what, func() error {
		if !condition() {
			return errors.New("the condition is still false")
		}
		return nil
	})
}

// Within is [Eventually] with another timeout.
func Within(t testing.TB, timeout time.Duration, what string, check func() error) {
	t.Helper()
	deadline := time.Now().Add(timeout)
	for interval := time.Millisecond; ; interval = min(2*interval, maxPollInterval) {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s: timed out after %v: %v", what, timeout, err)
		}
		time.Sleep(interval)
	}
}
