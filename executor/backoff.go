package executor

import (
	"math/rand/v2"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
)

const (
	// freeFailures is how many instances in a row may fail before starts are
	// delayed: a single bad event must not stop a function.
	freeFailures = 3
	backoffBase  = 500 * time.Millisecond
	backoffMax   = 30 * time.Second
)

// crashLoop counts the instances in a row that ended without completing a call,
// and says when the next may start. The pool's lock guards it.
type crashLoop struct {
	failures int
	last     time.Time // of the newest failure counted
	until    time.Time
	reason   string
}

// fail counts an instance whose start was decided at asked. Instances that were
// started together fail together, and are counted once: those started before the
// newest counted failure learned nothing from it.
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
	// A tenth of jitter keeps the nodes of a cluster from trying in step.
	b.until = now.Add(delay - time.Duration(rand.Int64N(int64(delay/10))))
}

// succeed forgets all failures: an instance completed a call.
func (b *crashLoop) succeed() {
	if b.failures > 0 {
		*b = crashLoop{}
	}
}

// active reports whether starts are delayed.
func (b *crashLoop) active(now time.Time) bool { return now.Before(b.until) }

// err returns the refusal for the callers of key.
func (b *crashLoop) err(key Key) error {
	return &CrashLoopError{Key: key, Until: b.until.Round(0), Failures: b.failures, Reason: b.reason}
}
