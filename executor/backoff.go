package executor

import (
	"math/rand/v2"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
)

const (
	// freeFailures is the number of consecutive failures at which backoff begins. One
	// bad event must not take a function down.
	freeFailures = 3
	backoffBase  = 500 * time.Millisecond
	backoffMax   = 30 * time.Second
)

// crashLoop counts consecutive instances that exited without completing a call, and
// computes the start backoff. It is guarded by pool.mu.
type crashLoop struct {
	failures int
	last     time.Time // when the last counted failure occurred
	until    time.Time
	reason   string
}

// fail records the failure of an instance requested at the given time. Instances that
// start together tend to fail together, so one requested before the last counted
// failure is not counted again.
func (b *crashLoop) fail(now, asked time.Time, reason string) {
	b.reason = reason
	if !b.last.IsZero() && asked.Before(b.last) {
		return
	}
	b.failures++
	b.last = now
	if b.failures < freeFailures {
		return
	}
	delay := backoff.Exponential(backoffBase, backoffMax, b.failures-freeFailures)
	// 10% jitter keeps the nodes from retrying in lockstep.
	b.until = now.Add(delay - time.Duration(rand.Int64N(int64(delay/10))))
}

// succeed resets the backoff after an instance completes a call.
func (b *crashLoop) succeed() {
	if b.failures > 0 {
		*b = crashLoop{}
	}
}

// active reports whether starts are delayed.
func (b *crashLoop) active(now time.Time) bool { return now.Before(b.until) }

// err returns the error that calls get during the backoff.
func (b *crashLoop) err(key Key) error {
	return &CrashLoopError{Key: key, Until: b.until.Round(0), Failures: b.failures, Reason: b.reason}
}
