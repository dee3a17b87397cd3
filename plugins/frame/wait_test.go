package frame

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

// These tests do without testenv: a user's `go mod tidy` follows their imports, and would fetch the daemon's module.

// poll blocks until check returns nil, and fails the test after a minute.
func poll(t *testing.T, check func() error) {
	t.Helper()
	deadline := time.Now().Add(time.Minute)
	for err := check(); err != nil; err = check() {
		if time.Now().After(deadline) {
			t.Fatalf("timed out: %v", err)
		}
		time.Sleep(time.Millisecond)
	}
}

// inFakeTime is [synctest.Test] on one processor, for the reason that testenv.FakeTime gives.
// The test must not be parallel.
func inFakeTime(t *testing.T, test func(*testing.T)) {
	t.Helper()
	processors := runtime.GOMAXPROCS(1)
	defer runtime.GOMAXPROCS(processors)
	synctest.Test(t, test)
}
